//! The process stays within `node.memory_limit` with compressed data, and starts again.

mod field_names;
mod large_values;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use hypercache_resp::frame::Frame;
use hypercache_test_support::{Cluster, Outcome, TestNode, text, wait_until, wire};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::page;
use crate::support::compression::{
    configured, for_tests, info, keys, pipelined, standalone, wait_for_compressed_keys,
};
use crate::support::memory::IDLE_BYTES;

const MB: u64 = 1 << 20;
/// The memory beyond that of an idle node.
const ROOM: u64 = 48 * MB;
const PAGE_BYTES: u64 = 48_000;
/// The number of pages that takes twice `ROOM` without compression.
const PAGES: u64 = 2 * ROOM / PAGE_BYTES;

static NOISE: LazyLock<Vec<u8>> = LazyLock::new(|| {
    let mut bytes = vec![0; 4 * MB as usize];
    StdRng::seed_from_u64(1).fill(&mut bytes[..]);
    bytes
});

fn yaml(policy: &str, room: u64) -> String {
    let limit = *IDLE_BYTES + room;
    format!("node: {{memory_limit: {limit}}}\ncache: {{max_memory: 0, eviction_policy: {policy}}}")
}

/// A page that compresses to a small fraction of its size, and does so quickly even in a debug build.
fn large_page(number: u64) -> String {
    let row = page(number).1;
    row.chars().cycle().take(PAGE_BYTES as usize).collect()
}

/// 10,000 bytes that do not compress.
fn noise(number: u64) -> Vec<u8> {
    NOISE[number as usize * 997 % (NOISE.len() - 10_000)..][..10_000].to_vec()
}

#[track_caller]
fn all_succeed(node: &TestNode, commands: impl Iterator<Item = Vec<u8>>) {
    let replies = pipelined(&mut node.client(), commands);
    assert_eq!(replies.iter().find(|reply| matches!(reply, Frame::Error(_))).map(text), None);
}

fn write_pages(node: &TestNode) {
    let hset =
        |number: u64| wire(&["HSET", &format!("page:{number}"), "html", &large_page(number), "views", "0"]);
    all_succeed(node, (0..PAGES).map(hset));
    wait_for_compressed_keys(node, PAGES);
}

/// Adds 1 to the views of every page in a transaction, and again in a script.
fn view_all_pages_twice(node: &TestNode) {
    let changes = (0..PAGES).map(|number| wire(&["HINCRBY", &format!("page:{number}"), "views", "1"]));
    let commands = std::iter::once(wire(&["MULTI"])).chain(changes).chain([wire(&["EXEC"])]);
    let replies = pipelined(&mut node.client(), commands);
    assert_eq!(replies.last(), Some(&Frame::Array(vec![Frame::Integer(1); PAGES as usize])));
    let script = "for _, key in ipairs(redis.call('KEYS', '*')) do redis.call('HINCRBY', key, 'views', 1) end return 1";
    assert_eq!(text(&node.client().command(&["EVAL", script, "0"])), "1");
}

#[track_caller]
fn assert_holds_pages(node: &TestNode, room: u64) {
    let mut client = node.client();
    let replies =
        pipelined(&mut client, (0..PAGES).map(|it| wire(&["HGET", &format!("page:{it}"), "views"])));
    assert_eq!(replies.iter().filter(|reply| text(reply) == "2").count() as u64, PAGES);
    assert_eq!(client.text("HGET page:7 html"), large_page(7));
    assert_eq!(info(node, "evicted_keys"), 0);
    assert_peak_within(node, room);
}

#[track_caller]
fn assert_peak_within(node: &TestNode, room: u64) {
    let (peak, limit) = (node.resident_bytes_max(), *IDLE_BYTES + room);
    assert!(peak < limit, "a peak of {peak} bytes under a limit of {limit}");
}

#[test]
fn a_transaction_and_a_script_over_cold_values_fit_and_are_replayed() {
    let mut cluster = standalone(&yaml("none", ROOM))
        .env("HYPERCACHE_VALUE_COMPRESSION", "yes")
        .persistence("aof_only")
        .start();
    write_pages(&cluster[0]);
    view_all_pages_twice(&cluster[0]);
    assert_holds_pages(&cluster[0], ROOM);
    cluster.kill(0);
    cluster.start(0);
    cluster[0].wait_until_ready();
    assert_holds_pages(&cluster[0], ROOM);
}

