//! Every use of every write command in the table gives a node's replica the same data, in the stream and in a full sync.

use hypercache_command::spec::{Flags, Group};
use hypercache_resp::frame::Frame;
use hypercache_test_support::{Client, TestNode, text};

use crate::support::import::image::content;
use crate::support::import::run_all;
use crate::support::redis_replication::way_back::follow;
use crate::support::redis_replication::{catch_up, info};
use crate::support::refusals::uses;

/// All keys, with the idempotency state and the consumers of streams.
fn image(client: &mut Client) -> Vec<String> {
    let mut image = Vec::new();
    for database in [1, 0] {
        run_all(client, &[&format!("SELECT {database}")]);
        let Frame::Array(keys) = client.run("KEYS *") else { panic!("no keys") };
        for key in keys.iter().map(text) {
            let reads = ["PEXPIRETIME K", "XINFO STREAM K", "XPENDING K g"];
            let more = reads.map(|read| client.text(&read.replace(" K", &format!(" {key}"))));
            image.push(format!("{database} {key} {:?} {more:?}", content(client, &key)));
        }
    }
    image.sort();
    image
}

/// Runs a use on its own copies of `KEY`. In a transaction no command blocks.
fn run_use(primary: &mut Client, words: &[String], number: usize) {
    let (payload, chunk) = (primary.run("DUMP KEY"), primary.run("BF.SCANDUMP KEY 0"));
    let bytes = |frame: &Frame| if let Frame::Bulk(bytes) = frame { bytes.to_vec() } else { Vec::new() };
    let words = words.iter().map(|word| match (word.as_str(), &chunk) {
        ("KEY" | "OTHER" | "NEW", _) => format!("{word}{number}").into_bytes(),
        ("PAYLOAD", _) => bytes(&payload),
        ("CHUNK", Frame::Array(parts)) => bytes(&parts[1]),
        _ => word.clone().into_bytes(),
    });
    run_all(primary, &["MULTI", &format!("COPY KEY KEY{number}"), &format!("COPY KEY OTHER{number}")]);
    primary.command(&Vec::from_iter(words));
    primary.run("EXEC");
}

#[test]
fn a_node_replicates_every_write() {
    let [node, streamed, synced] = [(); 3].map(|()| TestNode::start());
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
            for (number, words) in uses::uses(command).iter().enumerate() {
                run_use(&mut primary, words, number);
            }
            let expected = image(&mut primary);
            catch_up(&mut streamed, &mut primary);
            assert_eq!(image(&mut streamed), expected, "{} in the stream", command.name);
            if !is_first_of_group {
                continue;
            }
            // The primary delays a replica that keeps reconnecting from one port.
            syncs += 1;
            run_all(&mut synced, &[&format!("CONFIG SET replica-announce-port {syncs}")]);
            follow(&mut synced, &node);
            assert_eq!(image(&mut synced), expected, "{} in a full sync", command.name);
            run_all(&mut synced, &["REPLICAOF NO ONE"]);
        }
    }
    assert!(writes().count() > 100 && info(&mut primary, "sync_full") == (syncs + 1).to_string());
}
