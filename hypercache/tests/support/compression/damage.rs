//! A value that has changed in memory is reported, and is neither returned nor silently left out.

use hypercache_test_support::{TestNode, wait_for};

/// Waits for a log line that gives the damage as the reason for a failure.
pub fn wait_for_failure(node: &TestNode, action: &str) {
    let is_it = |line: &serde_json::Value| {
        line["event.action"].as_str().is_some_and(|it| it.contains(action))
            && line.to_string().contains("delete or overwrite")
    };
    wait_for(&format!("the {action} failure is logged"), || node.lines("node").into_iter().find(is_it));
}
