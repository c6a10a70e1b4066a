//! Compares the results of Lua scripts on a node and a peer, in RESP2 and RESP3.

use hypercache_resp::frame::Frame;
use hypercache_test_support::{Client, RedisKind, TestNode};

use super::{ordered, start_peer};

pub const SEPARATOR: &str = "\n---\n";

pub const SCRIPTS: &str = include_str!("scripts.txt");

pub fn eval(client: &mut Client, script: &str) -> Frame {
    ordered("EVAL", client.command(&["EVAL", script, "2", "k1", "k2", "a1", "a2"]))
}

pub fn compare_scripts(peer: RedisKind, node: &TestNode) {
    let redis = start_peer(peer);
    let (mut theirs, mut ours) = (Client::connect(redis.address), node.client());
    let mut mismatches = Vec::new();
    for protocol in ["2", "3"] {
        theirs.command(&["HELLO", protocol]);
        ours.command(&["HELLO", protocol]);
        for script in SCRIPTS.split(SEPARATOR) {
            theirs.run("FLUSHALL");
            ours.run("FLUSHALL");
            let (wanted, found) = (eval(&mut theirs, script), eval(&mut ours, script));
            let [expected, actual] = [&wanted, &found]
                .map(|reply| crate::support::against_redis::differences::script_reply(peer, reply));
            if expected != actual && !crate::support::against_redis::differences::in_script(peer, script) {
                mismatches.push(format!("RESP{protocol} {script}\n  Redis {wanted:?}\n  here  {found:?}"));
            }
        }
    }
    assert!(mismatches.is_empty(), "{} differ:\n{}", mismatches.len(), mismatches.join("\n"));
    assert!(SCRIPTS.split(SEPARATOR).count() > 150);
}