#[test]
fn a_transaction_and_a_script_over_cold_values_fit_on_the_replicas() {
    // An idle member takes about `ROOM` more than a standalone node.
    let room = 2 * ROOM;
    let yaml = for_tests(&format!("cluster: {{election_timeout: 10s}}\n{}", yaml("none", room)));
    let builder = Cluster::builder().factor(3).sharded(false).env("HYPERCACHE_VALUE_COMPRESSION", "yes");
    let cluster = builder.yaml(&yaml).start();
    cluster.wait_until_settled();
    let leader = &cluster[cluster.leader_of("default", 0)];
    write_pages(leader);
    view_all_pages_twice(leader);
    cluster.wait_until_in_sync();
    cluster.running().for_each(|node| assert_holds_pages(node, room));
}

/// Lets `fill` write to a node with ample memory, then kills the node and lowers its limit to `ROOM`.
fn lowered_after(policy: &str, fill: impl FnOnce(&TestNode)) -> Cluster {
    let rules = "persistence: {rewrite_percentage: 0, snapshot_interval: 30d}";
    let mut cluster =
        standalone(&format!("{}\n{rules}", yaml(policy, 8 * ROOM))).persistence("aof+snapshot").start();
    fill(&cluster[0]);
    cluster.kill(0);
    cluster.configure(|options| options.yaml(&for_tests(&yaml(policy, ROOM))));
    cluster
}

/// Twice `ROOM` of data that does not compress. The snapshot has the hashes, and the WAL changes and renames them.
fn large_directory(policy: &str) -> (Cluster, u64) {
    let count = 2 * ROOM / 10_000;
    let key = |number: u64| format!("key:{number}");
    let hset = |it| wire(&[&b"HSET"[..], key(it).as_bytes(), b"blob", &noise(it), b"count", b"5"]);
    let cluster = lowered_after(policy, |node| {
        all_succeed(node, (0..count).map(hset));
        assert_eq!(node.query("SAVE"), "OK");
        all_succeed(node, (0..count).map(|it| wire(&["HINCRBY", &key(it), "count", "1"])));
        all_succeed(node, (0..count).map(|it| wire(&["RENAME", &key(it), &format!("new:{it}")])));
    });
    (cluster, count)
}

/// Returns how many of the hashes exist. Each must be whole, and there must be no other key.
#[track_caller]
fn whole_hashes(node: &TestNode, count: u64) -> u64 {
    node.wait_until_ready();
    let reads = (0..count).map(|it| wire(&["HMGET", &format!("new:{it}"), "blob", "count"]));
    let mut found = 0;
    for (number, reply) in (0..).zip(pipelined(&mut node.client(), reads)) {
        if reply != Frame::Array(vec![Frame::Null; 2]) {
            let whole = [noise(number), b"6".to_vec()].map(|field| Frame::Bulk(field.into()));
            assert!(reply == Frame::Array(whole.into()), "new:{number} is wrong");
            found += 1;
        }
    }
    assert!(keys(node) <= found, "{} keys, {found} of them expected", keys(node));
    found
}

#[test]
fn a_cache_starts_under_a_lower_limit_with_whole_values() {
    let (mut cluster, count) = large_directory("lru");
    cluster.start(0);
    let found = whole_hashes(&cluster[0], count);
    assert!((1..count).contains(&found), "{found} of {count}");
    assert_peak_within(&cluster[0], ROOM);

    // The evicted keys do not return. An acknowledged write takes the latest evictions to the WAL.
    assert_eq!([cluster[0].query("SET last 1"), cluster[0].query("DEL last")], ["OK", "1"]);
    cluster.kill(0);
    cluster.configure(|options| options.yaml(&for_tests(&yaml("lru", 8 * ROOM))));
    cluster.start(0);
    assert!((1..=found).contains(&whole_hashes(&cluster[0], count)));

    // The files that were set aside still have the evicted keys.
    cluster.kill(0);
    let kept = cluster.directory(0).join("kept");
    let mut set_aside = std::fs::read_dir(cluster.data_dir(0).join("set-aside")).unwrap();
    std::fs::rename(set_aside.next().unwrap().unwrap().path(), &kept).unwrap();
    cluster.wipe(0);
    std::fs::rename(kept, cluster.data_dir(0)).unwrap();
    cluster.start(0);
    assert_eq!(whole_hashes(&cluster[0], count), count);
}

