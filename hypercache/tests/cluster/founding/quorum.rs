//! Lost Raft state: of a majority, or in part on one node.

use std::fs;

use hypercache_test_support::{wait_for, wait_until};

use super::message_of;
use crate::support::cluster::founding::contents::{assert_contents, wait_until_replicated};
use crate::support::cluster::founding::quorum::{FORCE, filled, wait_for_voters};

#[test]
fn lost_voters_that_return_with_a_quorum_of_their_own_follow_the_survivor() {
    let (mut cluster, expected) = filled(3, 2);
    cluster.kill_all();
    cluster.cli(0, &FORCE).success();
    cluster.start(0);
    wait_for_voters(&cluster, 1);

    cluster.start_nodes(&[1, 2]);
    for index in 1..3 {
        assert!(message_of(&cluster[index], "cluster-raft-state-discarded").contains("force-quorum"));
    }
    // A third of the partitions exist only on the nodes that returned.
    wait_until_replicated(&cluster, 2);
    assert_contents(&cluster, &expected);
    wait_for_voters(&cluster, 3);
}

#[test]
fn a_running_non_voter_keeps_its_partitions_and_follows_the_survivor() {
    // A cluster of two nodes has only one voter.
    let (mut cluster, expected) = filled(2, 1);
    let nodes = cluster[0].status()["nodes"].take();
    let votes = |node: &&serde_json::Value| node["votes"] == true;
    let voter = usize::from(nodes.as_array().unwrap().iter().find(votes).unwrap()["name"] == "node-2");
    cluster.kill(voter);
    cluster.cli(voter, &FORCE).success();
    cluster.start(voter);
    cluster[1 - voter].wait_for_event("cluster-raft-state-discarded");
    wait_until_replicated(&cluster, 1);
    assert_contents(&cluster, &expected);
}

#[test]
fn a_node_that_lost_part_of_its_raft_state_rejoins_with_a_new_id() {
    for (index, file) in [(1, "consensus.log"), (2, "identity.json")] {
        let (mut cluster, expected) = filled(3, 2);
        let id = cluster[index].status()["id"].take();
        cluster.kill(index);
        fs::remove_file(cluster.data_dir(index).join("cluster").join(file)).unwrap();
        cluster.start(index);
        assert!(message_of(&cluster[index], "cluster-raft-state-discarded").contains("is missing"));
        assert_ne!(cluster[index].status()["id"], id);
        wait_until_replicated(&cluster, 2);
        wait_for_voters(&cluster, 3);
        assert_contents(&cluster, &expected);
    }
}

#[test]
fn partitions_without_a_surviving_replica_wait_until_the_loss_is_accepted() {
    let (mut cluster, mut expected) = filled(3, 2);
    wait_until("no partition is moving", || cluster[0].status()["misplaced"] == 0);
    let mut client = cluster[0].client();
    let partitions = cluster[0].status()["partitions"].take();
    let mut survives = |key: &String| {
        let slot: usize = client.text(&format!("CLUSTER KEYSLOT {key}")).parse().unwrap();
        partitions[slot / 1024]["in_sync"].as_array().unwrap().iter().any(|node| node == "node-1")
    };
    expected.values_mut().for_each(|keys| keys.retain(|key, _| survives(key)));
    cluster.kill_all();
    (1..3).for_each(|index| cluster.wipe(index));
    cluster.cli(0, &FORCE).success();
    cluster.start_nodes(&[0, 1, 2]);
    cluster[0].wait_for_event("cluster-node-not-admitted");

    wait_for("only the lost partitions are unavailable", || {
        let status = cluster[0].status();
        let is_settled = |partition: &serde_json::Value| {
            let reason = partition["unavailable"].as_str();
            !partition["leader"].is_null() || reason.is_some_and(|reason| reason.contains("waiting for"))
        };
        status["partitions"].as_array()?.iter().all(is_settled).then_some(())
    });
    assert_eq!(cluster[0].status()["state"], "fail");
    let url = format!("http://{}", cluster[0].http);
    cluster.cli(0, &["cluster", "recover", "--accept-data-loss", "--url", &url]).success();
    wait_for_voters(&cluster, 3);
    wait_until_replicated(&cluster, 2);
    assert_contents(&cluster, &expected);
}
