//! Redis receives the plain values.

use hypercache_test_support::{REDIS_7, Redis, temp_dir, wait_until};

use crate::support::compression::{
    LIMIT, TWICE_THE_LIMIT, configured, limited, order, read, standalone, wait_for_compressed_keys, write,
};

#[test]
fn a_replica_gets_the_same_bytes() {
    let (node, redis) = (configured(&limited("none", LIMIT)), Redis::start(REDIS_7, &[]));
    write(&node, order, 0..TWICE_THE_LIMIT);
    wait_for_compressed_keys(&node, TWICE_THE_LIMIT);
    let mut replica = redis.client();
    assert_eq!(replica.text(&format!("REPLICAOF 127.0.0.1 {}", node.resp.port())), "OK");
    wait_until("the link is up", || replica.text("INFO replication").contains("master_link_status:up"));
    assert_eq!(read(&mut replica, order, 0..TWICE_THE_LIMIT), TWICE_THE_LIMIT);

    // Redis 7.0 lacks these commands, so it receives their results.
    let value = order(0).1;
    node.query(&format!("DEBUG COMPRESSION FORCE; SET order:0 old; SET order:0 {value} IFEQ old"));
    assert_eq!(node.query(&format!("HSETEX hash FIELDS 1 items {value}")), "1");
    wait_until("the writes have arrived", || replica.text("HGET hash items") == value);
    assert_eq!(replica.text("GET order:0"), value);
}

#[test]
fn an_export_has_the_same_bytes() {
    let mut cluster = standalone(&limited("none", LIMIT)).persistence("aof_only").start();
    write(&cluster[0], order, 0..TWICE_THE_LIMIT);
    cluster.stop(0);
    let directory = temp_dir();
    let file = directory.path().join("dump.rdb");
    let flags = ["--data-dir=data", "--persistence=aof_only", "--config=node.yaml", "--server=redis-7.0"];
    cluster.cli(0, &[&["export", file.to_str().unwrap()][..], &flags].concat()).success();
    let redis = Redis::start_in(REDIS_7, &directory, &[]);
    assert_eq!(read(&mut redis.client(), order, 0..TWICE_THE_LIMIT), TWICE_THE_LIMIT);
}
