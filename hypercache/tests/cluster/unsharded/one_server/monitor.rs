//! `MONITOR` shows each command on an unsharded store once, whichever nodes receive and run it.

use hypercache_test_support::Cluster;

use super::{check, show};

pub fn on_every_node(cluster: &Cluster) {
    let mut monitors: Vec<_> = cluster.running().map(|node| node.client()).collect();
    monitors.iter_mut().for_each(|monitor| check(monitor, &[("MONITOR", "OK")]));
    for node in cluster.running() {
        let mut client = node.client();
        let script = "EVAL `return redis.call('get', 'seen')` 0";
        let steps: [(&str, &str, &[&str]); 5] = [
            ("SET seen 1", "OK", &["\"SET\" \"seen\" \"1\""]),
            ("MULTI", "OK", &["\"MULTI\""]),
            ("INCR seen; EXEC", "[2]", &["\"INCR\" \"seen\"", "\"EXEC\""]),
            (script, "2", &["\"EVAL\"", "[0 lua] \"get\" \"seen\""]),
            ("DEL seen", "1", &["\"DEL\" \"seen\""]),
        ];
        for (commands, reply, lines) in steps {
            check(&mut client, &[(commands, reply)]);
            for monitor in &mut monitors {
                for expected in lines {
                    let line = show(&monitor.reply());
                    assert!(line.contains(expected), "expected {expected}, got {line}");
                }
            }
        }
    }
}
