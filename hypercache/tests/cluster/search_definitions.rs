//! The definitions of search indexes in a cluster.

use std::sync::Barrier;

use hypercache_test_support::{Cluster, STABLE_LEADERS, temp_dir, wait_until};

use crate::support::databases::setting;
use crate::support::search_definitions::{
    EXISTS, check_flushes, check_temporary, create, create_all, listed,
};
use crate::views::cluster_client;

#[track_caller]
fn assert_everywhere(cluster: &Cluster, stores: &str, expected: &str) {
    for node in cluster.running() {
        assert_eq!(listed(node, stores), expected);
        for (store, name) in expected.split(' ').filter_map(|index| index.split_once('/')) {
            let mut client = node.client();
            assert_eq!(client.text(&format!("SELECT {store}")), "OK");
            let info = client.text_when_served(&format!("FT.INFO {name}"));
            assert!(info.contains("index_name"), "{info}");
        }
    }
}

/// Runs a command through every node concurrently, and returns the sorted replies.
fn race(cluster: &Cluster, command: impl Fn(usize) -> String) -> Vec<String> {
    let start = &Barrier::new(cluster.size());
    let mut replies: Vec<String> = std::thread::scope(|threads| {
        let spawn = |at: usize| {
            let (mut client, line) = (cluster[at].client(), command(at));
            threads.spawn(move || {
                start.wait();
                client.text(&line)
            })
        };
        let running: Vec<_> = (0..cluster.size()).map(spawn).collect();
        running.into_iter().map(|thread| thread.join().unwrap()).collect()
    });
    replies.sort();
    replies
}

#[test]
fn every_node_has_a_change_when_it_is_confirmed() {
    let mut cluster = Cluster::builder().factor(2).yaml(STABLE_LEADERS).start();
    assert_eq!(race(&cluster, |_| create("a")), [EXISTS, EXISTS, "OK"]);
    assert_everywhere(&cluster, "0", "0/a");
    let missing = "Unknown Index name";
    assert_eq!(race(&cluster, |_| "FT.DROPINDEX a".to_owned()), ["OK", missing, missing]);
    assert_eq!(
        race(&cluster, |_| "FT.INFO a".to_owned()),
        ["ERR Unknown index name: Index not found: a: no such index"; 3]
    );
    assert_eq!(race(&cluster, |at| create(&format!("i{at}"))), ["OK"; 3]);
    assert_eq!(listed(&cluster[0], "0").split(' ').count(), 3);
    assert_eq!(race(&cluster, |_| "FLUSHALL".to_owned()), ["OK"; 3]);
    check_flushes(&cluster[1], false);
    assert_everywhere(&cluster, "0", "");

    // A client that sends each command to every node gets the replies of a single server.
    let drop = "FT.DROPINDEX a".to_owned();
    for (line, expected) in
        [(create("a"), "OK"), (create("a"), EXISTS), (drop.clone(), "OK"), (drop, missing)]
    {
        cluster.running().for_each(|node| assert_eq!(cluster_client(node).text(&line), expected, "{line}"));
    }

    create_all(&cluster[0], "0/a");
    cluster.kill_nodes(&[1, 2]);
    let error = cluster[0].query(&create("b"));
    assert!(error.starts_with("CLUSTERDOWN") && error.contains("quorum"), "{error}");
    assert_eq!(listed(&cluster[0], "0"), "0/a");
}

#[test]
fn definitions_outlast_founding_resharding_failures_and_a_restore() {
    let builder = Cluster::builder().factor(2).sharded(false).persistence("aof+snapshot");
    let mut cluster = builder.yaml("cluster: {partitions: 4, election_timeout: 2s}").build();
    let alone = cluster.start_standalone(1);
    alone.wait_until_ready();
    create_all(&alone, "0/a 3/b");
    drop(alone);
    cluster.start_all();
    cluster.wait_until_settled();
    assert_everywhere(&cluster, "0 3", "0/a 3/b");
    let follower = (cluster.leader_of("default", 0) + 1) % 3;
    assert_eq!(cluster[follower].query("FT.DROPINDEX a"), "OK");
    check_flushes(&cluster[follower], true);

    for store in ["pages PERSISTENCE disabled", "again"] {
        assert!(cluster[0].query(&format!("STORE CREATE {store}")).parse::<u8>().is_ok());
    }
    create_all(&cluster[2], "0/a 3/b pages/c again/gone");
    assert_eq!(cluster[0].query("SWAPDB 0 3;STORE DROP again;STORE CREATE again"), "17");
    assert_eq!(cluster[1].query("STORE ALTER default SHARDED YES"), "OK");
    let mut last = String::new();
    wait_until("the store is sharded", || {
        let progress = cluster[0].status()["migrations"].to_string();
        if progress != std::mem::replace(&mut last, progress.clone()) {
            println!("{progress}");
        }
        cluster.running().all(|node| setting(node, "0", "sharded") == "yes")
    });
    let stores = "0 3 pages again";
    assert_everywhere(&cluster, stores, "0/a 3/b pages/c");

    cluster.wait_until_in_sync();
    cluster.fail_over(1);
    create_all(&cluster[0], "again/d");
    cluster.kill_nodes(&[0, 2]);
    cluster.start_all();
    cluster.wait_until_healthy();
    let expected = "0/a 3/b pages/c again/d";
    assert_everywhere(&cluster, stores, expected);

    let work = temp_dir();
    let file = work.path().join("all.hcb").display().to_string();
    cluster[1].cli(&["backup", &file]).success();
    assert_eq!(cluster[0].query("FLUSHALL"), "OK");
    assert_everywhere(&cluster, stores, "");
    cluster[2].cli(&["restore", &file]).success();
    assert_everywhere(&cluster, stores, expected);
}

#[test]
fn a_temporary_index_is_dropped_when_it_is_unused() {
    let cluster = Cluster::builder().factor(3).sharded(false).yaml(STABLE_LEADERS).start();
    check_temporary(&cluster[(cluster.leader_of("default", 0) + 1) % 3]);
}
