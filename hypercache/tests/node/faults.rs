//! Disk, network and memory faults.

use hypercache_test_support::{Cluster, Disk, wait_for, wait_until};

use crate::support::faults::increment;

/// A standalone node that syncs every write.
fn durable_node() -> Cluster {
    Cluster::builder().standalone().faults().persistence("aof+snapshot").flags(&["--fsync", "always"]).start()
}

fn assert_refuses_writes_and_recovers(fault: Disk, logged_error: &str) {
    let mut cluster = durable_node();
    let node = &cluster[0];
    increment(node, 1..=20);

    cluster.set_disk(0, fault);
    // The first write that meets the fault has an unknown outcome, so its connection closes.
    let refusal = wait_for("a write gets a reply", || node.client().try_text("SET unacknowledged 1"));
    assert!(refusal.starts_with("MISCONF"), "{refusal}");
    assert_eq!(node.query("GET counter"), "20");
    wait_until("the cause is logged", || {
        node.lines("node").iter().any(|line| line.to_string().contains(logged_error))
    });

    cluster.set_disk(0, Disk::Healthy);
    wait_until("writes resume", || node.client().try_text("SET resumed 1").as_deref() == Some("OK"));
    increment(node, 21..=40);
    cluster.kill(0);
    cluster.start(0);
    assert_eq!(cluster[0].query("MGET counter resumed"), "40\n1");
}

#[test]
fn a_full_disk_refuses_writes_then_resumes_and_loses_nothing() {
    assert_refuses_writes_and_recovers(Disk::Full, "No space left");
}

#[test]
fn failing_writes_are_not_acknowledged_and_lose_nothing() {
    assert_refuses_writes_and_recovers(Disk::FailingWrites, "Input/output error");
}

#[test]
fn failing_fsyncs_are_not_acknowledged_and_lose_nothing() {
    assert_refuses_writes_and_recovers(Disk::FailingFsync, "Input/output error");
}

#[test]
fn a_stalled_fsync_delays_the_acknowledgement() {
    let cluster = durable_node();
    cluster.set_disk(0, Disk::StalledFsync);
    let mut client = cluster[0].client();
    let writer = std::thread::spawn(move || client.text("SET key value"));
    // The length of the stall. A slow machine cannot fail the assertion.
    std::thread::sleep(std::time::Duration::from_millis(500));
    assert!(!writer.is_finished(), "the write was acknowledged before its fsync");
    cluster.set_disk(0, Disk::Healthy);
    assert_eq!(writer.join().unwrap(), "OK");
}

#[test]
fn a_node_that_starts_on_a_full_disk_serves_reads_and_recovers() {
    for (before, after) in
        [("snapshot_only", "snapshot_only"), ("aof+snapshot", "aof+snapshot"), ("snapshot_only", "aof_only")]
    {
        let mut cluster = Cluster::builder().standalone().faults().persistence(before).start();
        assert_eq!(cluster[0].query("SET a 1"), "OK");
        cluster.stop(0);
        cluster.set_disk(0, Disk::Full);
        cluster.configure(|options| options.persistence(after));
        for _ in 0..2 {
            cluster.start(0);
            assert_eq!(cluster[0].query("GET a"), "1");
            assert!(cluster[0].query("SET b 1").starts_with("MISCONF"), "{after}");
            assert_eq!(cluster[0].get("/health").json()["status"], "degraded");
            cluster.kill(0);
        }
        cluster.start(0);
        cluster.set_disk(0, Disk::Healthy);
        wait_until("writes resume", || cluster[0].query("SET b 2") == "OK");
        if after == "snapshot_only" {
            cluster.stop(0)
        } else {
            cluster.kill(0)
        }
        cluster.start(0);
        assert_eq!(cluster[0].query("MGET a b"), "1\n2", "{after}");
    }
}
