//! Value compression together with limits, restarts, replication and backups.

pub mod damage;
pub mod fitting;
pub mod lifetime;

use std::ops::Range;
use std::path::Path;

use hypercache_resp::frame::Frame;
use hypercache_test_support::{
    Client, ClusterBuilder, Outcome, TestNode, hypercache, text, wait_until, wire,
};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

pub const LIMIT: u64 = 1 << 20;
/// The last write that a store admits may exceed its limit.
pub const WRITE_BYTES_MAX: u64 = 4096;
/// What loaded or replicated keys may take beside the dictionaries, which can be worse than those of their source.
pub const TOLERATED: u64 = LIMIT + LIMIT / 64;
/// The number of keys that takes twice `LIMIT` without compression.
pub const TWICE_THE_LIMIT: u64 = 1400;
pub const PIPELINE: usize = 50;

/// The key and the value of a number. Each value has about 1,500 bytes, and compresses to about a quarter.
pub type Kind = fn(u64) -> (String, String);

pub fn order(number: u64) -> (String, String) {
    let mut random = StdRng::seed_from_u64(number);
    let items = (0..12).map(|_| {
        let (id, cents): (u64, u16) = random.random();
        format!(
            r#"{{"article":"{id:016x}","price":{{"cents":{cents},"currency":"EUR"}},"state":"shipped","warehouse":"north","gift":false}}"#
        )
    });
    (format!("order:{number}"), format!("[{}]", items.collect::<Vec<_>>().join(",")))
}

pub fn limited(policy: &str, bytes: u64) -> String {
    format!("cluster: {{election_timeout: 5s}}\ncache: {{max_memory: {bytes}, eviction_policy: {policy}}}")
}

/// Allows `DEBUG`, and keeps a node on a busy machine from shedding load.
pub fn for_tests(yaml: &str) -> String {
    format!("security: {{enable_debug_command: local}}\nnetwork: {{max_queue_delay: 0}}\n{yaml}")
}

pub fn configured(yaml: &str) -> TestNode {
    TestNode::configured(&for_tests(yaml))
}

pub fn standalone(yaml: &str) -> ClusterBuilder {
    hypercache_test_support::Cluster::builder().standalone().yaml(&for_tests(yaml))
}

/// Sends commands in pipelines, and returns their replies.
pub fn pipelined(client: &mut Client, commands: impl Iterator<Item = Vec<u8>>) -> Vec<Frame> {
    let mut replies = Vec::new();
    for commands in commands.collect::<Vec<_>>().chunks(PIPELINE) {
        client.send(commands.concat());
        replies.extend(commands.iter().map(|_| client.reply()));
    }
    replies
}

/// Returns how many writes got `-OOM`.
pub fn try_write(client: &mut Client, kind: Kind, numbers: Range<u64>) -> usize {
    let sets = numbers.clone().map(kind).map(|(key, value)| wire(&["SET", &key, &value]));
    let replies =
        pipelined(client, sets).into_iter().zip(numbers).map(|(reply, number)| match text(&reply) {
            // A busy machine can stall a node of a cluster.
            reply if reply.starts_with("CLUSTERDOWN") || reply.starts_with("NOREPLICAS") => {
                let (key, value) = kind(number);
                text(&client.command_when_served(&["SET", &key, &value]))
            }
            reply => reply,
        });
    let refusals = replies.filter(|reply| reply != "OK");
    refusals.map(|reply| assert!(reply.starts_with("OOM"), "{reply}")).count()
}

#[track_caller]
pub fn write(node: &TestNode, kind: Kind, numbers: Range<u64>) {
    assert_eq!(try_write(&mut node.client(), kind, numbers), 0, "writes were refused");
}

/// Writes until a write is refused or a key is evicted. Returns the numbers that it has tried.
pub fn fill(node: &TestNode, kind: Kind) -> Range<u64> {
    let (mut client, evicted) = (node.client(), info(node, "evicted_keys"));
    let is_full =
        |end: &u64| try_write(&mut client, kind, end - 100..*end) > 0 || info(node, "evicted_keys") > evicted;
    0..(100..100_000).step_by(100).find(is_full).expect("the store has a limit")
}

/// Returns how many of the keys exist. Each must have its value.
#[track_caller]
pub fn read(client: &mut Client, kind: Kind, numbers: Range<u64>) -> u64 {
    let replies = pipelined(client, numbers.clone().map(|number| wire(&["GET", &kind(number).0])));
    let found = numbers.map(kind).zip(replies).filter(|(_, reply)| *reply != Frame::Null);
    found.map(|((key, value), reply)| assert_eq!(text(&reply), value, "{key}")).count() as u64
}

#[track_caller]
pub fn info(node: &TestNode, field: &str) -> u64 {
    field_of(&node.query("INFO memory stats"), field)
}

#[track_caller]
pub fn field_of(page: &str, field: &str) -> u64 {
    let value = page.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':'));
    value.unwrap_or_else(|| panic!("INFO has no {field}")).parse().unwrap()
}

pub fn used(node: &TestNode) -> u64 {
    info(node, "used_memory_dataset")
}

pub fn compressed_keys(node: &TestNode) -> u64 {
    info(node, "value_compression_keys")
}

#[track_caller]
pub fn wait_for_compressed_keys(node: &TestNode, keys: u64) {
    wait_until(&format!("{keys} keys are compressed"), || compressed_keys(node) == keys);
}

pub fn keys(node: &TestNode) -> u64 {
    node.query("DBSIZE").parse().unwrap()
}

#[track_caller]
pub fn used_without_dictionaries(page: &str) -> u64 {
    field_of(page, "used_memory_dataset") - field_of(page, "value_compression_dictionary_bytes")
}

/// A background training may just have added a dictionary, for which the node has yet to compress values.
#[track_caller]
pub fn assert_within(node: &TestNode, most: u64) {
    let page = node.query("INFO memory");
    assert!(used_without_dictionaries(&page) <= most, "more than {most}: {page}");
}

#[track_caller]
pub fn assert_fits(node: &TestNode) {
    let most = LIMIT + WRITE_BYTES_MAX;
    assert_within(node, most);
    wait_until("the data fits", || used(node) <= most);
    assert_eq!(info(node, "evicted_keys"), 0, "{}", node.query("INFO memory"));
}

pub fn cli(node: &TestNode, directory: &Path, line: &str) -> Outcome {
    Outcome::of(hypercache(directory).args(line.split(' ')).args(["--url", &format!("http://{}", node.http)]))
}
