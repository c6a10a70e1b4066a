//! A value that has changed in memory is reported, and is neither returned nor silently left out.

use hypercache_test_support::temp_dir;

use crate::support::compression::damage::wait_for_failure;
use crate::support::compression::{cli, order, read, standalone, write};

#[test]
fn a_snapshot_and_a_backup_fail_and_say_why() {
    let (work, mut cluster) = (temp_dir(), standalone("").persistence("snapshot_only").start());
    let node = &cluster[0];
    node.query("DEBUG COMPRESSION FORCE");
    write(node, order, 0..100);
    assert_eq!(node.query("SAVE; DEBUG COMPRESSION DAMAGE order:7"), "OK");
    write(node, order, 100..101);
    assert!(node.query("SAVE").starts_with("ERR"));
    wait_for_failure(node, "snapshot");
    let output = cli(node, work.path(), "backup all.hcb").failure();
    assert!(output.contains("damaged") && output.contains("delete or overwrite"), "{output}");
    assert!(!work.path().join("all.hcb").exists());
    assert_eq!(node.query("DEL order:7"), "1", "a failed snapshot must not prevent the repair");
    cli(node, work.path(), "backup all.hcb").success();
    cluster.restart(0);
    cluster[0].wait_until_ready();
    assert_eq!(read(&mut cluster[0].client(), order, 0..101), 100);
}
