//! What a node reports about value compression: `INFO`, `/stats`, `PREFIXES`, metrics, events and findings.

use hypercache_test_support::{Cluster, STABLE_LEADERS, wait_until};

use crate::support::compression_reports::{STATS, info, number, pattern, write_pages};

#[test]
fn patterns_count_each_key_once_and_stores_count_replicas() {
    let cluster = Cluster::builder().factor(3).sharded(false).yaml(STABLE_LEADERS);
    let cluster = cluster.env("HYPERCACHE_DEBUG_FORCE_COMPRESSION", "1").start();
    write_pages(cluster.any(), 0..60);
    wait_until("every node has compressed its replicas", || {
        cluster.running().all(|it| info(it)["keys"] == 60.0)
    });
    let own = info(cluster.any());
    let sum = &cluster.any().get("/stats?scope=cluster").json()["stores"][0][STATS];
    assert_eq!(
        (number(&sum["keys"]), number(&sum["uncompressed_bytes"])),
        (180.0, 3.0 * own["uncompressed_bytes"])
    );
    assert!((number(&sum["ratio"]) / own["ratio"] - 1.0).abs() < 0.1, "{sum}");
    let report = cluster.any().get("/api/prefixes").json();
    assert_eq!(report["compression"][0]["saved_bytes"], sum["saved_bytes"]);
    wait_until("the pattern has one replica's saving", || {
        let saved = number(&pattern(cluster.any(), "page:*")["saved_bytes"]);
        (saved / (own["uncompressed_bytes"] - own["bytes"]) - 1.0).abs() < 0.1
    });
}
