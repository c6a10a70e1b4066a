//! A standalone node ends again and again while clients write, and each start has the data that its mode guarantees.

use std::fs;
use std::io::Write as _;
use std::sync::atomic::Ordering::Relaxed;

use hypercache_test_support::{TestNode, wait_until};

use crate::scheduled_backups::SmallDisk;
use crate::support::crashes::{Lists, WRITERS, standalone};

#[test]
fn a_full_disk_loses_nothing_whether_it_is_freed_before_or_after_a_crash() {
    let (mut cluster, lists) = (standalone("aof+snapshot", "periodic"), Lists::default());
    let (data_dir, ballast) = (cluster.data_dir(0), cluster.data_dir(0).join("ballast"));
    fs::create_dir(&data_dir).unwrap();
    let _disk = SmallDisk::mount(&data_dir, "64m");
    let fill_disk = |node: &TestNode| {
        lists.wait_for_writes(1000);
        let (mut file, refusals) = (fs::File::create(&ballast).unwrap(), lists.refusals.load(Relaxed));
        wait_until("writes are refused", || {
            // The node may have deleted files meanwhile.
            while file.write_all(&[0; 4096]).is_ok() {}
            lists.refusals.load(Relaxed) > refusals + WRITERS as u64
        });
        assert_eq!(node.query("LINDEX list0 0"), "1");
    };

    cluster.start(0);
    lists.write(&mut cluster, |cluster| {
        fill_disk(&cluster[0]);
        fs::remove_file(&ballast).unwrap();
        lists.wait_for_writes(300);
        cluster.kill(0);
    });
    cluster.start(0);
    lists.verify(&cluster[0], true, "the disk was freed");

    lists.write(&mut cluster, |cluster| {
        fill_disk(&cluster[0]);
        cluster.kill(0);
    });
    // The node may refuse to start, but must not serve less than it has acknowledged.
    if let Ok(node) = TestNode::try_spawn(&mut cluster.command(0)) {
        let is_ready = || node.request("GET", "/health/ready").try_send().is_ok_and(|it| it.status == 200);
        wait_until("the node is ready or has exited", || is_ready() || node.exit_status().is_some());
        if node.exit_status().is_none() {
            lists.verify(&node, true, "a start on a full disk");
        }
    }
    fs::remove_file(&ballast).unwrap();
    cluster.start(0);
    lists.verify(&cluster[0], true, "a crash on a full disk");
}
