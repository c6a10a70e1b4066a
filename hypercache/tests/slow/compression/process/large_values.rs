//! A start stays within the limit if single values take a large share of it.

use hypercache_test_support::{Cluster, TestNode, text, wait_until};

use super::{MB, NOISE, ROOM, assert_peak_within, refused_start, yaml};
use crate::support::compression::{for_tests, keys, standalone};
use crate::support::memory::IDLE_BYTES;

const RULES: &str = "persistence: {rewrite_percentage: 0, snapshot_interval: 30d}";
const MODES: [&str; 2] = ["aof_only", "snapshot_only"];

fn start(mode: &str, policy: &str, room: u64) -> Cluster {
    standalone(&format!("{}\n{RULES}", yaml(policy, room))).persistence(mode).start()
}

fn configure(cluster: &mut Cluster, policy: &str, room: u64) {
    cluster.configure(|options| options.yaml(&for_tests(&format!("{}\n{RULES}", yaml(policy, room)))));
}

fn value(bytes: u64) -> Vec<u8> {
    NOISE[..MB as usize].repeat((bytes / MB) as usize)
}

fn set(node: &TestNode, key: u64, value: &[u8]) {
    let mut client = node.client();
    assert_eq!(client.text("CLIENT NO-EVICT on"), "OK");
    // The WAL's buffers may still hold earlier values.
    wait_until("the write is accepted", || {
        text(&client.command(&[&b"SET"[..], key.to_string().as_bytes(), value])) == "OK"
    });
}

/// Starts the node, and returns how many of the first `count` keys it has. Each must have this length.
#[track_caller]
fn start_within(cluster: &mut Cluster, room: u64, count: u64, bytes: u64) -> u64 {
    cluster.start(0);
    cluster[0].wait_until_ready();
    assert_peak_within(&cluster[0], room);
    let lengths = (0..count).map(|key| cluster[0].query(&format!("STRLEN {key}")).parse::<u64>().unwrap());
    lengths.filter(|length| *length != 0).inspect(|length| assert_eq!(*length, bytes)).count() as u64
}

#[test]
fn large_records_are_replayed_under_the_same_limit() {
    let (room, bytes) = (3 * ROOM, 16 * MB);
    let (mut cluster, value) = (start("aof_only", "none", room), value(bytes));
    (0..16).for_each(|number| set(&cluster[0], number % 2, &value));
    cluster.stop(0);
    assert_eq!(start_within(&mut cluster, room, 2, bytes), 2);
}

#[test]
fn large_values_that_have_expired_need_no_memory_in_a_replay() {
    let (room, bytes) = (2 * ROOM, 12 * MB);
    let (mut cluster, value) = (start("aof_only", "none", room), value(bytes));
    for key in 1..12 {
        set(&cluster[0], key, &value);
        assert_eq!(cluster[0].query(&format!("PEXPIRE {key} 20")), "1");
        wait_until("the key has expired", || keys(&cluster[0]) == 0);
    }
    set(&cluster[0], 0, &value);
    cluster.stop(0);
    assert_eq!(start_within(&mut cluster, room, 12, bytes), 1);
}

#[test]
fn a_short_record_does_not_overtake_the_deletion_that_made_room_for_it() {
    let (room, bytes) = (3 * ROOM, 80 * MB);
    let mut cluster = start("aof_only", "none", room);
    // A WAL of this size is replayed by several threads.
    set(&cluster[0], 100, &value(MB));
    for key in 1..12 {
        cluster[0].query(&format!("DEL {}", key - 1));
        let pad = format!("SETRANGE {key} {} x", bytes - 1);
        wait_until("the last value is freed", || cluster[0].query(&pad) == bytes.to_string());
    }
    cluster.stop(0);
    assert_eq!(start_within(&mut cluster, room, 12, bytes), 1);
}

#[test]
fn a_cache_evicts_large_values_under_a_lower_limit() {
    for mode in MODES {
        let (room, bytes, count) = (2 * ROOM, 30 * MB, 6);
        let (mut cluster, value) = (start(mode, "lru", 16 * ROOM), value(bytes));
        (0..count).for_each(|key| set(&cluster[0], key, &value));
        cluster.stop(0);
        configure(&mut cluster, "lru", room);
        assert!((1..count).contains(&start_within(&mut cluster, room, count, bytes)), "{mode}");
    }
}

#[test]
fn a_node_asks_for_a_limit_under_which_its_large_values_load() {
    for mode in MODES {
        for (bytes, count) in [(20 * MB, 4), (2 * ROOM, 1)] {
            let (mut cluster, value) = (start(mode, "none", 16 * ROOM), value(bytes));
            (0..count).for_each(|key| set(&cluster[0], key, &value));
            cluster.stop(0);
            configure(&mut cluster, "none", ROOM);
            let room = refused_start(&mut cluster) - *IDLE_BYTES;
            configure(&mut cluster, "none", room);
            assert_eq!(start_within(&mut cluster, room, count, bytes), count, "{mode}");
        }
    }
}
