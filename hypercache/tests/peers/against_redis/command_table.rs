//! Compares the node's reply to `COMMAND` with a peer's.

use std::collections::{BTreeMap, BTreeSet};

use hypercache_resp::frame::Frame;
use hypercache_test_support::{Client, RedisKind, TestNode, text};

use crate::support::against_redis::start_peer;

/// The peers' commands that the node lacks, and why.
const MISSING: &[(&str, &str)] = &[
    (
        "arcount ardel ardelrange arget argetrange argrep arinfo arinsert arlastitems arlen armget armset arnext \
         arop arring arscan arseek arset",
        "arrays are not implemented",
    ),
    (
        "vadd vcard vdim vemb vgetattr vinfo vismember vlinks vrandmember vrange vrem vsetattr vsim",
        "vector sets are not implemented",
    ),
    (
        "cluster|addslots cluster|addslotsrange cluster|bumpepoch cluster|delslots cluster|delslotsrange \
         cluster|failover cluster|flushslots cluster|forget cluster|meet cluster|replicate cluster|saveconfig \
         cluster|set-config-epoch cluster|setslot",
        "the Raft group manages membership, slot ownership and failover",
    ),
    (
        "cluster|cancelslotmigrations cluster|flushslot cluster|getslotmigrations cluster|migrateslots \
         cluster|migration cluster|syncslots restore-asking trimslots",
        "partitions move automatically, over the node protocol",
    ),
    ("client|import-source", "expiry and eviction cannot be suspended for an import"),
    ("clusterscan", "SCAN covers the whole cluster on the ordinary port"),
];

/// Commands, the properties that only the node (`+`) or only the peer (`-`) reports, and the reason.
const DIFFERENT: &[(&str, &str, &str)] = &[
    ("psubscribe ssubscribe subscribe", "-denyoom", "subscriptions do not count towards maxmemory"),
    ("migrate", "+noscript", "a script would hold its locks while it waits for another server"),
    (
        "memory|doctor memory|malloc-stats memory|purge memory|stats",
        "+loading +stale",
        "operators can inspect memory during recovery",
    ),
    ("hotkeys|get", "+arity=-2 -arity=2", "the NODE option is an extension"),
    ("commandlog|get", "+arity=-4 -arity=4", "the NODE option is an extension"),
    ("replicaof", "+arity=-3 -arity=3", "the GUARD option is an extension"),
];

/// The properties of each command and subcommand.
type Table = BTreeMap<String, BTreeSet<String>>;

fn items(frame: &Frame) -> &[Frame] {
    let Frame::Array(items) = frame else { panic!("not an array: {frame:?}") };
    items
}

/// A nested reply on one line, without the prose `notes` of a key specification.
fn flattened(frame: &Frame) -> String {
    let Frame::Array(items) = frame else { return text(frame) };
    let skipped = if items.first().is_some_and(|first| text(first) == "notes") { 2 } else { 0 };
    format!("[{}]", items[skipped..].iter().map(flattened).collect::<Vec<_>>().join(","))
}

fn read(entries: &Frame) -> Table {
    let mut table = Table::new();
    for entry in items(entries) {
        let [name, arity, flags, first, last, step, categories, tips, key_specs, subcommands] = items(entry)
        else {
            panic!("not a table entry: {entry:?}")
        };
        let words = [flags, categories].into_iter().flat_map(items).map(text);
        let others = [
            ("arity", arity),
            ("first", first),
            ("last", last),
            ("step", step),
            ("tips", tips),
            ("keys", key_specs),
        ];
        let others = others.map(|(property, value)| format!("{property}={}", flattened(value)));
        table.insert(text(name).to_lowercase(), words.chain(others).collect());
        table.extend(read(subcommands));
    }
    table
}

/// The tables of the peer and of the node.
fn tables(peer: RedisKind, node: &TestNode) -> [Table; 2] {
    let redis = start_peer(peer);
    [redis.address, node.resp].map(|address| read(&Client::connect(address).run("COMMAND")))
}

/// Checks that the `selected` commands differ exactly as `DIFFERENT` says.
pub fn compare_entries(peer: RedisKind, selected: impl Fn(&str) -> bool) {
    let [theirs, ours] = tables(peer, &TestNode::start());
    let (mut compared, mut mismatches) = (0, Vec::new());
    for (name, theirs) in theirs.iter().filter(|(name, _)| selected(name)) {
        let Some(ours) = ours.get(name) else { continue };
        let added = ours.difference(theirs).map(|property| format!("+{property}"));
        let removed = theirs.difference(ours).map(|property| format!("-{property}"));
        let found = added.chain(removed).collect::<Vec<_>>().join(" ");
        let known = DIFFERENT.iter().find(|(names, ..)| names.split(' ').any(|known| known == name));
        let expected = known.map_or("", |(_, properties, _)| properties);
        compared += 1;
        if found != expected {
            mismatches.push(format!("{name}: {found:?}, expected {expected:?}"));
        }
    }
    assert!(
        compared > 0 && mismatches.is_empty(),
        "of {compared} entries, these differ:\n{}",
        mismatches.join("\n")
    );
}

/// Checks that the node lacks exactly the commands in `MISSING`, and that an ACL rule can name each of them.
pub fn check_missing(peer: RedisKind) {
    let node = TestNode::start();
    let [theirs, ours] = tables(peer, &node);
    let listed: BTreeSet<&str> = MISSING.iter().flat_map(|(names, _)| names.split(' ')).collect();
    let wrong: Vec<_> =
        theirs.keys().filter(|name| ours.contains_key(*name) == listed.contains(name.as_str())).collect();
    assert!(wrong.is_empty(), "missing but not listed, or listed but present: {wrong:?}");
    let mut client = node.client();
    for name in listed {
        assert_eq!(client.text(&format!("ACL SETUSER app -{name}")), "OK", "{name}");
    }
}
