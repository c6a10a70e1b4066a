//! Command counts and latencies match what the client saw. `cluster::counting` runs the same checks in a cluster.

use hypercache_test_support::{TestNode, wait_until};

use crate::support::counting::{
    Metrics, assert_blocking_is_not_latency, assert_counted_once, assert_queried_series_exist,
};
use crate::support::databases::expect;

fn start_with_fsync() -> TestNode {
    let node = TestNode::configured("persistence:\n  mode: aof+snapshot\n  fsync: always\n");
    wait_until("the node has loaded", || node.client().text("EXISTS k") == "0");
    node
}

#[test]
fn a_standalone_node_counts_each_command_once() {
    for node in [TestNode::start(), start_with_fsync()] {
        assert_counted_once(&node, &[], "default");
        assert_blocking_is_not_latency(&node);
    }
}

#[test]
fn every_command_of_a_pipeline_waits_for_its_fsync() {
    let node = start_with_fsync();
    let mut client = node.client();
    expect(&mut client, &[("CONFIG SET slowlog-log-slower-than 0", "OK"), ("SLOWLOG RESET", "OK")]);
    let before = Metrics::of(&node);
    client.send("GET k\r\nSET k v\r\nMULTI\r\nINCR n\r\nEXEC\r\n");
    (0..5).for_each(|_| drop(client.reply()));
    let increase = before.increase(&node);
    let fsync = increase.sum("wal_wait_seconds_sum", &[]);
    assert!(fsync > 0.0);
    for command in ["GET", "SET", "MULTI", "INCR", "EXEC"] {
        assert!(increase.sum("command_duration_seconds_sum", &[command]) >= fsync, "{command}");
    }
    assert!((increase.sum("command_phase_seconds_total", &["wal"]) - 5.0 * fsync).abs() < 1e-6);
    assert_eq!(client.text("SLOWLOG LEN"), "5", "SLOWLOG RESET, and all but EXEC");
}

#[test]
fn counters_of_rules_and_panels_exist_from_the_start() {
    let node = start_with_fsync();
    assert_eq!(node.client().text("STORE CREATE pages"), "16");
    let is_standalone =
        |name: &str| !["_cluster_", "_replication_", "_gossip_", "_rpc_"].iter().any(|it| name.contains(it));
    for store in ["default", "pages"] {
        assert_queried_series_exist(&node, store, is_standalone);
    }
}

#[test]
fn a_first_burst_of_oom_replies_and_evictions_is_an_increase() {
    let node = TestNode::start();
    let mut client = node.client();
    expect(
        &mut client,
        &[
            ("STORE CREATE pages MAXMEMORY 256kb EVICTION none VALUECOMPRESSION no", "16"),
            ("SELECT pages", "OK"),
        ],
    );
    let (before, value) = (Metrics::of(&node), "v".repeat(4000));
    assert_eq!(before.0[r#"hypercache_command_errors_total{command="SET",error_type="OOM"}"#], 0.0);
    let refused =
        (0..200).filter(|key| client.text(&format!("SET a{key} {value}")).starts_with("OOM")).count() as f64;
    assert!(refused > 0.0);
    assert_eq!(client.text("STORE ALTER pages EVICTION lru"), "OK");
    (0..200).for_each(|key| assert_eq!(client.text(&format!("SET b{key} {value}")), "OK"));
    assert_eq!(before.increase(&node).sum("errors_total", &["OOM", "server"]), refused);
    wait_until("every eviction is counted", || {
        let evicted = 400.0 - refused - client.text("DBSIZE").parse::<f64>().unwrap();
        evicted > 0.0 && before.increase(&node).sum("evicted_keys_total", &["pages"]) == evicted
    });
}
