//! A rolling upgrade from a release, under write load. `scripts/test.sh rolling-upgrade` builds the release.

#![expect(clippy::unwrap_used, reason = "a panic in a helper fails the test that called it")]

#[path = "../support/mod.rs"]
pub mod support;

mod accounts;
mod load;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use hypercache::cluster::features;
use hypercache::cluster::features::Level;
use hypercache::resp::frame::Frame;
use hypercache_test_support::{Client, Cluster, TestNode, program, text};
use serde_json::Value;

use self::accounts::Accounts;
use self::load::Load;
use crate::support::scans::Scan;

/// Every release must accept this configuration. The release is a debug build, which would otherwise shed commands on a
/// busy machine.
const CONFIGURATION: &str = "network: {max_queue_delay: 0s}
security: {users_file: users.acl}
stores: [{name: default, replication_factor: 2}]";
const USERS: &str = "user app on >app-secret ~app:* +@all\n";
const LIBRARY: &str =
    "#!lua name=upgrade\nredis.register_function('echo_key', function(keys) return keys[1] end)";

const REDIS_8_WRITES: &str = include_str!("../fixtures/redis-8-writes.txt");
const CREATE_INDEX: &str = "FT.CREATE upgrade PREFIX 1 indexed: SCHEMA tag TAG";
/// Commands that need a feature level.
const LATER_CHANGES: [(Level, &str); 6] = [
    (features::VALUE_COMPRESSION, "CONFIG SET value-compression yes"),
    (features::VALUE_COMPRESSION, "STORE ALTER default VALUECOMPRESSION no"),
    (features::VALUE_COMPRESSION, "STORE CREATE compressed VALUECOMPRESSION yes"),
    (features::SEARCH, CREATE_INDEX),
    (features::NO_EVICT_PREFIXES, "CONFIG SET no-evict-prefixes job:"),
    (features::NO_EVICT_PREFIXES, "STORE ALTER default NOEVICTPREFIXES session:"),
];

/// The writes that must be acknowledged in each mix of versions.
const WRITES_PER_STEP: usize = 500;
const SCANNED_ELEMENTS: usize = 2000;
/// Enough keys for every node to lead some.
const PROBES: usize = 24;

fn probe_keys() -> impl Iterator<Item = String> {
    (0..PROBES).map(|number| format!("app:{number}"))
}

/// Release a467455 reports no level, and has level 0.
fn feature_level(status: &Value) -> Level {
    status["feature_level"].as_u64().unwrap_or(0) as Level
}

/// The replicas of each partition, by replication factor and slot range. Leaders move during a restart.
fn placement(cluster: &Cluster) -> BTreeMap<[u64; 3], BTreeSet<String>> {
    cluster.wait_for_status("no partition has to move", |status| status["misplaced"] == 0);
    let entry = |partition: &Value| {
        let id = ["replication_factor", "first_slot", "last_slot"].map(|it| partition[it].as_u64().unwrap());
        (id, partition["replicas"].as_array().unwrap().iter().map(Value::to_string).collect())
    };
    cluster[0].status()["partitions"].as_array().unwrap().iter().map(entry).collect()
}

/// The setup commands, and the writes that need `features::REDIS_8`.
fn redis_8_lines() -> [Vec<&'static str>; 2] {
    let blocks: [&str; 2] = REDIS_8_WRITES.split_once("\n\n").unwrap().into();
    blocks.map(|block| block.lines().filter(|line| !line.starts_with('#')).collect())
}

/// Runs a command once with each hash tag in place of `@`, and returns the errors.
fn errors(client: &mut Client, line: &str) -> Vec<String> {
    let replies = probe_keys().map(|tag| {
        client.command_when_served(&Vec::from_iter(line.replace('@', &format!("{{{tag}}}")).split(' ')))
    });
    replies.filter(|reply| matches!(reply, Frame::Error(_))).map(|error| text(&error)).collect()
}

fn assert_accepted(client: &mut Client, lines: &[&str]) {
    lines.iter().for_each(|line| assert_eq!(errors(client, line).first(), None, "{line}"));
}

/// The features of the release work, and later features are refused. The client's node must be upgraded.
fn assert_features_of_mixed_cluster(client: &mut Client, old_level: Level) {
    let [setup, writes] = redis_8_lines();
    assert_accepted(client, &setup);
    if old_level >= features::REDIS_8 {
        assert_accepted(client, &writes);
    } else {
        for line in writes {
            // A leader that runs the release returns its own error.
            let errors = errors(client, line);
            let is_refused = errors.len() == PROBES && errors.iter().any(|it| it.contains("is upgraded"));
            assert!(is_refused, "{line} was refused {} of {PROBES} times: {errors:?}", errors.len());
        }
    }
    if old_level < features::PLACEMENT_GROUPS {
        let reply = client.run(accounts::CREATE_STORE);
        assert!(
            matches!(reply, Frame::Error(_)),
            "a mixed cluster has created an unsharded store: {reply:?}"
        );
    }
    for (_, line) in LATER_CHANGES.iter().filter(|(level, _)| old_level < *level) {
        let errors = errors(client, line);
        assert_eq!(
            errors.iter().filter(|it| it.contains("every node")).count(),
            PROBES,
            "{line}: {errors:?}"
        );
    }
}

