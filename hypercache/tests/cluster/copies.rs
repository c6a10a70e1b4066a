//! Copies of data directories, slow seeds, and the rotation of the secret.

use hypercache_test_support::{Cluster, ClusterBuilder, TestNode, wait_until};
use serde_json::Value;

fn durable() -> ClusterBuilder {
    // Two clusters on a busy machine would otherwise keep losing their leases.
    let timing = "cluster: {heartbeat: 500ms, election_timeout: 3s}";
    Cluster::builder().yaml(timing).factor(3).sharded(false).persistence("aof+snapshot")
}

fn set(node: &TestNode, value: &str) {
    assert_eq!(node.client().text_when_served(&format!("SET key {value}")), "OK");
}

fn assert_value(cluster: &Cluster, value: &str) {
    cluster.running().for_each(|node| assert_eq!(node.client().text_when_served("GET key"), value));
}

/// Every running node serves this value, and knows the members at their own addresses.
fn assert_intact(cluster: &Cluster, value: &str) {
    cluster.wait_until_healthy();
    assert_value(cluster, value);
    let expected: Vec<Value> =
        (0..cluster.size()).map(|index| cluster.addresses(index).1.to_string().into()).collect();
    for status in cluster.running().map(TestNode::status) {
        let members = status["nodes"].as_array().unwrap();
        assert_eq!(members.len(), expected.len());
        assert!(members.iter().all(|member| expected.contains(&member["addresses"]["http"])), "{status}");
    }
}

fn assert_exits_as_a_copy(node: &mut TestNode) {
    assert_eq!(node.wait_for_exit().code(), Some(1));
    let errors = node.stderr();
    assert!(["is a copy", "as a new node", "a new cluster"].iter().all(|it| errors.contains(it)), "{errors}");
}

/// A stopped cluster with the key `before`, and a copy of it.
fn stopped_and_copied(options: ClusterBuilder) -> (Cluster, Cluster) {
    let mut original = options.start();
    set(&original[0], "before");
    original.stop_all();
    let copy = original.lookalike();
    (0..copy.size()).for_each(|index| copy.copy_data_from(index, &original.data_dir(index)));
    (original, copy)
}

#[test]
fn a_restore_drill_becomes_a_separate_cluster() {
    let mut production = durable().start();
    set(&production[0], "before");
    let mut drill = production.lookalike();
    for index in 0..3 {
        let file = production.directory(index).join("node.tar.zst");
        let (file, url) = (file.to_str().unwrap(), format!("http://{}", production[index].http));
        production.cli(index, &["archive", "create", "--single", "--url", &url, "--output", file]).success();
        drill.cli(index, &["archive", "restore", file, "--data-dir", "data"]).success();
    }
    set(&production[0], "production");
    drill.start_nodes(&[0, 1]);
    drill.wait_for_event("cluster-forked");
    // The drill's metadata still has this node's address.
    production.restart(2);
    assert_intact(&production, "production");
    drill.start(2);
    assert_intact(&drill, "before");
    set(&drill[2], "drill");
    assert_intact(&production, "production");

    // A node of the drill cannot stand in for a stopped one, although its Raft log is valid.
    drill.stop_all();
    production.stop(0);
    drill.configure(|options| options.seeds(&production.seeds()));
    drill.start(0);
    production[1].wait_for_event("cluster-node-not-admitted");
    assert_intact(&production, "production");
    production.start(0);
    assert_intact(&production, "production");
}

#[test]
fn copies_that_start_first_do_not_capture_the_original() {
    let (mut production, mut copy) = stopped_and_copied(durable());
    let seeds = [copy.seeds(), production.seeds()].concat();
    copy.configure(|options| options.seeds(&seeds));
    copy.start_nodes(&[0, 1]);
    wait_until("the copies have recorded their addresses", || {
        let addresses = copy[0].status()["nodes"].to_string();
        copy.running().all(|node| addresses.contains(&node.http.to_string()))
    });
    production.start(2);
    production[2].wait_for_event("cluster-node-not-admitted");
    production.start_all();
    assert_intact(&production, "before");
}

