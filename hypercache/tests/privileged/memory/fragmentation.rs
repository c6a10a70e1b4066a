//! Memory that is freed inside a large collection can be used again.

use std::collections::BTreeSet;

use hypercache_test_support::{
    Client, FREE_PORTS, MemoryCgroup, TestNode, program, temp_dir, text, wait_until,
};

use crate::support::memory::fragmentation::{BATCH, Commands, add_to_sorted_set, grow, member, mixed, words};
use crate::support::memory::{line, refused, small_limit, wait_for_diagnosis};

/// The class of an element. The elements of a class are spread over the whole value, and are removed together.
fn class(number: usize) -> usize {
    mixed(number) % 200
}

/// Fills one value in a cgroup, with drop-in settings. Twice removes a random 80 % and fills it again. Then restarts.
fn drain_and_refill(create: &str, add: fn(usize) -> String, remove: fn(usize) -> String, count: &str) {
    let (volume, cgroup) = (temp_dir(), MemoryCgroup::create());
    cgroup.set_limit(small_limit());
    let start = || {
        let mut command = cgroup.command(&program());
        command.current_dir(volume.path()).env("HYPERCACHE_VALUE_COMPRESSION", "no");
        TestNode::spawn(command.arg("redis-server").args(FREE_PORTS))
    };
    let mut node = start();
    wait_for_diagnosis(&node);
    let mut client = node.client();
    // A snapshot at an arbitrary moment would need memory of its own.
    assert_eq!(text(&client.command(&["CONFIG", "SET", "save", "3600 1"])), "OK");
    client.query(create);
    let empty = node.resident_bytes_max();
    let first = grow(&mut client, 1, usize::MAX, add);
    let (mut present, mut next): (Vec<_>, _) = ((1..first).collect(), first);
    for round in 1..=2 {
        let is_gone = |it: &mut usize| !mixed(class(*it) + (round << 32)).is_multiple_of(5);
        let removals: BTreeSet<_> = present.extract_if(.., is_gone).map(remove).collect();
        for lines in Vec::from_iter(removals).chunks(BATCH) {
            let commands: Commands = lines.iter().map(|it| words(it)).collect();
            assert_eq!(refused(&mut client, &commands), 0, "a removal was refused");
        }
        wait_until("writes resume", || client.text("INCR counter").parse::<u64>().is_ok());
        // Free space in sparse pages would serve the same elements again, but no other data.
        wait_until("pages are released", || {
            client.text("MEMORY PURGE");
            let resident = line(&mut client, "used_memory_rss").parse::<u64>().unwrap();
            resident < empty + (small_limit() - empty) / 10 * 7
        });
        let end = next + first / 2 / BATCH * BATCH;
        assert_eq!(grow(&mut client, next, end, add), end, "round {round}: a write was refused");
        let full = if round == 1 { grow(&mut client, end, usize::MAX, add) } else { end };
        present.extend(std::mem::replace(&mut next, full)..full);
    }
    let state = |client: &mut Client| (client.text_when_served(count), client.text("GET counter"));
    let before = state(&mut client);
    assert!(before.0.parse::<usize>().unwrap().abs_diff(present.len()) <= 2 * BATCH, "{before:?}");
    assert_eq!(client.text("SAVE"), "OK");
    node.stop();
    let node = start();
    assert_eq!(state(&mut node.client()), before);
    assert_eq!(cgroup.oom_kills(), 0);
}

#[test]
fn a_sorted_set_is_drained_and_refilled() {
    drain_and_refill("PING", add_to_sorted_set, |it| format!("ZREM key {}", member(it)), "ZCARD key");
}

#[test]
fn a_set_is_drained_and_refilled() {
    let (add, remove) = (|it| format!("SADD key {}", member(it)), |it| format!("SREM key {}", member(it)));
    drain_and_refill("PING", add, remove, "SCARD key");
}

#[test]
fn a_hash_with_field_ttls_is_drained_and_refilled() {
    let add = |it| format!("HSETEX key EX {} FIELDS 1 {it} {}", 10_000 + mixed(it) % 10_000, member(it));
    drain_and_refill("PING", add, |it| format!("HDEL key {it}"), "HLEN key");
}

/// The elements of a class are equal, because each `LREM` searches the whole list.
#[test]
fn a_list_is_drained_and_refilled() {
    let add = |it| format!("RPUSH key {}", member(class(it)).repeat(4));
    let remove = |it| format!("LREM key 0 {}", member(class(it)).repeat(4));
    drain_and_refill("PING", add, remove, "LLEN key");
}

#[test]
fn a_stream_with_pending_entries_is_drained_and_refilled() {
    let add =
        |it| format!("XADD key {it}-0 field {}\nXREADGROUP GROUP group reader STREAMS key >", member(it));
    let remove = |it| format!("XDELEX key DELREF IDS 1 {it}-0");
    drain_and_refill("XGROUP CREATE key group 0 MKSTREAM", add, remove, "XLEN key");
}

#[test]
fn a_json_document_is_drained_and_refilled() {
    let add = |it| format!("JSON.SET key $.m{it} [\"{}\"]", member(it));
    drain_and_refill("JSON.SET key $ {}", add, |it| format!("JSON.DEL key $.m{it}"), "JSON.OBJLEN key");
}