fn assert_users_and_functions(node: &TestNode) {
    let mut client = node.client();
    assert_eq!(client.text("AUTH app app-secret"), "OK");
    probe_keys().for_each(|key| assert_eq!(client.text_when_served(&format!("FCALL echo_key 1 {key}")), key));
    let reply = client.text("GET key:0:0");
    assert!(reply.starts_with("NOPERM"), "a key outside the user's pattern: {reply}");
}

/// Reads every acknowledged write through one node, and checks the user and the function on all.
fn check(cluster: &Cluster, index: usize, load: &Load, step: &str) {
    let keys = load.verify(&cluster[index]);
    cluster.running().for_each(assert_users_and_functions);
    println!("{step}: all {keys} keys have their acknowledged writes");
}

fn start_release(release: &Path) -> Cluster {
    let mut cluster = Cluster::builder().persistence("aof+snapshot").yaml(CONFIGURATION).build();
    for index in 0..cluster.size() {
        fs::write(cluster.directory(index).join("users.acl"), USERS).unwrap();
        cluster.set_program(index, release);
    }
    cluster.start_all();
    cluster.wait_until_in_sync();
    assert_eq!(text(&cluster[0].client().command_when_served(&["FUNCTION", "LOAD", LIBRARY])), "upgrade");
    cluster
}

/// Upgrades each node. The second one is rolled back and upgraded again before the last.
fn upgrade_nodes(cluster: &mut Cluster, load: &Load, release: &Path, old_level: Level) {
    let new = &*program();
    for (index, build) in [(0, new), (1, new), (1, release), (1, new), (2, new)] {
        for node in cluster.running() {
            assert!(feature_level(&node.status()) <= old_level, "the level rose before the last upgrade");
        }
        if index == 2 {
            assert_features_of_mixed_cluster(&mut cluster[0].client(), old_level);
        }
        cluster.stop(index);
        load.wait_for_writes(WRITES_PER_STEP / 5);
        cluster.set_program(index, build);
        cluster.start(index);
        cluster.wait_until_in_sync();
        load.wait_for_writes(WRITES_PER_STEP);
        check(cluster, index, load, &format!("{} runs {}", Cluster::name(index), build.display()));
    }
    cluster.wait_for_status("the feature level has risen", |it| feature_level(it) == features::SUPPORTED);
    load.wait_for_writes(WRITES_PER_STEP);
    check(cluster, 0, load, &format!("feature level {} after {old_level}", features::SUPPORTED));
}

#[test]
fn a_rolling_upgrade_with_a_rollback_loses_nothing() {
    let release = PathBuf::from(std::env::var_os("RELEASED_BINARY").expect("RELEASED_BINARY is not set"));
    let mut cluster = start_release(&release);
    let (old_level, load, accounts) =
        (feature_level(&cluster[0].status()), Load::default(), Accounts::default());
    if old_level >= features::PLACEMENT_GROUPS {
        Accounts::open(&cluster);
        accounts.transfer_and_audit(&cluster);
    }
    let (original, scans) =
        (placement(&cluster), Scan::begin_all(&mut cluster[0].client(), SCANNED_ELEMENTS));

    load.run(&mut cluster, |cluster| {
        load.wait_for_writes(WRITES_PER_STEP);
        upgrade_nodes(cluster, &load, &release, old_level);
        let client = &mut cluster[0].client();
        scans.into_iter().for_each(|scan| scan.assert_complete(client, SCANNED_ELEMENTS));
        assert_eq!(placement(cluster), original);
        if old_level < features::REDIS_8 {
            assert_accepted(client, &redis_8_lines()[1]);
        }
        if old_level < features::PLACEMENT_GROUPS {
            Accounts::open(cluster);
        }
        accounts.transfer_and_audit(cluster);
        assert_eq!(client.text(CREATE_INDEX), "OK");
        cluster.kill_all();
    });

    cluster.start_all();
    cluster.wait_until_in_sync();
    check(&cluster, 2, &load, "all nodes were killed and restarted");
    accounts.transfer_and_audit(&cluster);
    assert_eq!(cluster[2].query("FT.DROPINDEX upgrade"), "OK");
    for node in cluster.running() {
        // A kill may have left an incomplete line.
        let log = fs::read_to_string(node.log("node")).unwrap();
        let is_mismatch = |line: &&str| {
            ["\"replication-differs\"", "\"replication-entry-refused\""].iter().any(|it| line.contains(it))
        };
        assert_eq!(log.lines().find(is_mismatch), None, "a replica has differed from its leader");
    }
}
