//! What clients and health checks see while nodes fail.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use hypercache_test_support::{
    Client, Cluster, STABLE_LEADERS, StopOnDrop, TestNode, member_state, text, wait_for, wait_until, wire,
};
use rustix::process::Signal;
use serde_json::Value;

use super::reachability::raft_roles;

fn start(factor: usize) -> Cluster {
    Cluster::builder().factor(factor).persistence("aof+snapshot").start()
}

/// A cluster whose leaders change only when the test asks for it.
fn start_stable() -> Cluster {
    Cluster::builder().factor(2).persistence("aof+snapshot").yaml(STABLE_LEADERS).start()
}

/// Makes a node hand over its partitions, or take them back.
fn set_drained(cluster: &Cluster, index: usize, is_drained: bool) {
    let name = format!("node-{}", index + 1);
    let action = if is_drained { "drain" } else { "join" };
    cluster[index].post(&format!("/api/cluster/nodes/{name}/{action}")).success();
    wait_until("the partitions have moved", || {
        let status = cluster[index].status();
        let leads = status["partitions"].as_array().unwrap().iter().any(|known| known["leader"] == name);
        leads != is_drained
    });
}

/// Each blocking command that consumes, the command that feeds it, and one that is 1 if nothing was consumed. `K` is
/// the key.
const CONSUMERS: [(&str, &str, &str); 9] = [
    ("BLPOP K 0", "RPUSH K x", "LLEN K"),
    ("BRPOP K 0", "RPUSH K x", "LLEN K"),
    ("BLMOVE K K:to LEFT LEFT 0", "RPUSH K x", "LLEN K"),
    ("BRPOPLPUSH K K:to 0", "RPUSH K x", "LLEN K"),
    ("BLMPOP 0 1 K LEFT", "RPUSH K x", "LLEN K"),
    ("BZPOPMIN K 0", "ZADD K 1 x", "ZCARD K"),
    ("BZPOPMAX K 0", "ZADD K 1 x", "ZCARD K"),
    ("BZMPOP 0 1 K MIN", "ZADD K 1 x", "ZCARD K"),
    (
        "XREADGROUP GROUP g c BLOCK 0 STREAMS K >",
        "XADD K * x 1",
        "EVAL return(1-redis.call('XPENDING',KEYS[1],'g')[1]) 1 K",
    ),
];

/// A command with its key filled in.
fn with_key(line: &str, key: &str) -> Vec<String> {
    let fill = |word: &str| {
        if word == "K" || word.starts_with("K:") { word.replacen('K', key, 1) } else { word.to_owned() }
    };
    line.split(' ').map(fill).collect()
}

fn wait_until_blocked(node: &TestNode, clients: usize) {
    let (mut client, line) = (node.client(), format!("blocked_clients:{clients}\r"));
    wait_until(&line, || client.text("INFO clients").contains(&line));
}

/// Blocks one client of `through` in each command of `CONSUMERS`, on keys that start with `prefix`.
fn block(through: &TestNode, prefix: &str) -> Vec<Client> {
    let blocked = CONSUMERS.iter().enumerate().map(|(number, (command, ..))| {
        let (mut client, key) = (through.client(), format!("{prefix}{number}"));
        if command.starts_with("XREADGROUP") {
            assert_eq!(client.text(&format!("XGROUP CREATE {key} g $ MKSTREAM")), "OK");
        }
        client.send(wire(&with_key(command, &key)));
        client
    });
    blocked.collect()
}

/// Adds an element to each key of `block`. Returns the commands that consumed theirs.
fn feed(node: &TestNode, prefix: &str) -> Vec<&'static str> {
    let (mut client, mut consumed) = (node.client(), Vec::new());
    for (number, (command, push, count)) in CONSUMERS.iter().enumerate() {
        let key = format!("{prefix}{number}");
        let pushed = text(&client.command(&with_key(push, &key)));
        assert!(pushed.starts_with(char::is_numeric), "{push}: {pushed}");
        match &*text(&client.command(&with_key(count, &key))) {
            "1" => {}
            "0" => consumed.push(*command),
            other => panic!("{count}: {other}"),
        }
    }
    consumed
}

fn assert_served(clients: &mut [Client]) {
    for (client, (command, ..)) in clients.iter_mut().zip(CONSUMERS) {
        let reply = text(&client.reply());
        assert!(reply == "x" || reply.contains("\"x\""), "{command}: {reply}");
    }
}

#[test]
fn blocked_clients_that_are_gone_consume_nothing() {
    let mut cluster = start(1);
    let tag = cluster.tag_led_by(0);
    for fault in ["disconnect", "restart", "kill"] {
        let prefix = format!("{tag}{fault}");
        let mut clients = block(&cluster[1], &prefix);
        wait_until_blocked(&cluster[0], CONSUMERS.len());
        match fault {
            "disconnect" => clients.clear(),
            _ => cluster.kill(1),
        }
        match fault {
            "disconnect" => wait_until_blocked(&cluster[0], 0),
            "restart" => {
                cluster.start(1);
                cluster.wait_until_settled();
            }
            _ => wait_until("the node is down", || member_state(&cluster[0].status(), "node-2") == "down"),
        }
        assert_eq!(feed(&cluster[0], &prefix), [""; 0], "{fault}");
    }
}

