//! The placement and recovery of unsharded stores.

mod one_server;

use std::collections::BTreeSet;

use hypercache_test_support::{Cluster, STABLE_LEADERS, TestNode};

use crate::support::cluster::unsharded::{assert_filled, fill};
use crate::support::databases::expect;

fn partition_names(node: &TestNode) -> Vec<String> {
    let status = node.status();
    status["partitions"]
        .as_array()
        .unwrap()
        .iter()
        .map(|it| it["name"].as_str().unwrap().to_owned())
        .collect()
}

#[test]
fn each_named_store_has_one_leader_and_the_leaders_are_spread() {
    let cluster = Cluster::builder().factor(3).sharded(false).yaml(STABLE_LEADERS).start();
    let node = &cluster[0];
    expect(
        &mut node.client(),
        &[
            ("STORE CREATE jobs INDEX 1", "1"),
            ("STORE CREATE carts REPLICAS 2 INDEX 2", "2"),
            ("STORE CREATE pages SHARDED YES INDEX 3", "3"),
            ("SELECT 4", "OK"),
        ],
    );
    cluster.wait_until_in_sync();
    let names = partition_names(node);
    assert_eq!(names[15..], ["3/15", "3/db", "3/u1", "2/u2"]);
    let leaders = ["default", "jobs", "carts"].map(|store| cluster.leader_of(store, 0));
    assert_eq!(BTreeSet::from(leaders).len(), 3);
    assert_eq!(cluster.leader_of("db4", 0), leaders[0]);
    for (index, store) in ["0", "1", "2", "4"].into_iter().enumerate() {
        fill(&cluster[index % 3], store, store);
        cluster.running().for_each(|node| assert_filled(node, store, store));
    }
    assert!(node.client().text("STORE CREATE bad SHARDED maybe").contains("expected true or false"));
}

#[test]
fn the_partition_of_a_dropped_store_needs_no_leader() {
    let mut cluster = Cluster::builder().factor(3).sharded(false).start();
    expect(&mut cluster[0].client(), &[("STORE CREATE scratch REPLICAS 1 INDEX 1", "1")]);
    let leader = cluster.leader_of("scratch", 0);
    expect(&mut cluster[0].client(), &[("STORE DROP scratch", "OK")]);
    cluster.fail_over(leader);
    let node = &cluster[(leader + 1) % 3];
    assert_eq!(partition_names(node), ["3/db"]);
    expect(&mut node.client(), &[("SET a 1", "OK"), ("FLUSHALL", "OK"), ("DBSIZE", "0")]);
}
