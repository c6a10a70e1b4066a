//! Subscriber counts between real processes. `node::cluster_tests::pubsub` has the races.

use hypercache_test_support::{Cluster, TestNode, text, wait_for};

const LIBRARY: &str = "#!lua name=t\nredis.register_function('count', function() \
    return {redis.call('publish', 'c', 'm'), redis.call('pubsub', 'numsub', 'c')[2]} end)";

/// The replies to `PUBLISH` and `PUBSUB NUMSUB` in a function, once the cluster has a leader that knows the counts.
fn counts(node: &TestNode) -> String {
    let is_known = |reply: &String| !reply.starts_with("CLUSTERDOWN");
    wait_for("the counts are known", || Some(node.client().query("FCALL count 0")).filter(is_known))
}

#[test]
fn subscribers_are_counted_through_a_freeze_a_failover_and_a_restart() {
    let mut cluster = Cluster::builder().factor(3).sharded(false).start();
    assert_eq!(text(&cluster[0].client().command(&["FUNCTION", "LOAD", LIBRARY])), "t");
    let leader = cluster.leader_of("default", 0);
    let [home, other] = [1, 2].map(|offset| (leader + offset) % 3);
    let subscribe = |node: &TestNode| {
        let mut subscriber = node.client();
        assert!(subscriber.query("SUBSCRIBE c").starts_with("subscribe"));
        subscriber
    };
    let _first = subscribe(&cluster[home]);
    for node in cluster.running() {
        assert_eq!(counts(node), "1\n1");
        let body = r#"["PUBSUB", "NUMSUB", "c"]"#;
        let reply = node.request("POST", "/api/command").json(body).send().text();
        assert!(reply.contains(r#"["c",1]"#), "{reply}");
    }

    cluster[other].freeze();
    let _second = subscribe(&cluster[home]);
    cluster[other].resume();
    cluster.wait_until_settled();

    cluster.kill(leader);
    let _third = subscribe(&cluster[home]);
    cluster.wait_until_healthy();
    assert_eq!(counts(&cluster[other]), "3\n3");

    cluster.start(leader);
    cluster.wait_until_settled();
    assert_eq!(counts(&cluster[leader]), "3\n3");
    cluster.fail_over(home);
    assert_eq!(counts(&cluster[leader]), "0\n0");
}
