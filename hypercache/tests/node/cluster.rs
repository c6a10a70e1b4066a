//! The cluster tests of the first tier.
//!
//! Each node learns of a change at its own time, and writes its log in the background. A test therefore waits on the
//! node that it checks, and sees a log line before it kills the node that writes it.

use hypercache_test_support::{Cluster, Outcome, member_state, wait_for, wait_until};

#[test]
fn a_cluster_without_settings_is_ready_once_and_loses_no_key() {
    let mut cluster = Cluster::builder().server_defaults().build();
    let start = |cluster: &mut Cluster| {
        cluster.start_all();
        let (mut was_ready, mut rounds) = ([false; 3], 0);
        wait_until("all nodes have been ready for a while", || {
            for (index, was_ready) in was_ready.iter_mut().enumerate() {
                let response = cluster[index].get("/health/ready");
                // A loaded machine can cost a node its lease, but not its first sync.
                assert!(
                    !*was_ready || !response.text().contains("syncing"),
                    "node {index} was ready too early"
                );
                *was_ready |= response.status == 200;
            }
            rounds += usize::from(was_ready == [true; 3]);
            rounds > 20
        });
        cluster.wait_until_settled();
    };
    start(&mut cluster);
    assert!(cluster.running().all(|node| !node.stderr().contains("warning")));
    assert_eq!(cluster[1].client().text_when_served("MSETNX a 1 b 2 c 3"), "1");
    cluster.stop_all();
    start(&mut cluster);
    cluster.fail_over(cluster.leader_of("default", 0));
    assert_eq!(cluster.any().client().text_when_served("EXISTS a b c"), "3");
}

#[test]
fn three_nodes_form_a_cluster_and_one_that_was_killed_comes_back() {
    let mut cluster = Cluster::builder().build();
    check_formation(&mut cluster);
    check_shared_stores(&cluster);

    let id = cluster[2].status()["id"].take();
    cluster.kill(2);
    cluster.wait_for_status("node-3 is down", |status| {
        member_state(status, "node-3") == "down" && status["state"] == "fail"
    });
    // If node-3 led Raft, the first reason can be the missing quorum.
    let report = wait_for("the CLI reports the partitions without a leader", || {
        Some(cluster[1].cli(&["cluster", "status"])).filter(|report| report.stdout.contains("have no leader"))
    });
    assert!(!report.is_success() && report.stdout.contains("down"), "{report:?}");
    cluster.wait_for_event("cluster-node-down");

    // The data directory identifies the node, not its address.
    cluster.change_ports(2);
    cluster.start(2);
    let restarted = wait_for("node-3 is healthy", || cluster[2].healthy_status());
    assert_eq!(restarted["id"], id);
    let own = restarted["nodes"].as_array().unwrap().iter().find(|it| it["name"] == "node-3").unwrap();
    assert_eq!(own["addresses"]["http"], cluster[2].http.to_string(), "a healthy node is at its new address");
    cluster.wait_until_healthy();
    wait_until("node-3 has the stores of the cluster", || {
        let list = cluster[2].query("STORE LIST");
        list.contains("more") && !list.contains("pages")
    });
    cluster.wait_for_event("cluster-node-up");
}

fn check_formation(cluster: &mut Cluster) {
    cluster.start_nodes(&[0, 1]);
    cluster.wait_for_status("two nodes wait for a third", |status| {
        status["sighted"].as_array().unwrap().len() == 2
    });
    cluster.wait_for_event("cluster-waiting");
    assert_eq!(cluster[0].status()["state"], "fail");
    assert_eq!(cluster[0].get("/health/ready").json()["status"], "joining the cluster");

    cluster.start(2);
    cluster.wait_until_settled();
    let map = wait_for("all nodes have the same map", || {
        let [first, second, third] = [0, 1, 2].map(|index| cluster[index].status()["partitions"].take());
        (first == second && first == third).then_some(first)
    });
    assert_eq!(map.as_array().unwrap().len(), 16);
    wait_until("node-2 is ready", || cluster[1].get("/health/ready").json()["status"] == "ok");
    wait_until("the gauge counts all nodes", || {
        cluster[2].metrics().contains("hypercache_cluster_nodes{standing=\"up\"} 3")
    });
    let report = wait_for("the CLI succeeds", || {
        Some(cluster[0].cli(&["cluster", "status"])).filter(Outcome::is_success)
    });
    assert!(report.stdout.contains("node-3") && report.stdout.contains("leader"), "{report:?}");
    cluster.wait_for_event("cluster-formed");
    cluster.wait_for_event("cluster-leader-changed");
}

fn check_shared_stores(cluster: &Cluster) {
    let mut client = cluster[1].client();
    assert_eq!(client.text("STORE CREATE pages EVICTION lru"), "16");
    wait_until("every node has the store", || {
        cluster.running().all(|node| node.query("STORE INFO pages").contains("lru"))
    });
    let created = cluster[2].request("POST", "/api/stores").json(r#"{"name": "more"}"#).send();
    assert_eq!(created.success().json()["name"], "more");
    let refusal = client.text("STORE CREATE more");
    assert!(refusal.contains("exists already"), "{refusal}");
    assert_eq!(client.text("STORE DROP pages"), "OK");
}

#[test]
fn a_replica_takes_over_with_every_acknowledged_write() {
    let mut cluster = Cluster::builder().factor(3).sharded(false).persistence("aof_only").start();
    let leader = cluster.leader_of("default", 0);
    let survivor = (leader + 1) % 3;
    let mut client = cluster[survivor].client();
    (1..=50).for_each(|count| assert_eq!(client.text_when_served("INCR counter"), count.to_string()));

    cluster.fail_over(leader);
    assert_ne!(cluster.leader_of("default", survivor), leader);
    assert_eq!(cluster[survivor].client().text_when_served("INCR counter"), "51");

    cluster.start(leader);
    cluster.wait_until_settled();
    cluster.running().for_each(|node| assert_eq!(node.client().text_when_served("GET counter"), "51"));
}
