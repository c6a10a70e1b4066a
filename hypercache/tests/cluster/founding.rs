//! Forming a cluster from nodes that have data, and recovering a lost quorum.

mod quorum;

use std::fs;

use hypercache_test_support::{TestNode, wait_until};

use crate::support::cluster::founding::contents::{
    assert_contents, contents, durable, fill, wait_until_replicated,
};

/// The message of the first event with this action.
fn message_of(node: &TestNode, action: &str) -> String {
    node.wait_for_event(action)["error.message"].as_str().unwrap_or_default().to_owned()
}

#[test]
fn imported_keys_spread_to_all_nodes_with_factor_1() {
    let (source, mut cluster) = (durable(1, 1).build(), durable(3, 1).build());
    let alone = source.start_standalone(0);
    fill(&alone, "key");
    let expected = contents(&alone, &[0, 5]);
    drop(alone);
    let file = source.data_dir(0).with_file_name("dump.rdb");
    let file = file.to_str().unwrap();
    source.cli(0, &["export", file, "--data-dir", "data", "--persistence", "aof+snapshot"]).success();
    cluster.cli(2, &["import", file, "--data-dir", "data", "--persistence", "aof+snapshot"]).success();

    cluster.start_nodes(&[0, 1, 2]);
    wait_until_replicated(&cluster, 1);
    assert_contents(&cluster, &expected);
    wait_until("the partitions have moved", || cluster[0].status()["misplaced"] == 0);
    assert_contents(&cluster, &expected);
}

#[test]
fn founders_with_the_same_keys_serve_each_key_once() {
    let mut cluster = durable(2, 1).build();
    let [expected, same] = [0, 1].map(|index| {
        let alone = cluster.start_standalone(index);
        assert_eq!(alone.client().text("MSET a 1 b 2 c 3 d 4 e 5 f 6"), "OK");
        contents(&alone, &[0])
    });
    assert_eq!(expected, same);
    cluster.start_nodes(&[0, 1]);
    cluster.wait_until_healthy();
    assert_eq!(cluster[0].status()["feature_level"], hypercache_cluster::features::SUPPORTED);
    wait_until("the duplicates are dropped", || cluster[0].client().text("DBSIZE") == "6");
    assert_contents(&cluster, &expected);
}

#[test]
fn per_node_backups_without_cluster_state_form_a_new_cluster() {
    let mut old = durable(3, 2).build();
    old.start_nodes(&[0, 1, 2]);
    wait_until_replicated(&old, 2);
    fill(&old[0], "key");
    // The stores now have IDs that are not their indexes.
    assert_eq!(old[0].client().text("SWAPDB 0 5"), "OK");
    let expected = contents(&old[0], &[0, 5]);
    let mut cluster = durable(3, 2).build();
    for index in 0..3 {
        let answer = old[index].post("/api/admin/backup").text();
        let answer: serde_json::Value = serde_json::from_str(&answer).unwrap();
        let backup = old.data_dir(index).join("backups").join(answer["name"].as_str().unwrap());
        fs::rename(backup, cluster.data_dir((index + 1) % 3)).unwrap();
    }
    drop(old);

    cluster.start_nodes(&[0, 1, 2]);
    wait_until_replicated(&cluster, 2);
    assert_contents(&cluster, &expected);
    // The new store IDs must have been persisted.
    cluster.kill_all();
    cluster.start_nodes(&[0, 1, 2]);
    wait_until_replicated(&cluster, 2);
    assert_contents(&cluster, &expected);
}

#[test]
fn conflicting_founders_do_not_form_until_the_operator_chooses() {
    let mut cluster = durable(3, 2).build();
    let before = [&["SET {a}1 old"][..], &["SET {a}1 new", "SET {a}2 new"]].map(|lines| {
        let alone = cluster.start_standalone(lines.len());
        lines.iter().for_each(|line| assert_eq!(alone.client().text(line), "OK"));
        let keys = contents(&alone, &[0]);
        drop(alone);
        keys
    });
    cluster.start_nodes(&[0, 1, 2]);
    for node in cluster.running() {
        let message = message_of(node, "cluster-data-conflict");
        assert!(message.contains("2/15 (node-2 has 1 keys, node-3 has 2 keys)"), "{message}");
        assert!(node.status()["reason"].as_str().unwrap().contains("conflicting data"));
    }
    cluster.kill_all();
    for (index, keys) in (1..).zip(&before) {
        assert_eq!(&contents(&cluster.start_standalone(index), &[0]), keys);
    }

    cluster.configure(|options| options.env("HYPERCACHE_CLUSTER_KEEP_FULLEST", "true"));
    cluster.start_nodes(&[0, 1, 2]);
    wait_until_replicated(&cluster, 2);
    assert_contents(&cluster, &before[1]);
    cluster[1].wait_for_event("replication-replica-set-aside");
    let copy = fs::read_dir(cluster.data_dir(1).join("set-aside")).unwrap().next().unwrap().unwrap();
    let other = durable(1, 1).build();
    fs::rename(copy.path(), other.data_dir(0)).unwrap();
    assert_eq!(contents(&other.start_standalone(0), &[0]), before[0]);
}

#[test]
fn keys_are_not_lost_by_joining_a_running_cluster_or_by_leaving_one() {
    let mut cluster = durable(4, 2).founders(3).build();
    let alone = cluster.start_standalone(3);
    fill(&alone, "key");
    let expected = contents(&alone, &[0, 5]);
    drop(alone);
    cluster.start_nodes(&[0, 1, 2]);
    cluster.wait_until_healthy();

    cluster.start(3);
    let late = &mut cluster[3];
    assert_eq!(late.wait_for_exit().code(), Some(1));
    let error = late.stderr();
    assert!(error.contains("hypercache import FILE --url"), "{error}");
    assert_eq!(cluster[0].status()["nodes"].as_array().unwrap().len(), 3);
    assert_eq!(contents(&cluster.start_standalone(3), &[0, 5]), expected);

    let url = format!("http://{}", cluster[0].http);
    cluster.cli(3, &["export", "keys.rdb", "--data-dir", "data"]).success();
    cluster.cli(3, &["import", "keys.rdb", "--url", &url]).success();
    assert_contents(&cluster, &expected);

    assert_eq!(cluster[0].client().text("FLUSHALL"), "OK");
    cluster.kill_all();
    let standalone = ["--resp-addr", "127.0.0.1:0", "--http-addr", "127.0.0.1:0", "--data-dir", "data"];
    let error = cluster.cli(0, &standalone).failure();
    assert!(error.contains("belongs to a cluster member"), "{error}");
    fs::remove_dir_all(cluster.data_dir(0).join("cluster")).unwrap();
    // The WAL has a flush for each partition that the node held.
    assert!(contents(&cluster.start_standalone(0), &[0, 5]).values().all(|keys| keys.is_empty()));
}
