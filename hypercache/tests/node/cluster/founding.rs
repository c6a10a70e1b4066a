//! Forming a cluster from nodes that have data, and recovering a lost quorum.

mod fleet;
mod quorum;

use std::fs;

use self::fleet::Fleet;
use self::fleet::contents;
use self::fleet::fill;
use super::status;
use crate::process::TestNode;
use crate::telemetry_support::wait_for;

const LIBRARY: &str = "#!lua name=shop\nredis.register_function('answer', function() return 42 end)";

/// The message of the first event with this action.
fn wait_for_event(node: &TestNode, action: &str) -> String {
    let find = || node.lines("node").into_iter().find(|line| line["event.action"] == action);
    wait_for(action, find)["error.message"].as_str().unwrap_or_default().to_owned()
}

#[test]
fn a_standalone_node_grows_into_a_cluster_with_its_stores_and_functions() {
    let mut fleet = Fleet::new(3, 2);
    let alone = fleet.start_standalone(1);
    let mut client = alone.client();
    fill(&alone, "flushed");
    assert_eq!(client.text("FLUSHDB"), "OK");
    fill(&alone, "in-snapshot");
    client.command(&["FUNCTION", "LOAD", LIBRARY]);
    assert_eq!(client.text("STORE CREATE pages EVICTION lru"), "1");
    assert_eq!(client.text("SAVE"), "OK");
    fill(&alone, "in-wal");
    // These span partitions that the standalone node did not have.
    for line in [
        "MSET a 1 b 2 c 3",
        "RENAME a d",
        "SELECT 1",
        "SET page 1 EX 9000",
        "SELECT 9",
        "SET gone 1",
        "FLUSHDB",
    ] {
        assert_eq!(client.text(line), "OK", "{line}");
    }
    assert_eq!(client.text("MSET e 4 f 5"), "OK");
    let expected = contents(&alone, &[0, 1, 5, 9]);
    fleet::kill(alone);

    fleet.start(0..3);
    fleet.wait_until_replicated(2);
    fleet.assert_contents(&expected);
    for node in fleet.running() {
        assert!(node.client().text("STORE INFO pages").contains("lru"));
        for key in ["a", "b", "c", "d"] {
            wait_for("the function is loaded", || {
                (node.client().text(&format!("FCALL answer 1 {key}")) == "42").then_some(())
            });
        }
    }
    fleet.kill(1);
    fleet.wait_until_served();
    fleet.assert_contents(&expected);
}

#[test]
fn imported_keys_spread_to_all_nodes_with_factor_1() {
    let (source, mut fleet) = (Fleet::new(1, 1), Fleet::new(3, 1));
    let alone = source.start_standalone(0);
    fill(&alone, "key");
    let expected = contents(&alone, &[0, 5]);
    fleet::kill(alone);
    let file = source.data_dir(0).with_file_name("dump.rdb");
    let file = file.to_str().unwrap();
    source.run(0, &["export", file, "--data-dir", "data", "--persistence", "aof+snapshot"]).unwrap();
    fleet.run(2, &["import", file, "--data-dir", "data", "--persistence", "aof+snapshot"]).unwrap();

    fleet.start(0..3);
    fleet.wait_until_replicated(1);
    fleet.assert_contents(&expected);
    wait_for("the partitions have moved", || (status(fleet.node(0))["misplaced"] == 0).then_some(()));
    fleet.assert_contents(&expected);
}

#[test]
fn founders_with_the_same_keys_serve_each_key_once() {
    let mut fleet = Fleet::new(2, 1);
    let [expected, same] = [0, 1].map(|index| {
        let alone = fleet.start_standalone(index);
        assert_eq!(alone.client().text("MSET a 1 b 2 c 3 d 4 e 5 f 6"), "OK");
        contents(&alone, &[0])
    });
    assert_eq!(expected, same);
    fleet.start(0..2);
    fleet.wait_until_served();
    assert_eq!(status(fleet.node(0))["feature_level"], hypercache::cluster::features::SUPPORTED);
    wait_for("the duplicates are dropped", || (fleet.node(0).client().text("DBSIZE") == "6").then_some(()));
    fleet.assert_contents(&expected);
}

