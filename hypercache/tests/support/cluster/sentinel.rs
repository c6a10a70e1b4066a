//! The Sentinel protocol. `tests/clients/sentinel` runs real client libraries.

pub mod port;

use std::collections::{BTreeMap, BTreeSet};

use hypercache_resp::frame::Frame;
use hypercache_test_support::{Client, TestNode, text, wait_for};

pub type Entry = BTreeMap<String, String>;

/// The fields of Redis 7.0's entries: those that all have, then those of a master, a replica and a Sentinel.
pub const COMMON: &str = "name ip port runid flags link-pending-commands link-refcount last-ping-sent \
    last-ok-ping-reply last-ping-reply down-after-milliseconds";
pub const MASTER: &str = "info-refresh role-reported role-reported-time config-epoch num-slaves \
    num-other-sentinels quorum failover-timeout parallel-syncs";
pub const REPLICA: &str = "info-refresh role-reported role-reported-time master-link-down-time \
    master-link-status master-host master-port slave-priority slave-repl-offset replica-announced";
pub const SENTINEL: &str = "last-hello-message voted-leader voted-leader-epoch";

pub fn items(frame: Frame) -> Vec<Frame> {
    match frame {
        Frame::Array(items) => items,
        other => panic!("not an array: {other:?}"),
    }
}

/// Reads a RESP2 entry, which must have exactly the common fields and `specific`, in that order.
pub fn entry(frame: Frame, specific: &str) -> Entry {
    let items = items(frame);
    assert!(items.iter().all(|item| matches!(item, Frame::Bulk(_))), "{items:?}");
    let pairs: Vec<_> = items.chunks(2).map(|pair| (text(&pair[0]), text(&pair[1]))).collect();
    let fields: Vec<&str> = pairs.iter().map(|(field, _)| field.as_str()).collect();
    assert_eq!(fields.join(" "), format!("{COMMON} {specific}"));
    pairs.into_iter().collect()
}

pub fn entries(client: &mut Client, line: &str, specific: &str) -> Vec<Entry> {
    items(client.run(line)).into_iter().map(|frame| entry(frame, specific)).collect()
}

/// The master's host and port, separated by a space.
pub fn master_address(client: &mut Client, name: &str) -> Option<String> {
    let reply = client.run(&format!("SENTINEL GET-MASTER-ADDR-BY-NAME {name}"));
    (reply != Frame::Null).then(|| items(reply).iter().map(text).collect::<Vec<_>>().join(" "))
}

pub fn address(node: &TestNode) -> String {
    format!("{} {}", node.resp.ip(), node.resp.port())
}

/// Reads messages up to the first about a master name, and returns that one.
pub fn next_about(subscriber: &mut Client, name: &str) -> String {
    loop {
        let message = text(&items(subscriber.reply())[2]);
        if message.split(' ').any(|word| word == name) {
            return message;
        }
    }
}

/// The index of the node that all `nodes` report as the master.
pub fn agreed_master(nodes: &[&TestNode], name: &str) -> usize {
    wait_for("the nodes agree on a live master", || {
        let reported: BTreeSet<_> =
            nodes.iter().map(|node| master_address(&mut node.client(), name)).collect();
        nodes.iter().position(|node| reported == BTreeSet::from([Some(address(node))]))
    })
}
