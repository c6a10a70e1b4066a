//! What has fitted into a limit keeps fitting.

use hypercache_test_support::{TestNode, temp_dir, text, wait_until, wire};

use super::page;
use crate::support::compression::fitting::restart;
use crate::support::compression::{
    LIMIT, TOLERATED, TWICE_THE_LIMIT, WRITE_BYTES_MAX, assert_fits, assert_within, cli, compressed_keys,
    configured, fill, for_tests, info, keys, limited, order, pipelined, read, standalone, used,
    wait_for_compressed_keys, write,
};

#[test]
fn a_restart_with_compression_off_loses_nothing() {
    let mut cluster = standalone(&limited("lru", LIMIT)).persistence("snapshot_only").start();
    write(&cluster[0], order, 0..TWICE_THE_LIMIT + 1);
    cluster.configure(|options| options.env("HYPERCACHE_VALUE_COMPRESSION", "no"));
    restart(&mut cluster, "snapshot_only", &[(order, 0..TWICE_THE_LIMIT + 1)]);
}

#[test]
fn a_burst_is_compressed_before_keys_are_evicted_or_writes_are_refused() {
    let of_store = format!("stores: [{{name: default, max_memory: {LIMIT}, eviction: lru}}]");
    for yaml in [limited("none", LIMIT), limited("lru", LIMIT), of_store] {
        let (node, share) = (configured(&yaml), TWICE_THE_LIMIT / 4);
        std::thread::scope(|scope| {
            for (node, first) in (0..4).map(|writer| (&node, writer * share)) {
                scope.spawn(move || write(node, order, first..first + share));
            }
        });
        assert_eq!(read(&mut node.client(), order, 0..TWICE_THE_LIMIT), TWICE_THE_LIMIT, "{yaml}");
        wait_until("the last writes are compressed", || used(&node) <= LIMIT);
        assert_fits(&node);
    }
}

#[test]
fn repeated_reads_stay_within_the_limit() {
    for policy in ["none", "lru"] {
        let node = configured(&limited(policy, LIMIT));
        write(&node, order, 0..TWICE_THE_LIMIT);
        for _ in 0..4 {
            assert_eq!(read(&mut node.client(), order, 0..TWICE_THE_LIMIT), TWICE_THE_LIMIT);
            assert_fits(&node);
        }
    }
}

#[test]
fn a_restore_that_would_fit_with_compression_names_the_setting() {
    let (work, [source, target]) = (temp_dir(), [(); 2].map(|()| configured(&limited("none", LIMIT))));
    write(&source, order, 0..TWICE_THE_LIMIT);
    cli(&source, work.path(), "backup all.hcb").success();
    assert_eq!(target.query("CONFIG SET value-compression no"), "OK");
    let error = cli(&target, work.path(), "restore all.hcb").failure();
    assert!(error.contains("does not fit") && error.contains("value-compression no"), "{error}");
}

fn restart_when_full(mode: &str, policy: &str) {
    let mut cluster = standalone(&limited(policy, LIMIT)).persistence(mode).start();
    let numbers = fill(&cluster[0], order);
    restart(&mut cluster, mode, &[(order, numbers)]);
}

#[test]
fn a_full_store_returns_from_a_snapshot() {
    restart_when_full("snapshot_only", "none");
}

#[test]
fn a_full_store_returns_from_the_wal() {
    restart_when_full("aof_only", "none");
}

#[test]
fn a_full_cache_returns_from_a_snapshot() {
    restart_when_full("snapshot_only", "lru");
}

#[test]
fn a_full_cache_returns_from_the_wal() {
    restart_when_full("aof_only", "lru");
}

#[test]
fn a_full_store_whose_data_has_drifted_returns() {
    for (mode, policy) in [("snapshot_only", "none"), ("aof_only", "none"), ("aof_only", "lru")] {
        let mut cluster = standalone(&limited(policy, LIMIT)).persistence(mode).start();
        write(&cluster[0], order, 0..1000);
        let pages = fill(&cluster[0], page);
        restart(&mut cluster, mode, &[(order, 0..1000), (page, pages)]);
    }
}

fn restore_when_full(policy: &str) {
    let (work, [source, target]) = (temp_dir(), [(); 2].map(|()| configured(&limited(policy, LIMIT))));
    let numbers = fill(&source, order);
    wait_until("eviction has ended", || used(&source) <= LIMIT + WRITE_BYTES_MAX);
    cli(&source, work.path(), "backup all.hcb").success();
    cli(&target, work.path(), "restore all.hcb").success();
    assert_eq!(read(&mut target.client(), order, numbers), keys(&source));
    assert_eq!(info(&target, "evicted_keys"), 0);
    assert_within(&target, TOLERATED);
}

#[test]
fn a_full_store_is_restored_into_the_same_limit() {
    restore_when_full("none");
}

#[test]
fn a_full_cache_is_restored_into_the_same_limit() {
    restore_when_full("lru");
}

#[test]
fn turning_it_off_expands_only_what_fits() {
    let node = configured(&limited("lru", LIMIT));
    write(&node, order, 0..TWICE_THE_LIMIT);
    wait_for_compressed_keys(&node, TWICE_THE_LIMIT);
    assert_eq!(node.query("CONFIG SET value-compression no"), "OK");
    wait_until("values are expanded", || compressed_keys(&node) < TWICE_THE_LIMIT);
    for _ in 0..4 {
        assert_eq!(read(&mut node.client(), order, 0..TWICE_THE_LIMIT), TWICE_THE_LIMIT);
        assert_fits(&node);
    }
    assert_eq!(node.query("CONFIG SET maxmemory 8mb"), "OK");
    wait_for_compressed_keys(&node, 0);
    assert_eq!(info(&node, "value_compression_dictionaries"), 0);
    assert_eq!(read(&mut node.client(), order, 0..TWICE_THE_LIMIT), TWICE_THE_LIMIT);
}