#[test]
fn per_node_backups_without_cluster_state_form_a_new_cluster() {
    let mut old = Fleet::new(3, 2);
    old.start(0..3);
    old.wait_until_replicated(2);
    fill(old.node(0), "key");
    // The stores now have IDs that are not their indexes.
    assert_eq!(old.node(0).client().text("SWAPDB 0 5"), "OK");
    let expected = contents(old.node(0), &[0, 5]);
    let mut fleet = Fleet::new(3, 2);
    for index in 0..3 {
        let answer = old.node(index).curl("/api/admin/backup", &["-X", "POST"]);
        let answer: serde_json::Value = serde_json::from_str(&answer).unwrap();
        let backup = old.data_dir(index).join("backups").join(answer["name"].as_str().unwrap());
        fs::rename(backup, fleet.data_dir((index + 1) % 3)).unwrap();
    }
    drop(old);

    fleet.start(0..3);
    fleet.wait_until_replicated(2);
    fleet.assert_contents(&expected);
    // The new store IDs must have been persisted.
    fleet.kill_all();
    fleet.start(0..3);
    fleet.wait_until_replicated(2);
    fleet.assert_contents(&expected);
}

#[test]
fn conflicting_founders_do_not_form_until_the_operator_chooses() {
    let mut fleet = Fleet::new(3, 2);
    let before = [&["SET {a}1 old"][..], &["SET {a}1 new", "SET {a}2 new"]].map(|lines| {
        let alone = fleet.start_standalone(lines.len());
        lines.iter().for_each(|line| assert_eq!(alone.client().text(line), "OK"));
        let keys = contents(&alone, &[0]);
        fleet::kill(alone);
        keys
    });
    fleet.start(0..3);
    for node in fleet.running() {
        let message = wait_for_event(node, "cluster-data-conflict");
        assert!(message.contains("2/15 (node-2 has 1 keys, node-3 has 2 keys)"), "{message}");
        assert!(status(node)["reason"].as_str().unwrap().contains("conflicting data"));
    }
    fleet.kill_all();
    for (index, keys) in (1..).zip(&before) {
        assert_eq!(&contents(&fleet.start_standalone(index), &[0]), keys);
    }

    fleet.environment.push(("HYPERCACHE_CLUSTER_KEEP_FULLEST", "true"));
    fleet.start(0..3);
    fleet.wait_until_replicated(2);
    fleet.assert_contents(&before[1]);
    wait_for_event(fleet.node(1), "replication-replica-set-aside");
    let copy = fs::read_dir(fleet.data_dir(1).join("set-aside")).unwrap().next().unwrap().unwrap();
    let other = Fleet::new(1, 1);
    fs::rename(copy.path(), other.data_dir(0)).unwrap();
    assert_eq!(contents(&other.start_standalone(0), &[0]), before[0]);
}

#[test]
fn keys_are_not_lost_by_joining_a_running_cluster_or_by_leaving_one() {
    let mut fleet = Fleet::new(4, 2);
    fleet.expect = 3;
    let alone = fleet.start_standalone(3);
    fill(&alone, "key");
    let expected = contents(&alone, &[0, 5]);
    fleet::kill(alone);
    fleet.start(0..3);
    fleet.wait_until_served();

    fleet.start(3..4);
    let mut late = fleet.take(3);
    assert_eq!(late.ended().code(), Some(1));
    let error = late.last_words();
    assert!(error.contains("hypercache import FILE --url"), "{error}");
    assert_eq!(status(fleet.node(0))["nodes"].as_array().unwrap().len(), 3);
    assert_eq!(contents(&fleet.start_standalone(3), &[0, 5]), expected);

    let url = format!("http://{}", fleet.node(0).http);
    fleet.run(3, &["export", "keys.rdb", "--data-dir", "data"]).unwrap();
    fleet.run(3, &["import", "keys.rdb", "--url", &url]).unwrap();
    fleet.assert_contents(&expected);

    assert_eq!(fleet.node(0).client().text("FLUSHALL"), "OK");
    fleet.kill_all();
    let standalone = ["--resp-addr", "127.0.0.1:0", "--http-addr", "127.0.0.1:0", "--data-dir", "data"];
    let error = fleet.run(0, &standalone).unwrap_err();
    assert!(error.contains("belongs to a cluster member"), "{error}");
    fs::remove_dir_all(fleet.data_dir(0).join("cluster")).unwrap();
    // The WAL has a flush for each partition that the node held.
    assert!(contents(&fleet.start_standalone(0), &[0, 5]).values().all(|keys| keys.is_empty()));
}
