//! `QUEUES`, and the findings about queues, streams and locks.

use hypercache_test_support::{Cluster, wait_for};
use serde_json::json;

use crate::support::queues::{assert_has, check_queues, queue, run};

#[test]
fn a_queue_is_reported_by_its_leader_and_found_again_after_a_failover() {
    let mut cluster = Cluster::builder().factor(3).start();
    cluster.wait_until_settled();
    check_queues(&cluster.running().collect::<Vec<_>>());
    run(&mut cluster[0].client(), &format!("RPUSH queue:idle{}", " a-job-of-some-length".repeat(100)));
    let leads = |index: &usize| {
        let own = cluster[0].get(&format!("/api/queues?node={}", Cluster::name(*index))).json();
        own["queues"].as_array().unwrap().iter().any(|queue| queue["key"] == "queue:idle")
    };
    let [leader] = (0..3).filter(leads).collect::<Vec<_>>()[..] else { panic!("not one leader") };
    cluster.fail_over(leader);
    let found = wait_for("the new leader finds the queue", || queue(cluster.any(), "queue:idle"));
    assert_has(&found, &json!({ "depth": 100, "last_consumer": null }));
}