fn files_below(directory: &Path, files: &mut BTreeMap<PathBuf, Vec<u8>>) {
    for path in std::fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            files_below(&path, files);
        } else if !path.to_string_lossy().to_lowercase().ends_with("lock") {
            files.insert(path.clone(), std::fs::read(path).unwrap());
        }
    }
}

/// Expects a start to fail without changing a file. Returns the limit that the node asks for.
fn refused_start(cluster: &mut Cluster) -> u64 {
    size_in_refusal(cluster, "needs about ")
}

/// As `refused_start`, for the size that follows these words.
fn size_in_refusal(cluster: &mut Cluster, words: &str) -> u64 {
    let (mut before, mut after) = Default::default();
    files_below(&cluster.data_dir(0), &mut before);
    let error = Outcome::of(&mut cluster.command(0)).failure();
    files_below(&cluster.data_dir(0), &mut after);
    assert!(before == after, "the files have changed");
    let needed = error.split_once(words).and_then(|(_, rest)| rest.split_once("MB"));
    needed.unwrap_or_else(|| panic!("{error}")).0.parse::<u64>().unwrap() * MB
}

/// Under `volatile-lru`, no key here is evictable.
#[test]
fn a_store_that_cannot_evict_exits_with_the_size_that_it_needs() {
    for policy in ["none", "volatile-lru"] {
        let (mut cluster, count) = large_directory(policy);
        // The replies to a pipeline need memory too.
        let needed = size_in_refusal(&mut cluster, "or to ");
        assert!(needed < *IDLE_BYTES + 4 * ROOM, "{needed}");
        cluster.configure(|options| options.yaml(&for_tests(&yaml(policy, needed - *IDLE_BYTES))));
        cluster.start(0);
        assert_eq!(whole_hashes(&cluster[0], count), count);
    }
}

/// The node evicts from the snapshot's keys before it reads that some of them have lost their TTL.
#[test]
fn a_lower_limit_evicts_no_key_whose_ttl_was_removed() {
    let (policy, count) = ("volatile-random", 2 * ROOM / 10_000);
    let set = |it: u64| wire(&[&b"SET"[..], it.to_string().as_bytes(), &noise(it), b"EX", b"86400"]);
    let persistent: Vec<_> = (0..count).step_by(20).map(|it| it.to_string()).collect();
    let mut cluster = lowered_after(policy, |node| {
        all_succeed(node, (0..count).map(set));
        assert_eq!(node.query("SAVE"), "OK");
        all_succeed(node, persistent.iter().map(|key| wire(&["PERSIST", key])));
    });

    let needed = refused_start(&mut cluster);
    cluster.configure(|options| options.yaml(&for_tests(&yaml(policy, needed - *IDLE_BYTES))));
    cluster.start(0);
    cluster[0].wait_until_ready();
    assert_eq!(cluster[0].query(&format!("EXISTS {}", persistent.join(" "))), persistent.len().to_string());
}

#[test]
fn keys_that_have_expired_need_no_memory_in_a_replay() {
    let rules = "persistence: {rewrite_percentage: 0}";
    let mut cluster = standalone(&format!("{}\n{rules}", yaml("none", ROOM))).persistence("aof_only").start();
    let node = &cluster[0];
    assert_eq!(node.query("SET kept 1 EX 3600"), "OK");
    for round in 0..12 {
        let key = |it: u64| format!("{round}:{it}");
        let set = |it: u64| wire(&[&b"SET"[..], key(it).as_bytes(), &noise(it), b"PX", b"100"]);
        all_succeed(node, (0..ROOM / 6 / 10_000).map(set));
        wait_until("the keys have expired", || keys(node) == 1);
    }
    cluster.kill(0);
    cluster.start(0);
    cluster[0].wait_until_ready();
    assert_eq!(cluster[0].query("GET kept"), "1");
    assert_peak_within(&cluster[0], ROOM);
}