#[test]
fn copies_with_the_seeds_of_the_original_exit() {
    let (mut production, mut copy) = stopped_and_copied(durable());
    production.start_all();
    set(&production[0], "production");
    let seeds = [copy.seeds(), production.seeds()].concat();
    copy.configure(|options| options.seeds(&seeds));
    copy.start_nodes(&[0, 1]);
    (0..2).for_each(|index| assert_exits_as_a_copy(&mut copy[index]));

    // A cloned machine also advertises the address of the original.
    let status = production[0].status();
    let member = status["nodes"].as_array().unwrap().iter().find(|it| it["name"] == "node-3").unwrap();
    let port = member["addresses"]["rpc"].as_str().unwrap().rsplit_once(':').unwrap().1;
    copy.configure(|options| options.yaml(&format!("cluster: {{announce: {{rpc_port: {port}}}}}")));
    copy.start(2);
    assert_exits_as_a_copy(&mut copy[2]);
    assert_intact(&production, "production");
}

#[test]
fn a_forced_quorum_on_a_copy_does_not_reach_the_original() {
    let (mut production, mut copy) = stopped_and_copied(durable());
    production.start_nodes(&[1, 2]);
    set(&production[1], "production");
    copy.cli(0, &["cluster", "force-quorum", "--data-dir", "data"]).success();
    copy.configure(|options| options.seeds(&production.seeds()));
    copy.start(0);
    copy[0].wait_for_event("cluster-node-not-admitted");
    assert_intact(&production, "production");
    assert!(!production.running().flat_map(TestNode::events).any(|it| it == "cluster-raft-state-discarded"));
}

#[test]
fn a_copy_replaces_a_stopped_node_which_then_exits() {
    let (mut production, mut copy) = stopped_and_copied(durable());
    production.start_all();
    production.wait_until_settled();
    production.stop(2);
    set(&production[0], "after");
    copy.configure(|options| options.seeds(&production.seeds()));
    copy.start(2);
    copy[2].wait_until_ready();
    assert_value(&copy, "after");
    production.start(2);
    assert_exits_as_a_copy(&mut production[2]);
    set(&copy[2], "last");
    assert_value(&production, "last");
}

/// The Raft leader remembers that the node had entries which its copy lacks.
#[test]
fn a_node_rejoins_from_an_older_copy_of_its_directory() {
    let (mut production, copy) = stopped_and_copied(durable());
    production.start_all();
    production.wait_until_settled();
    set(&production[0], "after");
    let status = production[0].status();
    let follower = status["nodes"].as_array().unwrap().iter().find(|node| node["leads"] == false).unwrap();
    let index = (0..production.size()).find(|index| follower["name"] == Cluster::name(*index)).unwrap();
    production.stop(index);
    production.copy_data_from(index, &copy.data_dir(index));
    production.start(index);
    assert_intact(&production, "after");
}

#[test]
fn a_node_waits_for_a_slow_seed_instead_of_founding_a_cluster() {
    let mut cluster = Cluster::builder().size(1).start();
    set(&cluster[0], "first");
    let [second, third] = [cluster.add(), cluster.add()];
    let seeds = cluster.seeds();
    cluster[0].freeze();
    cluster.configure(|options| options.seeds(&seeds[..1]));
    cluster.start(third);
    cluster[third].wait_for_event("cluster-seeds-awaited");
    // This node would be the founder, and its own seed answers.
    cluster.configure(|options| options.seeds(&seeds[third..]));
    cluster.start(second);
    wait_until("the new nodes see each other", || {
        cluster[second].status()["sighted"].as_array().is_some_and(|nodes| nodes.len() == 2)
    });
    cluster[0].resume();
    assert_intact(&cluster, "first");
}

#[test]
fn the_secret_is_rotated_one_node_at_a_time() {
    let [old, new] = ["the secret before the rotation", "the secret after the rotation"];
    let mut cluster = durable().secret(old).start();
    for previous in [old, ""] {
        cluster.configure(|options| options.secret(new).env("HYPERCACHE_CLUSTER_PREVIOUS_SECRET", previous));
        for index in 0..3 {
            cluster.restart(index);
            cluster.wait_until_in_sync();
            let value = format!("{index}-{}", previous.len());
            set(&cluster[index], &value);
            assert_value(&cluster, &value);
        }
    }
    cluster.configure(|options| options.secret(old));
    let dropped = |cluster: &Cluster| {
        (0..3).flat_map(|index| cluster[index].events()).filter(|it| it == "gossip-stranger-ignored").count()
    };
    let (before, outsider) = (dropped(&cluster), cluster.add());
    cluster.start(outsider);
    wait_until("its gossip is dropped", || dropped(&cluster) > before);
    assert_eq!(cluster[outsider].status()["sighted"].as_array().unwrap().len(), 1);
}

