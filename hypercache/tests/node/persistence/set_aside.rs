//! A start that discards data sets the previous files aside.

use std::path::PathBuf;
use std::sync::Arc;

use hypercache_test_support::{Outcome, TestNode, node_command, temp_dir, wait_for, wait_until};
use tempfile::TempDir;

const PERSISTENT: &str = "--persistence aof+snapshot --data-dir data";

fn start(home: &Arc<TempDir>, flags: &str) -> TestNode {
    let node = TestNode::start_in(home, |command| _ = command.args(flags.split(' ')));
    wait_until("the data is loaded", || !node.query("DBSIZE").contains("LOADING"));
    node
}

/// Writes the keys `a` and `b`, starts the node with these flags, and checks that the directory in its log has both.
fn restart_with(home: &Arc<TempDir>, flags: &str) -> TestNode {
    let mut node = start(home, PERSISTENT);
    assert_eq!([node.query("SET a 1"), node.query("SET b 2")], ["OK", "OK"]);
    node.stop();
    let node = start(home, flags);
    assert_eq!(node.query("SET c 3"), "OK");
    let directory: PathBuf = wait_for("the log names the directory", || {
        let line =
            node.lines("node").into_iter().find(|it| it["event.action"] == "recovery-files-set-aside")?;
        Some(home.path().join(line["file.path"].as_str()?))
    });
    let kept = start(&temp_dir(), &format!("--persistence aof+snapshot --data-dir {}", directory.display()));
    assert_eq!([kept.query("EXISTS a b"), kept.query("DBSIZE")], ["2", "2"]);
    node
}

#[test]
fn the_writes_after_a_recovery_target_are_kept_and_a_repeated_start_is_refused() {
    let (home, flags) = (temp_dir(), format!("{PERSISTENT} --recover-to record:1"));
    let mut node = restart_with(&home, &flags);
    assert_eq!([node.query("GET a"), node.query("EXISTS b")], ["1", "0"]);
    node.stop();
    for repeated in [flags, format!("{PERSISTENT} --recover-to 1000ms")] {
        let error = Outcome::of(node_command(home.path()).args(repeated.split(' '))).failure();
        assert!(error.contains("remove --recover-to"), "{error}");
    }
    assert_eq!(start(&home, PERSISTENT).query("EXISTS a c"), "2");
}
