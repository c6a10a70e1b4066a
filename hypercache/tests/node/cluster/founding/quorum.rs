//! Lost Raft state: of a majority, or in part on one node.

use std::fs;

use super::fleet::Contents;
use super::fleet::Fleet;
use super::fleet::contents;
use super::fleet::fill;
use super::wait_for_event;
use crate::cluster::status;
use crate::telemetry_support::wait_for;

const FORCE: [&str; 4] = ["cluster", "force-quorum", "--data-dir", "data"];

fn filled(size: usize, factor: usize) -> (Fleet, Contents) {
    let mut fleet = Fleet::new(size, factor);
    fleet.start(0..size);
    fleet.wait_until_replicated(factor);
    fill(fleet.node(0), "key");
    let expected = contents(fleet.node(0), &[0, 5]);
    fleet.wait_until_replicated(factor);
    (fleet, expected)
}

fn wait_for_voters(fleet: &Fleet, count: usize) {
    for node in fleet.running() {
        wait_for("the voters are seated", || {
            let voters =
                status(node)["nodes"].as_array()?.iter().filter(|node| node["votes"] == true).count();
            (voters == count).then_some(())
        });
    }
}

#[test]
fn one_survivor_and_two_empty_replacements_recover_every_key() {
    let (mut fleet, expected) = filled(3, 3);
    assert!(fleet.run(0, &FORCE).unwrap_err().contains("stop it first"));
    fleet.kill_all();
    (1..3).for_each(|index| fs::remove_dir_all(fleet.data_dir(index)).unwrap());
    assert!(fleet.run(1, &FORCE).unwrap_err().contains("has no cluster metadata"));
    fleet.start(1..2);

    let log = || fs::read(fleet.data_dir(0).join("cluster/consensus.log")).unwrap();
    let before = log();
    let report = fleet.run(0, &[&FORCE[..], &["--dry-run"]].concat()).unwrap();
    assert!(report.contains("in-sync replica of 16 of 16 partitions"), "{report}");
    assert_eq!(log(), before);
    assert!(fleet.run(0, &FORCE).unwrap().contains("node-1 is now the only voter"));
    assert_eq!(fs::read(fleet.data_dir(0).join("cluster/previous-1/consensus.log")).unwrap(), before);

    fleet.start(0..1);
    fleet.start(2..3);
    fleet.wait_until_replicated(3);
    fleet.assert_contents(&expected);
    wait_for_voters(&fleet, 3);
    fleet.kill(0);
    fleet.wait_until_served();
    fleet.assert_contents(&expected);
}

#[test]
fn lost_voters_that_return_with_a_quorum_of_their_own_follow_the_survivor() {
    let (mut fleet, expected) = filled(3, 2);
    fleet.kill_all();
    fleet.run(0, &FORCE).unwrap();
    fleet.start(0..1);
    wait_for_voters(&fleet, 1);

    fleet.start(1..3);
    for index in 1..3 {
        assert!(wait_for_event(fleet.node(index), "cluster-raft-state-discarded").contains("force-quorum"));
    }
    // A third of the partitions exist only on the nodes that returned.
    fleet.wait_until_replicated(2);
    fleet.assert_contents(&expected);
    wait_for_voters(&fleet, 3);
}

#[test]
fn a_running_non_voter_keeps_its_partitions_and_follows_the_survivor() {
    // Two nodes have one voter.
    let (mut fleet, expected) = filled(2, 1);
    let nodes = status(fleet.node(0))["nodes"].take();
    let votes = |node: &&serde_json::Value| node["votes"] == true;
    let voter = usize::from(nodes.as_array().unwrap().iter().find(votes).unwrap()["name"] == "node-2");
    fleet.kill(voter);
    fleet.run(voter, &FORCE).unwrap();
    fleet.start(voter..voter + 1);
    wait_for_event(fleet.node(1 - voter), "cluster-raft-state-discarded");
    fleet.wait_until_replicated(1);
    fleet.assert_contents(&expected);
}

#[test]
fn a_node_that_lost_part_of_its_raft_state_rejoins_with_a_new_id() {
    for (index, file) in [(1, "consensus.log"), (2, "identity.json")] {
        let (mut fleet, expected) = filled(3, 2);
        let id = status(fleet.node(index))["id"].take();
        fleet.kill(index);
        fs::remove_file(fleet.data_dir(index).join("cluster").join(file)).unwrap();
        fleet.start(index..index + 1);
        assert!(wait_for_event(fleet.node(index), "cluster-raft-state-discarded").contains("is missing"));
        assert_ne!(status(fleet.node(index))["id"], id);
        fleet.wait_until_replicated(2);
        wait_for_voters(&fleet, 3);
        fleet.assert_contents(&expected);
    }
}

#[test]
fn partitions_without_a_surviving_replica_wait_until_the_loss_is_accepted() {
    let (mut fleet, mut expected) = filled(3, 2);
    wait_for("no partition is moving", || (status(fleet.node(0))["misplaced"] == 0).then_some(()));
    let mut client = fleet.node(0).client();
    let partitions = status(fleet.node(0))["partitions"].take();
    let mut survives = |key: &String| {
        let slot: usize = client.text(&format!("CLUSTER KEYSLOT {key}")).parse().unwrap();
        partitions[slot / 1024]["in_sync"].as_array().unwrap().iter().any(|node| node == "node-1")
    };
    expected.values_mut().for_each(|keys| keys.retain(|key, _| survives(key)));
    fleet.kill_all();
    (1..3).for_each(|index| fs::remove_dir_all(fleet.data_dir(index)).unwrap());
    fleet.run(0, &FORCE).unwrap();
    fleet.start(0..3);
    wait_for_voters(&fleet, 3);

    wait_for("only the lost partitions are unavailable", || {
        let status = status(fleet.node(0));
        let is_settled = |partition: &serde_json::Value| {
            let reason = partition["unavailable"].as_str();
            !partition["leader"].is_null() || reason.is_some_and(|reason| reason.contains("can prove"))
        };
        status["partitions"].as_array()?.iter().all(is_settled).then_some(())
    });
    assert_eq!(status(fleet.node(0))["state"], "fail");
    let url = format!("http://{}", fleet.node(0).http);
    fleet.run(0, &["cluster", "recover", "--accept-data-loss", "--url", &url]).unwrap();
    fleet.wait_until_replicated(2);
    fleet.assert_contents(&expected);
}