#[test]
fn the_seeds_of_the_original_on_one_copy_harm_no_other_copy() {
    let (mut production, mut drill) = stopped_and_copied(durable());
    let spare = production.lookalike();
    (0..3).for_each(|index| spare.copy_data_from(index, &production.data_dir(index)));
    production.start_all();
    set(&production[0], "production");
    let (own_seeds, wrong_seeds) = (drill.seeds(), production.seeds());
    let start_with_wrong_seeds = |drill: &mut Cluster| {
        drill.configure(|options| options.seeds(&wrong_seeds));
        drill.start(2);
        drill.configure(|options| options.seeds(&own_seeds));
    };

    // Before the copies have forked.
    drill.start_nodes(&[0, 1]);
    start_with_wrong_seeds(&mut drill);
    assert_exits_as_a_copy(&mut drill[2]);
    drill.start(2);
    assert_intact(&drill, "before");

    // Afterwards.
    drill.stop(2);
    start_with_wrong_seeds(&mut drill);
    for index in 0..2 {
        drill[index].wait_for_event("cluster-node-not-admitted");
    }
    drill.restart(2);
    assert_intact(&drill, "before");

    // The next drill at these addresses must not take the place of a stopped node.
    drill.stop_all();
    production.stop(0);
    (0..3).for_each(|index| drill.copy_data_from(index, &spare.data_dir(index)));
    drill.start_all();
    assert_intact(&drill, "before");
    assert_intact(&production, "production");
}

#[test]
fn a_drill_from_one_copy_counts_its_keys_while_the_other_replicas_are_absent() {
    let (_, mut copy) = stopped_and_copied(durable());
    copy.cli(0, &["cluster", "force-quorum", "--data-dir", "data"]).success();
    copy.start(0);
    wait_until("the copy leads", || {
        copy[0].cli(&["cluster", "recover", "--accept-data-loss"]);
        copy[0].healthy_status().is_some()
    });
    let mut client = copy[0].client();
    assert_eq!(client.text_when_served("GET key"), "before");
    let offset =
        |info: String| info.lines().find(|line| line.starts_with("master_repl_offset:")).unwrap().to_owned();
    let before = offset(client.text("INFO replication"));
    wait_until("verification has added an entry", || offset(client.text("INFO replication")) != before);
    assert_eq!(client.text_when_served("DBSIZE"), "1");
    assert!(client.text_when_served("KEYS *").contains("key"));
}

/// Nothing tells this mistake from a deliberate restore, so each directory must keep what was written to it.
#[test]
fn a_stale_copy_that_replaces_the_only_replica_destroys_nothing() {
    let (mut production, mut copy) = stopped_and_copied(durable().factor(1));
    production.start_all();
    set(&production[0], "after");
    let leader = production.leader_of("default", 0);
    let other = (leader + 1) % 3;
    production.stop(leader);
    copy.configure(|options| options.seeds(&production.seeds()));
    copy.start(leader);
    copy[leader].wait_for_event("replication-possible-data-loss");
    assert_eq!(production[other].client().text_when_served("GET key"), "before");
    copy.stop(leader);
    production.start(leader);
    assert_intact(&production, "after");
}

#[test]
fn nodes_whose_seeds_are_all_gone_say_what_to_do() {
    let (mut cluster, gone) = stopped_and_copied(durable());
    let (seeds, new) = (cluster.seeds(), cluster.add());
    cluster.configure(|options| options.seeds(&gone.seeds()));
    cluster.start_nodes(&[0, 1, new]);
    for node in cluster.running() {
        // A slow first start may have logged the same event, with other seeds.
        wait_until("the node names a seed and the setting", || {
            let lines =
                node.lines("node").into_iter().filter(|line| line["event.action"] == "cluster-not-found");
            let mut messages = lines.map(|line| line["error.message"].to_string());
            messages.any(|it| it.contains(&gone.seeds()[0].to_string()) && it.contains("cluster.seeds"))
        });
    }
    cluster.stop(new);
    cluster.configure(|options| options.seeds(&seeds[1..2]));
    cluster.restart(0);
    assert_value(&cluster, "before");
}
