//! What health checks see while nodes fail.

use hypercache_test_support::{Cluster, TestNode, wait_for};
use serde_json::Value;

/// The status code and body of a health route.
fn health(node: &TestNode, path: &str) -> (u16, Value) {
    let response = node.get(path);
    (response.status, response.json())
}

#[test]
fn health_checks_report_unavailable_partitions_and_a_lost_quorum() {
    let mut cluster = Cluster::builder().factor(1).persistence("aof+snapshot").start();
    let until_ready_says = |node: &TestNode, code: u16, status: &str| {
        wait_for(status, || Some(health(node, "/health/ready")).filter(|(_, body)| body["status"] == status));
        let (found, body) = health(node, "/health");
        assert_eq!(
            (found, health(node, "/health/ready").0, health(node, "/health/live").0),
            (code, code, 200)
        );
        assert_eq!((&body["status"], &body["checks"]["ready"]), (&status.into(), &(code == 200).into()));
        (body["cluster"]["quorum"] == true, body["cluster"]["unavailable_partitions"].as_u64().unwrap())
    };
    assert_eq!(until_ready_says(&cluster[0], 200, "ok"), (true, 0));
    let partitions = cluster[0].status()["partitions"].take();
    let lost = partitions.as_array().unwrap().iter().filter(|known| known["leader"] == "node-3").count();
    cluster.kill(2);
    assert_eq!(until_ready_says(&cluster[0], 200, "degraded"), (true, lost as u64));
    cluster.kill(1);
    assert_eq!(until_ready_says(&cluster[0], 503, "no quorum"), (false, 16));
    assert_eq!(cluster[0].status()["state"], "fail", "the operator's routes still respond");
    cluster.start(1);
    cluster.start(2);
    cluster.wait_until_settled();
    assert_eq!(until_ready_says(&cluster[0], 200, "ok"), (true, 0));
}

#[test]
fn a_node_is_not_ready_while_no_partition_has_a_leader() {
    let mut cluster = Cluster::builder().sharded(false).persistence("aof+snapshot").start();
    cluster.wait_until_settled();
    cluster.kill(cluster.leader_of("default", 0));
    let (code, body) = wait_for("all partitions are unavailable", || {
        Some(health(cluster.any(), "/health")).filter(|(_, body)| {
            body["cluster"]["quorum"] == true && body["cluster"]["unavailable_partitions"] == 1
        })
    });
    assert_eq!((code, body["status"].as_str()), (503, Some("no partition has a leader")));
    assert_eq!(health(cluster.any(), "/health/ready").0, 503);
}
