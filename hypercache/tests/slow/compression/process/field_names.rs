//! Hashes that fit only because they share their field names.

use hypercache_test_support::{TestNode, text, wire};

use super::{ROOM, all_succeed, assert_peak_within, noise, yaml};
use crate::support::compression::{LIMIT, cli, configured, info, limited, pipelined, standalone};

const FIELDS: usize = 8;

fn name(field: usize) -> String {
    format!("{field:_<60}")
}

fn hset(key: u64) -> Vec<u8> {
    let fields = (0..FIELDS).flat_map(|field| [name(field), "7".into()]);
    wire(&["HSET".into(), format!("row:{key}")].into_iter().chain(fields).collect::<Vec<_>>())
}

#[test]
fn shared_names_count_once_also_after_a_restart_and_a_restore() {
    let keys = 3 * LIMIT / 500;
    let mut cluster = standalone(&limited("none", LIMIT))
        .env("HYPERCACHE_VALUE_COMPRESSION", "no")
        .persistence("aof+snapshot")
        .start();
    all_succeed(&cluster[0], (0..keys).map(hset));
    assert_eq!(cluster[0].client().text("SAVE"), "OK");
    all_succeed(
        &cluster[0],
        (0..keys).step_by(2).map(|key| wire(&["HDEL", &format!("row:{key}"), &name(3)])),
    );
    let digest = cluster[0].client().text("DEBUG DIGEST");
    cluster.kill(0);
    cluster.start(0);
    cluster[0].wait_until_ready();
    let mut client = cluster[0].client();
    assert_eq!(client.text("DEBUG DIGEST"), digest);
    let sizes =
        pipelined(&mut client, (0..keys).map(|key| wire(&["MEMORY", "USAGE", &format!("row:{key}")])));
    assert!(sizes.iter().map(|size| text(size).parse::<u64>().unwrap()).sum::<u64>() < 100 * keys);
    all_succeed(&cluster[0], (keys..keys + 100).map(hset));

    let (work, target) = (tempfile::tempdir().unwrap(), configured(&limited("none", LIMIT)));
    assert_eq!(target.query("CONFIG SET value-compression no"), "OK");
    cli(&cluster[0], work.path(), "backup all.hcb").success();
    cli(&target, work.path(), "restore all.hcb").success();
    assert_eq!(target.query("DEBUG DIGEST"), client.text("DEBUG DIGEST"));
}

#[test]
fn a_restore_counts_names_that_cannot_be_shared_before_it_deletes_anything() {
    let (work, source, target) =
        (hypercache_test_support::temp_dir(), TestNode::start(), configured(&limited("none", LIMIT)));
    let hset = |key: u64| {
        let fields = (0..FIELDS).flat_map(|field| [name(key as usize * FIELDS + field), "7".into()]);
        wire(&["HSET".into(), format!("row:{key}")].into_iter().chain(fields).collect::<Vec<_>>())
    };
    assert_eq!(target.query("CONFIG SET value-compression no"), "OK");
    // These fit, because each shard makes shapes of its first names.
    all_succeed(&source, (0..LIMIT / 450).map(hset));
    cli(&source, work.path(), "backup few.hcb").success();
    cli(&target, work.path(), "restore few.hcb").success();
    let before = target.query("DEBUG DIGEST");
    all_succeed(&source, (0..LIMIT / 200).map(hset));
    cli(&source, work.path(), "backup all.hcb").success();
    let refusal = cli(&target, work.path(), "restore --replace all.hcb").failure();
    assert!(refusal.contains("max_memory"), "{refusal}");
    assert_eq!(target.query("DEBUG DIGEST"), before);
}

#[test]
fn field_ttls_cannot_multiply_the_size_of_a_full_store() {
    let (node, keys) = (configured(&limited("none", LIMIT)), 3 * LIMIT / 500);
    all_succeed(&node, (0..keys).map(hset));
    let hexpire = |key| wire(&["HEXPIRE", &format!("row:{key}"), "9999", "FIELDS", "1", &name(0)]);
    let replies = pipelined(&mut node.client(), (0..keys).map(hexpire));
    assert!(text(replies.last().unwrap()).starts_with("OOM"));
    assert!(info(&node, "used_memory_dataset") < LIMIT * 5 / 4);
}

/// The names of 255 subsets of the fields are more than a shard shares.
#[test]
fn deleting_fields_cannot_take_a_full_node_beyond_its_limit() {
    let (cluster, keys) =
        (standalone(&yaml("none", ROOM)).env("HYPERCACHE_VALUE_COMPRESSION", "no").start(), 60_000);
    let (node, mut client) = (&cluster[0], cluster[0].client());
    all_succeed(node, (0..keys).map(hset));
    crate::support::memory::wait_for_diagnosis(node);
    let is_refused = |key: &u64| {
        text(&client.command(&[b"SET", key.to_string().as_bytes(), &noise(*key)])).starts_with("OOM")
    };
    (0..20_000).find(is_refused).unwrap();

    let hdel = |key: u64| {
        let fields = (0..FIELDS).filter(|field| (key % 255 + 1) >> field & 1 == 1).map(name);
        wire(&["HDEL".into(), format!("row:{key}")].into_iter().chain(fields).collect::<Vec<_>>())
    };
    let replies = pipelined(&mut client, (0..keys).map(hdel));
    let refused = replies.iter().position(|reply| text(reply).starts_with("OOM")).unwrap();
    assert_eq!(client.text(&format!("HLEN row:{refused}")), "8");
    assert_eq!(client.text(&format!("DEL row:{refused}")), "1");
    assert_peak_within(node, ROOM);
}
