//! Follows a primary that a real Sentinel fails over.

use std::net::SocketAddr;

use hypercache_test_support::{Client, Redis, RedisKind, Sentinel, TestNode, wait_until};

use super::settled_image;
use crate::redis_replication::follow::{assert_same, loaded};
use crate::support::import::run_all;
use crate::support::redis_replication::{catch_up, info, start_cluster};

/// A replica that a Sentinel likes less than one with Redis's default priority.
pub fn redis_replica(kind: RedisKind, primary: &Redis, flags: &[&str]) -> Redis {
    let port = primary.address.port().to_string();
    let own = ["--replicaof", "127.0.0.1", &port, "--replica-priority", "200", "--repl-backlog-size", "16mb"];
    let replica = Redis::start(kind, &[&own, flags].concat());
    wait_until("the replica is in sync", || replica.log().contains("Finished with success"));
    replica
}

pub fn follow_guarded(client: &mut Client, primary: SocketAddr) {
    assert_eq!(client.text(&format!("REPLICAOF {} {} GUARD", primary.ip(), primary.port())), "OK");
}

/// Waits until a Sentinel has read the node's `INFO`, and no longer assumes that it is announced.
pub fn wait_until_known(sentinel: &Sentinel, node: SocketAddr) {
    sentinel.wait_for_event("+slave", node);
    wait_until("the node is not announced", || {
        !sentinel.client().text("SENTINEL REPLICAS source").contains(&node.to_string())
    });
}

/// Kills the primary, and waits until the failover has ended.
pub fn fail_over(sentinel: &Sentinel, primary: &Redis, promoted: SocketAddr) {
    sentinel.wait_for_event("+slave", promoted);
    primary.kill();
    sentinel.expect_failure();
    sentinel.wait_for_switch(promoted);
}

/// The node follows the promoted replica without a full sync. After the cut-over the Sentinel leaves it alone.
pub fn standalone(kind: RedisKind) {
    let (source, mut primary, mut load) = loaded(kind, "yes");
    run_all(&mut primary, &["CONFIG SET repl-ping-replica-period 3600"]);
    let (replica, node) = (redis_replica(kind, &source, &[]), TestNode::start());
    let (mut promoted, mut client) = (replica.client(), node.client());
    follow_guarded(&mut client, source.address);
    let sentinel = Sentinel::start(kind, source.address, &[]);
    wait_until_known(&sentinel, node.resp);
    load.run_bursts(&mut primary, 30);
    // An expiry or a message of the Sentinel could otherwise reach only the node, which would then need a full sync.
    run_all(&mut primary, &["CLIENT PAUSE 600000 WRITE"]);
    catch_up(&mut client, &mut primary);
    catch_up(&mut promoted, &mut primary);
    fail_over(&sentinel, &source, replica.address);

    // The Sentinel has disconnected all clients.
    let (mut promoted, mut client) = (replica.client(), node.client());
    load.run_bursts(&mut promoted, 30);
    let expected = settled_image(&mut client, &mut promoted);
    assert_same(kind, "after the failover", &mut client, &expected);
    assert_eq!([info(&mut promoted, "sync_full"), info(&mut promoted, "sync_partial_ok")], ["0", "1"]);

    let second = redis_replica(kind, &replica, &[]);
    run_all(&mut client, &["REPLICAOF NO ONE", "SET own 1"]);
    sentinel.set("down-after-milliseconds 2000");
    sentinel.wait_for_event("+sdown", node.resp);
    fail_over(&sentinel, &replica, second.address);
    assert_eq!([client.text("GET own"), info(&mut client, "role")], ["1", "master"]);
}

/// The owner of the link changes, so the Sentinel knows two nodes. Neither holds up the failover.
pub fn clustered(kind: RedisKind, is_sharded: bool) {
    let (source, mut primary, mut load) = loaded(kind, "yes");
    let (replica, mut cluster) = (redis_replica(kind, &source, &[]), start_cluster(is_sharded));
    let sentinel = Sentinel::start(kind, source.address, &[]);
    let mut client = cluster[0].client();
    follow_guarded(&mut client, source.address);
    catch_up(&mut client, &mut primary);
    let owner = |client: &mut Client| {
        info(client, "master_link_owner").strip_prefix("node-").map(|it| it.parse::<usize>().unwrap() - 1)
    };
    let first = owner(&mut client).unwrap();
    wait_until_known(&sentinel, cluster[first].resp);
    cluster.stop(first);
    let mut client = cluster.any().client();
    wait_until("another node owns the link", || owner(&mut client).is_some_and(|owner| owner != first));
    cluster.start(first);
    cluster.wait_until_in_sync();
    catch_up(&mut client, &mut primary);
    let second = owner(&mut client).unwrap();
    wait_until_known(&sentinel, cluster[second].resp);
    load.run_bursts(&mut primary, 30);
    catch_up(&mut replica.client(), &mut primary);
    fail_over(&sentinel, &source, replica.address);

    let (mut promoted, mut client) = (replica.client(), cluster[3 - first - second].client());
    load.run_bursts(&mut promoted, 30);
    let expected = settled_image(&mut client, &mut promoted);
    assert_same(kind, "after the failover", &mut client, &expected);
    run_all(&mut client, &["REPLICAOF NO ONE", "SET own 1"]);
    sentinel.set("down-after-milliseconds 2000");
    sentinel.wait_for_event("+sdown", cluster[second].resp);
    assert_eq!([client.text("GET own"), info(&mut client, "role")], ["1", "master"]);
}
