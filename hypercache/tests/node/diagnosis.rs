//! Key diagnostics: miss-ratio curves, hot keys and big keys.

use hypercache_test_support::{TestNode, wait_for};

use crate::support::diagnosis::{check_noise_floor, json, metric};

#[test]
fn a_node_predicts_hit_ratios_for_other_memory_sizes() {
    let node = TestNode::configured("stores:\n  - name: default\n  - name: small\n    max_memory: 1MB\n");
    let mut client = node.client();
    for n in 0..500 {
        assert_eq!(client.text(&format!("SET k{n} value")), "OK");
    }
    for n in 0..1000 {
        assert_eq!(client.text(&format!("GET k{}", n % 500)), "value");
    }
    let curve = json(&node, "/api/stores/default/mrc");
    assert_eq!((&curve["basis"], &curve["lookups"]), (&"used_bytes".into(), &1000.into()), "{curve}");
    assert_eq!(
        (&curve["hit_ratios"]["0.5"], &curve["hit_ratios"]["2"]),
        (&0.0.into(), &1.0.into()),
        "{curve}"
    );
    assert_eq!(json(&node, "/api/stores/small/mrc")["basis"], "store_limit");
    let ratio = |size: &str| {
        let series = format!("hypercache_store_predicted_hit_ratio{{store=\"default\",size=\"{size}\"}}");
        metric(&node, &series)
    };
    assert_eq!((ratio("0.5"), ratio("4")), (Some(0.0), Some(1.0)));
    assert!(client.text("MRC nowhere").starts_with("NOSTORE"));
    // Flushed keys miss at every cache size.
    assert_eq!(client.text("FLUSHALL"), "OK");
    for n in 0..1000 {
        client.run(&format!("GET k{}", n % 500));
    }
    wait_for("time passes for the sample", || {
        json(&node, "/api/stores/default/mrc")["seconds"].as_u64().filter(|seconds| *seconds > 0)
    });
    let curve = json(&node, "/api/stores/default/mrc");
    let all = curve["curve"].as_array().unwrap().last().unwrap();
    assert!((all["miss_ratio"].as_f64().unwrap() - 0.5).abs() < 0.05, "{curve}");
}

#[test]
fn disabled_curves_are_not_reported() {
    let node = TestNode::configured("cache:\n  miss_ratio_curves: false\n");
    let mut client = node.client();
    assert_eq!(client.text("SET k v"), "OK");
    assert!(client.text("MRC").starts_with("ERR miss-ratio curves are disabled"));
    assert!(!node.metrics().contains("hypercache_store_predicted_hit_ratio{"));
}

#[test]
fn hot_keys_hide_noise_and_show_large_values() {
    check_noise_floor(&TestNode::start(), "large");
}
