//! Regression tests for the bugs in `docs/design/scripting.md`. Each checks the script's reply, and that the node still
//! runs scripts.

use hypercache_test_support::{Client, TestNode};

use super::eval;

pub fn assert_healthy(client: &mut Client) {
    let script = "return cjson.decode(redis.call('ECHO', '[7]'))[1]";
    assert_eq!(eval(client, script, &[], &[]), "7");
}

/// Runs scripts on one node. Each reply must contain the text given with its script.
pub fn check(cases: &[(&str, &str)]) -> TestNode {
    let node = TestNode::start();
    let mut client = node.client();
    for (script, expected) in cases {
        let reply = eval(&mut client, script, &[], &[]);
        assert!(reply.contains(expected), "{script}\nexpected: {expected}\nreply: {reply}");
        assert_healthy(&mut client);
    }
    node
}
