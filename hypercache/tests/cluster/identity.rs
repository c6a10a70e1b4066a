//! Reused addresses, namesakes and dead seeds.

use std::net::SocketAddr;

use hypercache_test_support::{Cluster, ClusterBuilder, TestNode, member_state, wait_until};
use serde_json::Value;

fn durable() -> ClusterBuilder {
    // Two clusters on a busy machine would otherwise keep losing their leases.
    let timing = "cluster: {heartbeat: 500ms, election_timeout: 3s}";
    Cluster::builder().yaml(timing).factor(3).sharded(false).persistence("aof+snapshot")
}

fn query(node: &TestNode, command: &str) -> String {
    node.client().text_when_served(command)
}

/// Waits until a running node has refused another for this reason.
fn wait_for_refusal(cluster: &Cluster, reason: &str) {
    let is_refusal = |line: &Value| {
        line["event.action"] == "cluster-node-not-admitted"
            && line["error.message"].to_string().contains(reason)
    };
    wait_until(reason, || cluster.running().any(|node| node.lines("node").iter().any(is_refusal)));
}

fn set_seeds(cluster: &mut Cluster, seeds: &[SocketAddr]) {
    cluster.configure(|options| options.seeds(seeds));
}

#[test]
fn a_staging_cluster_at_the_address_of_a_seed_stays_separate() {
    let mut production = durable().start();
    assert_eq!(query(&production[0], "SET key production"), "OK");
    let (mut staging, seeds) = (production.lookalike(), production.seeds());
    set_seeds(&mut production, &seeds);
    production.stop(0);
    staging.swap_node_ports(0, &mut production);

    // The node is its own only seed, and its namesake is down.
    set_seeds(&mut staging, &seeds[..1]);
    staging.start(0);
    wait_for_refusal(&staging, "seeds do not lead to that cluster");
    assert_eq!(staging[0].status()["sighted"].as_array().unwrap().len(), 1);
    production.start(0);
    staging.start_all();
    staging.wait_until_healthy();
    wait_for_refusal(&staging, "belongs to another cluster");
    assert_ne!(staging[0].status()["cluster"], production[1].status()["cluster"]);
    assert_eq!(query(&staging[0], "FLUSHALL"), "OK");

    // A replacement follows the two seeds in production, and not the one in staging.
    production.wait_until_in_sync();
    let seeds = [seeds[0], seeds[1], production.seeds()[0]];
    set_seeds(&mut production, &seeds);
    production.kill_all();
    production.wipe(2);
    production.start(2);
    // The replacement joins production even if only the seed in staging has answered at first.
    wait_for_refusal(&staging, "already has this name");
    production.start_nodes(&[0, 1]);
    production.wait_until_in_sync();
    assert_eq!(query(&production[2], "GET key"), "production");
    assert_eq!(query(&staging[2], "DBSIZE"), "0");
}

#[test]
fn members_find_each_other_without_their_only_seed() {
    let mut cluster = durable().build();
    let seeds = cluster.seeds();
    set_seeds(&mut cluster, &seeds[..1]);
    cluster.start_all();
    cluster.wait_until_settled();
    assert_eq!(query(&cluster[0], "SET key 1"), "OK");
    wait_until("the addresses are persisted", || {
        let file = std::fs::read_to_string(cluster.data_dir(1).join("cluster/peers.json"));
        file.is_ok_and(|text| text.contains(&seeds[2].port().to_string()))
    });
    cluster.kill_all();
    cluster.start_nodes(&[1, 2]);
    assert_eq!(query(&cluster[1], "INCR key"), "2");

    // The seed returns empty. Its configuration leads to no cluster until it names a member.
    cluster.wipe(0);
    cluster.start(0);
    wait_for_refusal(&cluster, "list the gossip addresses of its running members in cluster.seeds");
    set_seeds(&mut cluster, &seeds);
    cluster.restart(0);
    cluster.wait_until_in_sync();
    assert_eq!(query(&cluster[0], "GET key"), "2");
}

#[test]
fn a_namesake_does_not_replace_a_paused_node_with_the_only_copy() {
    for (persistence, reason) in [("aof_only", "--accept-data-loss"), ("disabled", "in its memory")] {
        let mut cluster = Cluster::builder().factor(1).sharded(true).persistence(persistence).start();
        let key = cluster.tag_led_by(2);
        assert_eq!(query(&cluster[0], &format!("SET {key} kept")), "OK");
        let mut namesake = cluster.lookalike();
        set_seeds(&mut namesake, &cluster.seeds());
        namesake.start(2);
        wait_for_refusal(&cluster, "already has this name");
        cluster[2].freeze();
        wait_for_refusal(&cluster, reason);
        cluster[2].resume();
        assert_eq!(query(&cluster[0], &format!("GET {key}")), "kept");

        // Without persistence, the keys end with the process.
        cluster.kill(2);
        wait_until("the namesake is a member", || {
            if persistence != "disabled" {
                cluster[0].cli(&["cluster", "recover", "--accept-data-loss"]);
            }
            member_state(&namesake[2].status(), "node-3") == "up"
        });
        assert_eq!(query(&namesake[2], &format!("EXISTS {key}")), "0");
    }
}
