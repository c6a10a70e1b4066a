//! Point-in-time recovery of a standalone node's stores, search indexes and function libraries.

use std::time::UNIX_EPOCH;

use hypercache_test_support::{TestNode, wait_until};

/// A target after everything so far, and before everything that follows.
pub fn target() -> String {
    let now = || UNIX_EPOCH.elapsed().unwrap().as_millis();
    let target = now() + 1;
    wait_until("the clock has moved on", || now() > target);
    format!("{target}ms")
}

/// Runs commands on one connection. None may fail.
pub fn run(node: &TestNode, commands: &str) {
    let mut client = node.client();
    for command in commands.split(';') {
        let reply = client.text_when_served(command);
        assert!(reply == "OK" || reply.parse::<u64>().is_ok(), "{command}: {reply}");
    }
}

pub fn load_function(node: &TestNode, answer: u32) {
    let source =
        format!("#!lua name=shop\nredis.register_function('answer', function() return {answer} end)");
    let reply = node.client().command(&["FUNCTION", "LOAD", "REPLACE", &source]);
    assert_eq!(hypercache_test_support::text(&reply), "shop");
}
