//! What a node reports about value compression: `INFO`, `/stats`, `PREFIXES`, metrics, events and findings.

use hypercache_test_support::{TestNode, wait_for, wait_until};

use crate::support::compression_reports::{event, finding, info, number, pattern, write_pages};
use crate::support::counting::Metrics;

#[test]
fn a_full_store_gets_an_estimate_that_comes_true() {
    let node = TestNode::configured("cache: {value_compression: no, eviction_policy: none}");
    write_pages(&node, 0..2000);
    node.query("RPUSH list:1 a");
    let estimate = wait_for("the pattern has an estimate", || {
        Some(number(&pattern(&node, "page:*")["estimated_saved_bytes"])).filter(|bytes| *bytes > 2.5e6)
    });
    assert_eq!(pattern(&node, "list:*")["estimated_saved_bytes"], 0);
    let of_store = info(&node)["estimated_saved_bytes"];
    assert!((of_store / estimate - 1.0).abs() < 0.1, "{of_store} and {estimate}");
    assert!(node.query("STORE ALTER 0 MAXMEMORY 3mb; SET more 1").starts_with("OOM"));
    wait_until("the finding recommends compression", || {
        finding(&node, "store-full")["action"]
            .as_str()
            .unwrap()
            .contains("STORE ALTER default VALUECOMPRESSION auto")
    });

    node.query("STORE ALTER default VALUECOMPRESSION auto");
    wait_until("the estimate has come true", || {
        let page = pattern(&node, "page:*");
        (number(&page["saved_bytes"]) / estimate - 1.0).abs() < 0.15 && page["estimated_saved_bytes"] == 0
    });
    assert_eq!(event(&node, "compression-started")["hypercache.store"], "default");
    let trained = event(&node, "compression-trained");
    assert!(number(&trained["hypercache.compression.ratio"]) > 2.0, "{trained}");
    node.query("MGET page:0 page:1 page:2");
    let (info, metrics) = (info(&node), Metrics::of(&node));
    assert!(metrics.sum("operation_duration_seconds_count", &["compression.train"]) >= 1.0);
    for operation in ["compress", "decompress", "train"] {
        assert!(info[&format!("{operation}_cpu_seconds")] > 0.0, "{info:?}");
        assert!(metrics.sum("store_compression_cpu_seconds_total", &[operation]) > 0.0, "{operation}");
    }
    node.query("STORE ALTER 0 VALUECOMPRESSION no");
    event(&node, "compression-stopped");
}
