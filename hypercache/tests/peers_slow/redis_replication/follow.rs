//! Follows a primary under a seeded random load, and compares every key, value and TTL.

use hypercache_test_support::{
    Client, Port, Redis, RedisKind, TestNode, temp_dir, text, wait_for, wait_until,
};

use super::{LIBRARY, settled_image};
use crate::support::import::image::{Image, image};
use crate::support::import::load::Load;
use crate::support::import::run_all;
use crate::support::redis_replication::{catch_up, info, replica_of, seed, start_cluster};

const READ_ONLY: &str = "READONLY You can't write against a read only replica.";

/// A primary with data, and the load that wrote it.
pub fn loaded(kind: RedisKind, diskless: &str) -> (Redis, Client, Load) {
    let flags =
        ["--repl-diskless-sync", diskless, "--stream-node-max-entries", "3", "--repl-backlog-size", "16mb"];
    let (source, mut load) = (Redis::start(kind, &flags), Load::new(kind, seed()));
    let mut primary = source.client();
    load.run_bursts(&mut primary, 60);
    primary.command(&["FUNCTION", "LOAD", LIBRARY]);
    (source, primary, load)
}

/// Compares all that a primary propagates. None propagates a consumer that an empty `XCLAIM` has created, and Redis 7.0 does not
/// propagate a group's count of read entries. Consumers with pending entries are still compared.
#[track_caller]
pub fn assert_same(kind: RedisKind, what: &str, client: &mut Client, expected: &Image) {
    let propagated = |content: &String| {
        let is_local = |part: &&str| {
            part.starts_with("consumer ") || kind.mark == '7' && part.starts_with("entries-read")
        };
        content
            .trim_end_matches("\"]")
            .split("\", \"")
            .filter(|part| !is_local(part))
            .collect::<Vec<_>>()
            .join(", ")
    };
    let found = image(client);
    for key in expected.keys().chain(found.keys()) {
        assert_eq!(found.get(key).map(propagated), expected.get(key).map(propagated), "{what}: {key:?}");
    }
}

fn assert_read_only(client: &mut Client) {
    let unused = Port::reserve();
    let migrate = format!("MIGRATE 127.0.0.1 {} k 0 1", unused.number());
    for line in ["SET k v", "FLUSHALL", "BLPOP k 0", "FUNCTION FLUSH", "SWAPDB 0 2", &migrate] {
        assert_eq!(client.text(line), READ_ONLY, "{line}");
    }
    assert!(client.text("EVAL return(redis.call('set',KEYS[1],1)) 1 k").starts_with("READONLY"));
    assert!(client.text("ROLE").contains("slave") && client.text("HELLO 2").contains("replica"));
}

/// Full sync, stream, a dropped link, the cut-over, and a restart from the WAL.
pub fn standalone(kind: RedisKind, diskless: &str) {
    let (source, mut primary, mut load) = loaded(kind, diskless);
    let directory = temp_dir();
    let start = || {
        TestNode::start_in(&directory, |command| {
            command.args(["--persistence", "aof_only"]);
        })
    };
    let mut node = start();
    let mut client = node.client();
    // A node with data saves the RDB file before it loads it.
    run_all(&mut client, &[if diskless == "yes" { "PING" } else { "SET stale 1" }]);
    replica_of(&mut client, source.address);
    load.run(&mut primary);
    catch_up(&mut client, &mut primary);
    assert_eq!(primary.text("CLIENT KILL TYPE replica"), "1");
    load.run(&mut primary);
    primary.command(&["FUNCTION", "LOAD", &LIBRARY.replace("lib", "second").replace("one", "two")]);
    let expected = settled_image(&mut client, &mut primary);
    assert_same(kind, "while following", &mut client, &expected);
    assert_ne!(info(&mut client, "total_net_repl_input_bytes"), "0");
    assert_eq!([info(&mut primary, "sync_full"), info(&mut primary, "sync_partial_ok")], ["1", "1"]);
    assert_eq!(primary.text("WAIT 1 30000"), "1");
    assert_read_only(&mut client);
    wait_until("the lag is measured", || node.metrics().contains("hypercache_primary_lag_bytes 0\n"));
    assert!(node.metrics().contains("hypercache_primary_link_state{state=\"connected\"} 1\n"));

    assert_eq!(client.text("REPLICAOF NO ONE"), "OK");
    run_all(&mut client, &["SET k v", "DEL k"]);
    assert_same(kind, "after the cut-over", &mut client, &expected);
    wait_until("the cut-over is logged", || {
        node.lines("node").iter().any(|line| line["event.action"] == "primary-released")
    });
    node.kill();
    let node = start();
    assert_eq!(info(&mut node.client(), "role"), "master");
    assert_same(kind, "after a restart", &mut node.client(), &expected);
}

/// The same in a cluster, where the owner of the link is killed. Its replicas then serve its keys.
pub fn clustered(kind: RedisKind, is_sharded: bool) {
    let (source, mut primary, mut load) = loaded(kind, "yes");
    let mut cluster = start_cluster(is_sharded);
    let mut client = cluster[0].client();
    replica_of(&mut client, source.address);
    catch_up(&mut client, &mut primary);
    load.run_bursts(&mut primary, 60);
    let expected = settled_image(&mut client, &mut primary);
    assert_same(kind, "before the failure", &mut client, &expected);
    cluster.running().for_each(|node| assert_read_only(&mut node.client()));

    let name = info(&mut client, "master_link_owner");
    let owner = name.strip_prefix("node-").unwrap().parse::<usize>().unwrap() - 1;
    cluster[owner].kill();
    load.run_bursts(&mut primary, 30);
    // If the owner also led Raft, the election can take so long that the other nodes close their connections.
    let survivor = &cluster[(owner + 1) % 3];
    let ask = |command: &str| {
        let mut client = survivor.client();
        client
            .try_send(format!("{command}\r\n").as_bytes())
            .then(|| client.try_reply())?
            .map(|reply| text(&reply))
    };
    let old_owner = format!("master_link_owner:{name}");
    wait_for("another node owns the link", || {
        ask("INFO replication").filter(|info| !info.contains(&old_owner))
    });
    wait_for("the keys have a leader", || ask("DBSIZE")?.parse::<u64>().ok());
    let mut client = survivor.client();
    catch_up(&mut client, &mut primary);
    cluster.start(owner);
    load.run_bursts(&mut primary, 30);
    let mut returned = cluster[owner].client();
    wait_for("the node is back", || cluster[owner].healthy_status());
    let expected = settled_image(&mut returned, &mut primary);
    assert_eq!(returned.text("REPLICAOF NO ONE"), "OK");
    for node in cluster.running() {
        run_all(&mut node.client(), &["SET k v", "DEL k"]);
    }
    assert_same(kind, "after the cut-over", &mut client, &expected);
}
