//! Memory that is freed inside a large collection can be used again.

use super::*;

/// The commands of one pipeline.
const BATCH: usize = 200;

type Commands = Vec<Vec<String>>;

fn mixed(number: usize) -> usize {
    hypercache::value::split_mix::next(&mut (number as u64)) as usize
}

/// A text of 300 to 900 bytes that no other number has.
fn member(number: usize) -> String {
    format!("{number:x<width$}", width = 300 + mixed(number) % 601)
}

fn words(line: &str) -> Vec<String> {
    line.split(' ').map(str::to_owned).collect()
}

/// Adds elements from number `first` on, until a write is refused or `end` is reached. Returns the next number.
fn grow(client: &mut Client, first: usize, end: usize, add: fn(usize) -> String) -> usize {
    for start in (first..end).step_by(BATCH) {
        let lines: Vec<_> = (start..start + BATCH).map(add).collect();
        let commands: Commands = lines.iter().flat_map(|it| it.lines()).map(words).collect();
        if refused(client, &commands) > 0 {
            return start + BATCH;
        }
    }
    end
}

fn add_to_sorted_set(number: usize) -> String {
    format!("ZADD key {} {}", mixed(number) % 1000, member(number))
}

#[test]
fn a_node_that_cannot_defragment_yet_reports_the_cause() {
    let mut node = limited(&small_limit().to_string());
    let mut client = node.client();
    grow(&mut client, 0, usize::MAX, add_to_sorted_set);
    assert_eq!(node.get("/health").json()["checks"]["fragmented_bytes"], Value::Null);
    // The script never releases the key's shard.
    let script = "redis.call('ZREMRANGEBYSCORE', KEYS[1], 200, 1000) while true do end";
    client.send(wire(&["EVAL", script, "1", "key"]));
    let event = node.wait_for_event("memory-fragmented");
    assert!(event["hypercache.bytes"].as_u64() > Some(small_limit() / 11), "{event}");
    let health = node.get("/health").json();
    assert!(health["checks"]["fragmented_bytes"].as_u64() > Some(small_limit() / 11), "{health}");
    node.kill();
}

mod privileged {
    use std::collections::BTreeSet;

    use hypercache_test_support::{FREE_PORTS, MemoryCgroup, program, temp_dir};

    use super::*;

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
        let (add, remove) =
            (|it| format!("SADD key {}", member(it)), |it| format!("SREM key {}", member(it)));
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
}
