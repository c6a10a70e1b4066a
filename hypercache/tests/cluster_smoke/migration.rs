//! `STORE ALTER … SHARDED` and `REPLICAS` on a cluster with data.

use std::collections::BTreeMap;

use hypercache_test_support::{Cluster, TestNode};

use crate::support::cluster::migration::{
    Writer, Written, alter, client, contents, fill, wait_until_halfway, wait_until_placed, written_keys,
};
use crate::support::databases::expect;

#[test]
fn the_databases_keep_every_key_through_migrations_and_crashes() {
    let mut cluster = Cluster::builder().factor(2).persistence("aof+snapshot").start();
    ["0", "2"].iter().for_each(|store| fill(&cluster[0], store));
    let fixed = |node: &TestNode| ["0", "2"].map(|store| contents(node, store, "[^w]*"));
    let before = fixed(&cluster[0]);
    assert_eq!(before.each_ref().map(BTreeMap::len), [480; 2]);

    // A node dies during the copy, and returns after the switch with the old stores on its disk.
    let writer = Writer::start(cluster[0].resp, Written::new(), 1);
    alter(&cluster[1], "2 SHARDED NO REPLICAS 3 RATE 1kb");
    assert_eq!(wait_until_halfway(&cluster[1])["stores"], serde_json::json!(["default", "db2"]));
    cluster.fail_over(2);
    alter(&cluster[1], "0 SHARDED NO REPLICAS 3 RATE 100mb");
    wait_until_placed(&cluster[0], "2", ["no", "3"]);
    cluster.start(2);
    cluster.wait_until_in_sync();
    let (written, _) = writer.finish();
    assert_eq!(written_keys(&cluster[2]), written);
    assert!(fixed(&cluster[2]) == before);
    let mut later = client(&cluster[2], "5");
    expect(&mut later, &[("MSETNX a 1 b 2 c 3 d 4", "1")]);

    // On the way back, the only source leader restarts.
    let leader = cluster.leader_of("default", 0);
    let other = (leader + 1) % 3;
    let writer = Writer::start(cluster[other].resp, written, 2);
    alter(&cluster[other], "default SHARDED YES REPLICAS 2 RATE 1kb");
    wait_until_halfway(&cluster[other]);
    cluster.fail_over(leader);
    cluster.start(leader);
    alter(&cluster[other], "default SHARDED YES REPLICAS 2 RATE 100mb");
    wait_until_placed(&cluster[other], "5", ["yes", "2"]);
    cluster.wait_until_in_sync();
    let (written, _) = writer.finish();

    // What the nodes have on disk belongs to the new placement.
    cluster.kill_all();
    cluster.start_all();
    cluster.wait_until_in_sync();
    assert_eq!(written_keys(&cluster[0]), written);
    assert!(fixed(&cluster[1]) == before);
    expect(&mut client(&cluster[2], "5"), &[("DBSIZE", "4"), ("GET d", "4")]);
}