/// These commands expand a value, and are never refused. With `no`, a store that evicts makes room that way.
#[test]
fn hdel_and_rename_of_every_key_stay_within_the_limit() {
    for (policy, setting) in [("none", "auto"), ("lru", "auto"), ("none", "no")] {
        let node = configured(&limited(policy, LIMIT));
        let mut client = node.client();
        let mut on_every_key = |command: fn(&str, &str) -> Vec<u8>, expected: &str| {
            let commands = (0..TWICE_THE_LIMIT).map(order).map(|(key, value)| command(&key, &value));
            for commands in commands.collect::<Vec<_>>().chunks(200) {
                for reply in pipelined(&mut client, commands.iter().cloned()) {
                    assert!(text(&reply) == expected, "{policy} {setting}: {reply:?}");
                }
                // With `no`, values are compressed again only beyond the tolerance of a limit.
                assert!(
                    used(&node) <= LIMIT + LIMIT / 16 + WRITE_BYTES_MAX,
                    "{policy} {setting}: {}",
                    used(&node)
                );
            }
        };
        on_every_key(|key, value| wire(&["HSET", key, "items", value, "note", "new"]), "2");
        node.query(&format!("CONFIG SET value-compression {setting}"));
        on_every_key(|key, _| wire(&["HDEL", key, "note"]), "1");
        on_every_key(|key, _| wire(&["RENAME", key, &format!("old:{key}")]), "OK");
        assert_eq!(keys(&node), TWICE_THE_LIMIT, "{policy} {setting}");
        assert_eq!(node.query("HGET old:order:7 items"), order(7).1);
    }
}

/// Redis accepts these commands when it is full. After them the value stays uncompressed, except in the last case.
#[test]
fn commands_that_keep_a_value_expanded_are_refused_beyond_the_limit() {
    let cases = [
        ("HEXPIRE KEY 9999 FIELDS 1 note", true),
        ("HGETEX KEY EX 9999 FIELDS 1 note", true),
        ("MOVE KEY plain", true),
        ("MOVE KEY 5", false),
    ];
    for (command, is_refused) in cases {
        let node = configured(&limited("none", LIMIT));
        let (mut client, orders) = (node.client(), || (0..TWICE_THE_LIMIT).map(order));
        assert_eq!(node.query("STORE CREATE plain VALUECOMPRESSION no INDEX 1"), "1");
        pipelined(
            &mut client,
            orders().map(|(key, value)| wire(&["HSET", &key, "items", &value, "note", "new"])),
        );
        wait_for_compressed_keys(&node, TWICE_THE_LIMIT);
        let commands =
            orders().map(|(key, _)| wire(&Vec::from_iter(command.replace("KEY", &key).split(' '))));
        let replies = pipelined(&mut client, commands);
        let refused = replies.iter().filter(|reply| text(reply).starts_with("OOM")).count();
        assert!((refused > 0) == is_refused && refused < replies.len(), "{command}: {refused}");
        assert!(used(&node) <= TOLERATED + WRITE_BYTES_MAX, "{command}: {}", used(&node));
        if is_refused {
            let series = format!(
                "hypercache_writes_refused_total{{store=\"default\",reason=\"node_limit\"}} {refused}\n"
            );
            assert!(node.metrics().contains(&series), "{command}: {series}");
            let (key, value) = order(TWICE_THE_LIMIT - 1);
            assert_eq!(
                [format!("HGET {key} items"), format!("HTTL {key} FIELDS 1 note")].map(|it| node.query(&it)),
                [&*value, "-1"]
            );
        }
    }
}

/// The second store needs a dictionary of its own, which does not fit.
#[test]
fn a_full_store_moves_every_key_to_one_that_compresses() {
    let node = configured(&limited("none", LIMIT));
    let (numbers, mut client) = (fill(&node, order), node.client());
    let count = keys(&node);
    let replies =
        pipelined(&mut client, numbers.clone().map(|number| wire(&["MOVE", &order(number).0, "1"])));
    assert_eq!(replies.iter().filter(|reply| text(reply) == "1").count() as u64, count);
    assert_eq!(client.text("SELECT 1"), "OK");
    assert_eq!(read(&mut client, order, numbers), count);
    wait_until("the data fits", || used(&node) <= LIMIT + LIMIT / 8);
}

#[test]
fn a_script_cannot_expand_values_beyond_the_limit_of_the_process() {
    let node = TestNode::configured(&for_tests(&format!(
        "node: {{memory_limit: {}}}",
        crate::support::reservations::limit()
    )));
    let (mut client, count) = (node.client(), crate::support::reservations::limit() / 60_000);
    assert_eq!(client.text("DEBUG COMPRESSION FORCE"), "OK");
    for number in 0..count {
        let script = "redis.call('HSET', KEYS[1], 'text', string.rep('abcdefghij', 6000), 'note', 'new')";
        crate::support::reservations::accept(&mut client, &["EVAL", script, "1", &number.to_string()]);
    }
    // A hash stays expanded while a field has a TTL.
    let script = "for _, key in ipairs(redis.call('KEYS', '*')) do redis.call('HEXPIRE', key, 999, 'FIELDS', 1, 'note') end";
    let reply = text(&client.command(&["EVAL", script, "0"]));
    assert!(reply.contains("OOM"), "{reply}");
    crate::support::reservations::assert_within_limit(&node, script);
    assert_eq!(keys(&node), count);
}
