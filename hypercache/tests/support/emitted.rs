//! Triggers the events and metrics that no other test of a node waits for, so that `tests/catalogue` finds them.

use hypercache_test_support::{TestNode, wait_for, wait_until};

pub fn wait_for_events(node: &TestNode, actions: &[&str]) {
    for action in actions {
        node.wait_for_event(action);
    }
}

pub fn wait_for_counter(node: &TestNode, name: &str) {
    wait_until(&format!("{name} is above zero"), || {
        let page = node.metrics();
        page.lines().any(|line| line.starts_with(name) && !line.ends_with(" 0"))
    });
}

/// Loses a `WATCH` on `entry`, which must log every command.
pub fn check_aborted_transaction(entry: &TestNode, leader: &TestNode) {
    let mut client = entry.client();
    for command in ["WATCH stock", "SET stock 1", "MULTI"] {
        assert_eq!(client.text(command), "OK");
    }
    assert_eq!(client.text("INCR stock"), "QUEUED");
    client.run("EXEC");
    let line = wait_for("EXEC is logged", || {
        entry.lines("command").into_iter().find(|line| line["db.operation.name"] == "EXEC")
    });
    assert_eq!(line["hypercache.result"], "aborted");
    wait_for_counter(leader, "hypercache_transactions_aborted_total");
}
