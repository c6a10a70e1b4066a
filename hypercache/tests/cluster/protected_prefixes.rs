//! `no-evict-prefixes`, as clients and operators see it.

use hypercache_test_support::{Cluster, ClusterBuilder, STABLE_LEADERS, TestNode, wait_until};
use serde_json::json;

use crate::support::databases::setting;
use crate::support::protected_prefixes::{CACHE, KEYS_PER_MB, MB, count, overflow, run, store, write};

/// Three nodes with three replicas of each key. The prefix is set at runtime.
fn cluster(options: ClusterBuilder, yaml: &str) -> Cluster {
    let cluster =
        options.factor(3).persistence("aof_only").yaml(&format!("{yaml}\n{STABLE_LEADERS}")).start();
    cluster.wait_until_settled();
    wait_until("the cluster accepts the setting", || {
        cluster[1].query("CONFIG SET no-evict-prefixes {job}:") == "OK"
    });
    let has_setting = |node: &TestNode| store(node, "default")["no_evict_prefixes"] == json!(["{job}:"]);
    wait_until("every node has the setting", || cluster.running().all(has_setting));
    cluster
}

/// The protected keys take half of the limit, and are all in one partition.
fn survive_failures(mut cluster: Cluster) {
    const JOBS: u32 = 2 * KEYS_PER_MB;
    let leader = cluster.leader_of("default", 0);
    let other = (leader + 1) % 3;
    let overflow_and_check = |cluster: &Cluster, stage: &str| {
        let mut client = cluster[other].client();
        overflow(&mut client);
        assert_eq!(count(&mut client, "{job}:", 0..JOBS), JOBS, "{stage}");
    };
    overflow(&mut cluster[other].client());
    write(&mut cluster[other].client(), "{job}:", 0..JOBS);
    overflow_and_check(&cluster, "through another node");

    cluster.fail_over(leader);
    overflow_and_check(&cluster, "after a failover");

    cluster.wipe(leader);
    cluster.start(leader);
    cluster.wait_until_settled();
    // A replica that is nearly full compresses values, so their bytes vary.
    let has_all = |node: &TestNode| node.query("STORE INFO 0").contains(&format!("protected-keys\n{JOBS}\n"));
    wait_until("every replica counts the protected keys", || cluster.running().all(has_all));

    cluster.stop_all();
    cluster.start_all();
    cluster.wait_until_settled();
    overflow_and_check(&cluster, "after a restart");
}

#[test]
fn an_unsharded_cluster_keeps_protected_keys() {
    survive_failures(cluster(Cluster::builder().sharded(false), CACHE));
}

#[test]
fn a_sharded_cluster_keeps_protected_keys_at_the_nodes_limit() {
    survive_failures(cluster(Cluster::builder().sharded(true), CACHE));
}

#[test]
fn a_sharded_cluster_keeps_protected_keys_at_the_stores_limit() {
    let yaml = "stores: {default: {max_memory: 4MB, eviction: lru, value_compression: no}}";
    survive_failures(cluster(Cluster::builder().sharded(true), yaml));
}

#[test]
fn a_full_cache_keeps_protected_keys_through_resharding() {
    let yaml = "stores: {default: {max_memory: 4MB, eviction: lru, value_compression: no}}";
    let cluster = cluster(Cluster::builder().sharded(false), yaml);
    let mut client = cluster[(cluster.leader_of("default", 0) + 1) % 3].client();
    write(&mut client, "{job}:", 0..2 * KEYS_PER_MB);
    overflow(&mut client);
    for sharded in ["yes", "no"] {
        // A store that is above its limit may be refused a migration, so this limit holds all keys that the test writes.
        run(&mut client, &format!("STORE ALTER default SHARDED {sharded} MAXMEMORY 64MB"));
        cluster.wait_for_status("the migration has ended", |status| status["migrations"][0].is_null());
        wait_until("every node has the new layout", || {
            cluster.running().all(|node| setting(node, "default", "sharded") == sharded)
        });
        run(&mut client, "STORE ALTER default MAXMEMORY 4MB");
        let has_limit = |node: &TestNode| setting(node, "default", "max-memory") == (4 * MB).to_string();
        wait_until("every node has the limit", || cluster.running().all(has_limit));
        overflow(&mut client);
        assert_eq!(count(&mut client, "{job}:", 0..2 * KEYS_PER_MB), 2 * KEYS_PER_MB, "sharded: {sharded}");
    }
}
