//! Restarts, snapshots, restores and disk failures that overlap with each other and with writes.

use std::time::{Duration, Instant};

use hypercache_test_support::{Cluster, wait_until};

use crate::support::cluster::reachability::raft_roles;
use crate::support::cluster::routine::{count_events, fill, roles, unsharded};

/// As `wait_until`, for conditions behind a snapshot, which paces itself and can take minutes.
fn wait_long(what: &str, mut holds: impl FnMut() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(600);
    while !holds() {
        assert!(Instant::now() < deadline, "timed out waiting until {what}");
        std::thread::sleep(Duration::from_millis(10));
    }
}

/// A full LRU cache with the limits of the compose file, in real cgroups.
#[test]
fn a_replica_that_resyncs_during_a_snapshot_or_after_a_restart_harms_no_client() {
    let yaml =
        "cache: {max_memory: 320MB, value_compression: no}\nstores: [{name: default, eviction: lru}]\n";
    let yaml = format!("{yaml}{}", hypercache_test_support::STABLE_LEADERS);
    let mut cluster = unsharded("aof+snapshot")
        .yaml(&yaml)
        .flags(&["--memory-limit", "512MB"])
        .env("HYPERCACHE_CLUSTER_SPOOL_MAX_SIZE", "0")
        .build();
    (0..3).for_each(|index| cluster.limit_memory(index, 512 << 20));
    cluster.start_all();
    cluster.wait_until_settled();
    // Freezing the Raft leader would end the lease of the store's leader, which then closes its connections.
    let ([leader, first, second], [raft_leader, ..]) = (roles(&cluster), raft_roles(&cluster));
    let replica = if first == raft_leader { second } else { first };
    fill(&cluster[leader], 330_000);
    let keys = |cluster: &Cluster| cluster[leader].query("DBSIZE").parse::<u32>().unwrap();
    let full = keys(&cluster);
    let overrun_replica = |cluster: &Cluster| {
        let overruns = || count_events(&cluster[leader], "replication-spool-overrun");
        let earlier = overruns();
        fill(&cluster[leader], 6000);
        wait_until("the replica needs a full sync", || overruns() > earlier);
    };
    let write_until_in_sync = |cluster: &Cluster| {
        wait_long("the replica is in sync", || {
            fill(&cluster[leader], 100);
            cluster[leader].status()["partitions"][0]["states"][Cluster::name(replica)] == "in_sync"
        });
        assert!(keys(cluster) >= full / 100 * 98, "{} of {full} keys are left", keys(cluster));
        assert_eq!(cluster.cgroup(replica).oom_kills(), 0);
    };

    cluster.wait_until_in_sync();
    wait_long("a snapshot starts", || cluster[replica].query("BGSAVE") == "Background saving started");
    cluster[replica].freeze();
    overrun_replica(&cluster);
    cluster[replica].resume();
    write_until_in_sync(&cluster);

    cluster.stop(replica);
    overrun_replica(&cluster);
    cluster.start(replica);
    write_until_in_sync(&cluster);
}
