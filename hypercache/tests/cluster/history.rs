//! The history of findings, changes and time series.

use hypercache_test_support::{Cluster, wait_for, wait_until};
use serde_json::Value;

use crate::support::history::{findings, gauges, logged, set_big};

#[test]
fn another_node_takes_over_and_a_node_without_persistence_gets_the_history_back() {
    let mut cluster = Cluster::builder().start();
    set_big(&cluster[1], "report:1");
    let evaluators = |cluster: &Cluster| -> Vec<usize> {
        (0..3)
            .filter(|at| cluster.is_running(*at) && !gauges(&cluster[*at], "big-value").is_empty())
            .collect()
    };
    let first = wait_for("it starts", || evaluators(&cluster).pop());
    let (name, others) = (Cluster::name(first), [(first + 1) % 3, (first + 2) % 3]);
    let own = |cluster: &Cluster, at: usize, kind: &str| {
        findings(&cluster[at], kind, &format!("&node={}", Cluster::name(at)))
    };
    wait_until("all nodes have it", || (0..3).all(|at| own(&cluster, at, "big-value").len() == 1));
    let started = own(&cluster, first, "big-value")[0]["started"].clone();
    cluster.kill(first);
    let is_missing = |found: Vec<Value>| found.iter().any(|finding| finding["culprit"] == name);
    wait_until("the failure is recorded", || is_missing(findings(&cluster[others[0]], "node-missing", "")));
    let timeline = cluster[others[1]].get("/api/diagnose?since=1h").json();
    assert_eq!(timeline["missing_nodes"][0]["node"], name);
    cluster.start(first);
    wait_until("the history is restored", || {
        cluster[first].get("/health/ready").status == 200 && is_missing(own(&cluster, first, "node-missing"))
    });
    wait_until("one node evaluates", || evaluators(&cluster).len() == 1);
    let found = findings(&cluster[first], "big-value", "");
    assert!(found.len() == 1 && found[0]["started"] == started && found[0]["ended"].is_null(), "{found:?}");
    let count = |action| cluster.running().map(|node| logged(node, action, "big-value").len()).sum::<usize>();
    assert_eq!((count("finding-started"), count("finding-ended")), (1, 0));
}