#[test]
fn blocked_clients_of_a_frozen_node_consume_nothing_until_it_resumes() {
    let cluster = start(1);
    // The Raft leader is the last to be marked down: an election comes first.
    let [frozen, other, _] = raft_roles(&cluster);
    let (leader, prefix) = (&cluster[other], cluster.tag_led_by(other));
    let mut clients = block(&cluster[frozen], &prefix);
    wait_until_blocked(leader, CONSUMERS.len());
    cluster[frozen].freeze();
    // A lease is shorter than the election timeout.
    std::thread::sleep(Duration::from_millis(750));
    wait_until("the leader serves", || leader.client().text(&format!("EXISTS {prefix}")) == "0");
    assert_eq!(feed(leader, &prefix), [""; 0]);
    cluster[frozen].resume();
    assert_served(&mut clients);
}

#[test]
fn blocked_clients_and_watchers_follow_a_leadership_transfer() {
    let cluster = start_stable();
    let tag = cluster.tag_led_by(0);
    let prefixes = [format!("{tag}local"), format!("{tag}forwarded")];
    let mut clients = [0, 1].map(|index| block(&cluster[index], &prefixes[index]));
    let mut watchers = [0, 0, 1, 1].map(|index| cluster[index].client());
    for watcher in &mut watchers {
        assert_eq!(watcher.text(&format!("WATCH {tag}watched")), "OK");
    }
    wait_until_blocked(&cluster[0], 2 * CONSUMERS.len());
    // Longer than a forwarded command is retried.
    std::thread::sleep(Duration::from_millis(3200));
    set_drained(&cluster, 0, true);
    cluster.wait_until_settled();
    for (clients, prefix) in clients.iter_mut().zip(&prefixes) {
        feed(&cluster[2], prefix);
        assert_served(clients);
    }
    for (number, watcher) in watchers.iter_mut().enumerate() {
        if number % 2 == 1 {
            assert_eq!(watcher.text(&format!("WATCH {tag}other")), "OK");
        }
        let replies = ["MULTI", &format!("INCR {tag}watched"), "EXEC"].map(|line| watcher.text(line));
        assert_eq!(replies, ["OK", "QUEUED", "(nil)"], "watcher {number}");
    }
}

/// Each of these adds 2 to the counter `K`.
const INCREMENTS: [&[&str]; 5] = [
    &["INCRBY K 2"],
    &["MULTI", "INCR K", "INCR K", "EXEC"],
    &["EVAL redis.call('GET',KEYS[1])redis.call('INCR',KEYS[1])return(redis.call('INCR',KEYS[1])) 1 K"],
    // Long enough to be running when a transfer begins, and it would swallow an error.
    &["EVAL for\t_=1,200\tdo\tredis.pcall('GET',KEYS[1])end;redis.pcall('INCRBY',KEYS[1],2) 1 K"],
    &["MULTI", "INCR K", "EVAL return(redis.call('INCR',KEYS[1])) 1 K", "EXEC"],
];

/// Increments 16 counters through a node until `stop`. Fails on any error, and on a counter that is off.
fn increment(address: SocketAddr, name: usize, stop: &AtomicBool) {
    let (mut client, mut counters) = (Client::connect(address), BTreeMap::<String, u64>::new());
    for round in (0..1_000_000).take_while(|_| !stop.load(Relaxed)) {
        let key = format!("counter:{name}:{}", round % 16);
        for line in INCREMENTS[round % INCREMENTS.len()] {
            let reply = format!("{:?}", client.command(&with_key(line, &key)));
            assert!(!reply.contains("Error"), "{line}: {reply}");
        }
        let expected = counters.entry(key.clone()).or_default();
        *expected += 2;
        assert_eq!(client.text(&format!("GET {key}")), expected.to_string());
    }
}

#[test]
fn scripts_and_transactions_run_exactly_once_while_leaders_change() {
    let (mut cluster, stop) = (start_stable(), AtomicBool::new(false));
    std::thread::scope(|scope| {
        let stop = StopOnDrop(&stop);
        for name in 0..4 {
            let (address, stop) = (cluster[name % 2].resp, stop.0);
            scope.spawn(move || increment(address, name, stop));
        }
        set_drained(&cluster, 0, true);
        set_drained(&cluster, 0, false);
        cluster.stop(2);
        cluster.start(2);
        cluster.wait_until_settled();
    });
}

/// The status code and body of a health route.
fn health(node: &TestNode, path: &str) -> (u16, Value) {
    let response = node.get(path);
    (response.status, response.json())
}

