//! Every use of every write command in the table gives a node's replica the same data, in the stream and in a full sync.

use std::collections::BTreeSet;

use hypercache_command::spec::{Flags, Group};
use hypercache_resp::frame::Frame;
use hypercache_test_support::{Client, TestNode, wire};

use crate::support::import::image::content;
use crate::support::import::run_all;
use crate::support::redis_replication::way_back::follow;
use crate::support::redis_replication::{catch_up, info};
use crate::support::refusals::uses;

fn pipeline(client: &mut Client, commands: &[Vec<u8>]) -> Vec<Frame> {
    client.send(commands.concat());
    commands.iter().map(|_| client.reply()).collect()
}

#[track_caller]
fn assert_same(mut servers: [&mut Client; 2], what: &str) {
    for database in ["SELECT 1", "SELECT 0"] {
        let [keys, copied] = servers.each_mut().map(|it| it.query(&format!("{database}; KEYS *")));
        assert_eq!(BTreeSet::from_iter(copied.lines()), keys.lines().collect(), "{what}");
        for key in keys.lines() {
            let reads = [wire(&["PEXPIRETIME", key]), wire(&["DUMP", key])];
            let [own, copy] = servers.each_mut().map(|it| pipeline(it, &reads));
            assert_eq!(copy[0], own[0], "{what}: {key}");
            if own[1] != copy[1] {
                // The order of a set and the times of consumers may differ.
                let reads = [wire(&["XINFO", "STREAM", key]), wire(&["XPENDING", key, "g"])];
                let [own, copy] = servers.each_mut().map(|it| (content(it, key), pipeline(it, &reads)));
                assert_eq!(copy, own, "{what}: {key}");
            }
        }
    }
}

/// Runs each use on its own copies of `KEY`. In a transaction no command blocks.
fn run_uses(primary: &mut Client, uses: &[uses::Use]) {
    let (payload, chunk) = (primary.run("DUMP KEY"), primary.run("BF.SCANDUMP KEY 0"));
    let bytes = |frame: &Frame| if let Frame::Bulk(bytes) = frame { bytes.to_vec() } else { Vec::new() };
    for (number, words) in uses.iter().enumerate() {
        let own = |key: &str| format!("{key}{number}");
        let copies = ["KEY", "OTHER"].into_iter().filter(|key| words.iter().any(|word| word == key));
        let mut commands = vec![wire(&["MULTI"])];
        commands.extend(copies.map(|key| wire(&["COPY", "KEY", &own(key)])));
        commands.push(wire(&Vec::from_iter(words.iter().map(|word| match (word.as_str(), &chunk) {
            ("KEY" | "OTHER" | "NEW", _) => own(word).into_bytes(),
            ("PAYLOAD", _) => bytes(&payload),
            ("CHUNK", Frame::Array(parts)) => bytes(&parts[1]),
            _ => word.clone().into_bytes(),
        }))));
        commands.push(wire(&["EXEC"]));
        pipeline(primary, &commands);
    }
}

#[test]
fn a_node_replicates_every_write() {
    let [node, streamed, synced] = [(); 3].map(|()| TestNode::configured("persistence: {mode: none}"));
    let (mut streamed, mut synced) = (streamed.client(), synced.client());
    let mut primary = follow(&mut streamed, &node);
    let writes = || uses::commands().filter(|it| it.spec.flags.has(Flags::WRITE));
    let mut syncs = 0;
    for command in writes() {
        let first = writes().find(|it| it.spec.group == command.spec.group);
        let is_first_of_group = first.is_some_and(|it| it.name == command.name);
        let mut seeds = uses::seeds(command.spec.group);
        if command.spec.group == Group::Stream {
            seeds[1] = format!("{}; XADD KEY IDMP 1 1 * f v; XNACK KEY g FAIL IDS 1 2-1", seeds[0]);
        }
        for seed in seeds {
            run_all(&mut primary, &["FLUSHALL"]);
            run_all(&mut primary, &Vec::from_iter(seed.split("; ")));
            run_uses(&mut primary, &uses::uses(command));
            catch_up(&mut streamed, &mut primary);
            assert_same([&mut primary, &mut streamed], &format!("{} in the stream", command.name));
            if !is_first_of_group {
                continue;
            }
            // The primary delays a replica that keeps reconnecting from one port.
            syncs += 1;
            run_all(&mut synced, &[&format!("CONFIG SET replica-announce-port {syncs}")]);
            follow(&mut synced, &node);
            assert_same([&mut primary, &mut synced], &format!("{} in a full sync", command.name));
            run_all(&mut synced, &["REPLICAOF NO ONE"]);
        }
    }
    assert!(writes().count() > 100 && info(&mut primary, "sync_full") == (syncs + 1).to_string());
}