#[test]
fn a_document_grows_only_while_it_can_be_loaded() {
    let mut cluster = standalone(&yaml("none", ROOM)).persistence("snapshot_only").start();
    let (mut client, item) = (cluster[0].client(), format!("\"{}\"", "x".repeat(50_000)));
    assert_eq!(client.text("JSON.SET doc . []"), "OK");
    let mut append = || matches!(client.command(&["JSON.ARRAPPEND", "doc", ".", &item]), Frame::Integer(_));
    let items = std::iter::repeat_with(&mut append).take_while(|is_added| *is_added).count() as u64;
    assert!((ROOM / 4..ROOM * 2 / 3).contains(&(items * 50_000)), "{items} items");
    assert_eq!(client.text("JSON.ARRPOP doc"), item);
    assert_eq!(client.text("SAVE"), "OK");
    cluster.kill(0);
    cluster.start(0);
    cluster[0].wait_until_ready();
    assert_eq!(cluster[0].query("JSON.ARRLEN doc"), (items - 1).to_string());
}

#[test]
fn writes_resume_when_the_keys_that_filled_the_process_are_gone() {
    let node = configured(&yaml("none", ROOM));
    let (mut client, limit) = (node.client(), *IDLE_BYTES + ROOM);
    let mut set =
        |number: u64| text(&client.command(&[&b"SET"[..], number.to_string().as_bytes(), &noise(number)]));
    let mut count = 0;
    wait_until("the level is critical", || {
        // A refusal can end when a dictionary's training releases its memory.
        count = (count..).find(|number| set(*number) != "OK").unwrap();
        node.query("INFO memory").contains("memory_pressure:critical")
    });
    // The process returns to 92 % of its limit, where the level is still high. Code that runs for the first time takes
    // memory too.
    let (excess, code, mut kept) =
        (node.resident_bytes_max().saturating_sub(limit * 92 / 100), node.code_bytes(), count);
    wait_until("writes are accepted", || {
        let wanted = count.saturating_sub((excess + node.code_bytes().saturating_sub(code)) / 10_000);
        all_succeed(&node, (wanted..kept).map(|it| wire(&["DEL", &it.to_string()])));
        kept = kept.min(wanted);
        node.query("INCR counter") == "1"
    });
}

#[test]
fn a_cache_refuses_no_write_at_the_limit_of_its_process() {
    let node = configured(&yaml("lru", ROOM));
    let set = |key: &str, number: u64, bytes: usize| {
        wire(&[&b"SET"[..], key.as_bytes(), &NOISE[number as usize * 31..][..bytes]])
    };
    // Each size leaves pages behind that the next cannot use. The last needs room for several copies.
    for (round, bytes) in (0..).zip([900, 2500, 6000, 2 * MB as usize]) {
        all_succeed(&node, (0..ROOM / bytes as u64).map(|it| set(&format!("{round}:{it}"), it, bytes)));
    }
    let writes = (0..1000).map(|it| set(&format!("queued:{it}"), it, 3000));
    all_succeed(&node, std::iter::once(wire(&["MULTI"])).chain(writes).chain([wire(&["EXEC"])]));
    assert_eq!(node.query("EXISTS queued:999"), "1");
    assert!(info(&node, "evicted_keys") > 0);
    assert_peak_within(&node, ROOM);
}

#[test]
fn a_cache_evicts_for_a_short_command_that_needs_much_memory() {
    let (node, limit) = (configured(&yaml("lru", ROOM)), *IDLE_BYTES + ROOM);
    // This is more than a full cache has free, and less than a quarter of the limit, up to which the cache evicts for a
    // command.
    let bytes = limit / 5;
    let commands = [
        format!("SETRANGE large {bytes} x"),
        format!("SETBIT large {} 1", 8 * bytes),
        format!("EVAL return(redis.call('SETRANGE',KEYS[1],{bytes},'x')) 1 large"),
        format!("EVAL return(redis.call('SET',KEYS[1],#ARGV[1])) 1 large {}", "x".repeat(bytes as usize / 4)),
    ];
    for command in commands {
        let set = |it: u64| wire(&[&b"SET"[..], it.to_string().as_bytes(), &noise(it)]);
        all_succeed(&node, (0..ROOM / 10_000).map(set));
        let words: Vec<_> = command.split(' ').collect();
        // The last request is as large as the limit on client buffers at the critical level.
        let requests = [wire(&["CLIENT", "NO-EVICT", "on"]), wire(&words), wire(&["DEL", "large"])];
        all_succeed(&node, requests.into_iter());
    }
    assert_peak_within(&node, ROOM);
}