#[test]
fn commands_wait_for_a_leader_that_restarts() {
    let mut cluster = start(1);
    let (own, key) = (cluster.tag_led_by(0), cluster.tag_led_by(1));
    let mut client = cluster[0].client();
    assert_eq!(client.text("STORE CREATE pages"), "1");
    assert_eq!(client.text(&format!("RPUSH {key}list x")), "1");
    let cases = [
        (format!("INCR {key}a"), "1"),
        (format!("MSET {key}b 1 {own}b 1"), "OK"),
        (format!("BLMOVE {key}list {key}to LEFT LEFT 0"), "x"),
        (format!("EVAL return(redis.call('INCR',KEYS[1])) 1 {key}c"), "1"),
        (format!("MULTI;INCR {key}d;EXEC"), "Array([Integer(1)])"),
        (format!("WATCH {key}e;MULTI;INCR {key}e;EXEC"), "Array([Integer(1)])"),
        (format!("SELECT 1;INCR {key}f"), "1"),
        ("KEYS nothing".to_owned(), "Array([])"),
        ("WAIT 0 0".to_owned(), "0"),
    ];
    cluster.stop(1);
    wait_until("its partitions have no leader", || {
        cluster[0].status()["reason"] == "some partitions have no leader"
    });
    let send = |(lines, _): &(String, &str)| {
        let mut client = cluster[0].client();
        lines.split(';').for_each(|line| client.send(wire(&line.split(' ').collect::<Vec<_>>())));
        client
    };
    let sent = Instant::now();
    let mut clients: Vec<Client> = cases.iter().map(send).collect();
    std::thread::scope(|scope| {
        for (client, (lines, expected)) in clients.iter_mut().zip(&cases) {
            scope.spawn(move || {
                let replies: Vec<_> =
                    lines.split(';').map(|_| (text(&client.reply()), sent.elapsed())).collect();
                match replies.iter().find(|(reply, _)| reply.contains("CLUSTERDOWN")) {
                    // A command waits for three seconds, and a restart can take longer.
                    Some((_, waited)) => assert!(*waited >= Duration::from_secs(3), "{lines}: {replies:?}"),
                    None => assert_eq!(replies.last().unwrap().0, *expected, "{lines}: {replies:?}"),
                }
            });
        }
        cluster.start(1);
    });
}

#[test]
fn a_flush_that_reaches_only_some_nodes_says_so() {
    let cluster = start(1);
    let (key, mut client) = (cluster.tag_led_by(0), cluster[0].client());
    assert_eq!(client.text(&format!("SET {key} 1")), "OK");
    cluster[1].signal(Signal::KILL);
    let reply = client.text("FLUSHDB");
    // If the node was already marked down, the command is refused as a whole.
    let was_refused = reply == "CLUSTERDOWN The cluster is down";
    assert!(was_refused || reply.contains(" have been executed"), "{reply}");
    assert_eq!(client.text_when_served(&format!("EXISTS {key}")), if was_refused { "1" } else { "0" });
}

#[test]
fn health_checks_report_unavailable_partitions_and_a_lost_quorum() {
    let mut cluster = start(1);
    let until_ready_says = |node: &TestNode, code: u16, status: &str| {
        wait_for(status, || Some(health(node, "/health/ready")).filter(|(_, body)| body["status"] == status));
        let (found, body) = health(node, "/health");
        assert_eq!(
            (found, health(node, "/health/ready").0, health(node, "/health/live").0),
            (code, code, 200)
        );
        assert_eq!((&body["status"], &body["checks"]["ready"]), (&status.into(), &(code == 200).into()));
        (body["cluster"]["quorum"] == true, body["cluster"]["unavailable_partitions"].as_u64().unwrap())
    };
    assert_eq!(until_ready_says(&cluster[0], 200, "ok"), (true, 0));
    let partitions = cluster[0].status()["partitions"].take();
    let lost = partitions.as_array().unwrap().iter().filter(|known| known["leader"] == "node-3").count();
    cluster.kill(2);
    assert_eq!(until_ready_says(&cluster[0], 200, "degraded"), (true, lost as u64));
    cluster.kill(1);
    assert_eq!(until_ready_says(&cluster[0], 503, "no quorum"), (false, 16));
    assert_eq!(cluster[0].status()["state"], "fail", "the operator's routes still respond");
    cluster.start(1);
    cluster.start(2);
    cluster.wait_until_settled();
    assert_eq!(until_ready_says(&cluster[0], 200, "ok"), (true, 0));
}

#[test]
fn a_node_is_not_ready_while_no_partition_has_a_leader() {
    let mut cluster = Cluster::builder().sharded(false).persistence("aof+snapshot").start();
    cluster.wait_until_settled();
    cluster.kill(cluster.leader_of("default", 0));
    let (code, body) = wait_for("all partitions are unavailable", || {
        Some(health(cluster.any(), "/health")).filter(|(_, body)| {
            body["cluster"]["quorum"] == true && body["cluster"]["unavailable_partitions"] == 1
        })
    });
    assert_eq!((code, body["status"].as_str()), (503, Some("no partition has a leader")));
    assert_eq!(health(cluster.any(), "/health/ready").0, 503);
}
