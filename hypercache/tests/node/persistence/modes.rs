//! A node keeps its keys by default, and through every change of its persistence.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use hypercache_test_support::{TestNode, node_command, temp_dir, text, wait_until};

/// Starts a node with the server's defaults, and these space-separated flags.
fn start(home: &Path, flags: &str) -> TestNode {
    TestNode::spawn(node_command(home).args(flags.split_whitespace()))
}

fn end(mut node: TestNode, is_clean: bool) {
    if is_clean { drop(node.stop()) } else { node.kill() }
}

/// The keys of databases 0 and 5, which must be the same.
fn keys(node: &TestNode) -> BTreeSet<String> {
    let [first, other] = [0, 5].map(|database| node.query(&format!("SELECT {database}; SMEMBERS keys")));
    let [first, other] = [first, other].map(|it| it.lines().map(str::to_owned).collect());
    assert_eq!(first, other);
    first
}

fn add(node: &TestNode, key: &str) {
    for database in [0, 5] {
        assert_eq!(node.query(&format!("SELECT {database}; SADD keys {key}")), "1");
    }
}

fn assert_nothing_is_set_aside(home: &Path) {
    let data = home.join("data/node-1");
    assert!(data.exists() && !data.join("set-aside").exists());
}

#[test]
fn a_node_without_settings_keeps_its_keys() {
    let home = temp_dir();
    let mut node = start(home.path(), "");
    assert_eq!(node.query("SET stopped 1"), "OK");
    assert!(!node.stop().stderr.contains("warning"));
    let mut node = start(home.path(), "");
    assert_eq!(node.query("SET saved 1; SAVE"), "OK");
    assert!(node.query("STORE CREATE orders FSYNC always").contains("need a mode"));
    node.kill();
    assert_eq!(start(home.path(), "").query("EXISTS stopped saved"), "2");
}

#[test]
fn deleted_keys_stay_deleted() {
    let home = temp_dir();
    for (commands, is_clean) in [
        ("FLUSHALL", false),
        ("DEL k; FLUSHALL ASYNC", false),
        ("MULTI; FLUSHALL; EXEC", false),
        ("EVAL return(redis.call('FLUSHALL')) 0", false),
        // The snapshot thread sees this flush before its locks are released.
        (
            "EVAL (function(c,t)c('FLUSHALL');t=c('TIME')[1];while(c('TIME')[1]-t<2)do--[[]]end;end)(redis.call) 0",
            false,
        ),
        ("CONFIG SET maxmemory-policy allkeys-lru maxmemory 1", true),
    ] {
        let node = start(home.path(), "");
        assert_eq!(node.query("SET k 1; SAVE"), "OK");
        let mut client = node.client();
        commands.split("; ").for_each(|command| drop(client.text(command)));
        wait_until("the key is gone", || node.query("DBSIZE") == "0");
        node.query("CONFIG SET maxmemory 0");
        end(node, is_clean);
        assert_eq!(start(home.path(), "").query("DBSIZE"), "0", "{commands}");
    }
}

#[test]
fn each_start_loads_what_any_other_mode_has_saved() {
    // The flags, and whether they persist writes.
    const MODES: [(&str, bool); 5] = [
        ("--persistence aof+snapshot", true),
        ("", true),
        ("--persistence aof_only", true),
        ("--persistence disabled", false),
        ("--config off.yaml", false),
    ];
    // Each mode follows each other mode.
    let around = |one: usize| (one + 1..MODES.len()).flat_map(move |other| [one, other]).chain([one]);
    for is_clean in [true, false] {
        let (home, mut saved) = (temp_dir(), BTreeSet::new());
        fs::write(home.path().join("off.yaml"), "persistence: {enabled: false}").unwrap();
        for (step, (flags, persists)) in (0..MODES.len()).flat_map(around).map(|it| MODES[it]).enumerate() {
            let node = start(home.path(), flags);
            assert_eq!(keys(&node), saved, "step {step}: {flags}");
            add(&node, &step.to_string());
            if flags.is_empty() && !is_clean {
                assert_eq!(node.query("SAVE"), "OK");
            }
            saved.extend(persists.then(|| step.to_string()));
            end(node, is_clean);
        }
        assert_nothing_is_set_aside(home.path());
    }
}

#[test]
fn a_change_at_run_time_keeps_what_was_saved() {
    // `appendonly` and `save`.
    const MODES: [[&str; 2]; 4] = [["no", "300 1"], ["yes", "300 1"], ["yes", ""], OFF];
    const OFF: [&str; 2] = ["no", ""];
    let set = |node: &TestNode, [appendonly, save]: [&str; 2]| {
        let reply = node.client().command(&["CONFIG", "SET", "appendonly", appendonly, "save", save]);
        assert_eq!(text(&reply), "OK");
    };
    for is_clean in [true, false] {
        let (home, mut saved) = (temp_dir(), BTreeSet::new());
        let mut node = start(home.path(), "");
        let pairs = MODES.into_iter().flat_map(|before| MODES.map(|after| (before, after)));
        for (step, (before, after)) in pairs.filter(|(before, after)| before != after).enumerate() {
            set(&node, before);
            wait_until("no snapshot is pending", || {
                let info = node.query("INFO persistence");
                info.contains("aof_rewrite_in_progress:0") && info.contains("rdb_bgsave_in_progress:0")
            });
            add(&node, &step.to_string());
            // A clean stop saves the key, unless persistence is off by then.
            let is_saved_at_stop = is_clean && after != OFF;
            if before == MODES[0] && !is_saved_at_stop {
                wait_until("the node has saved", || node.query("SAVE") == "OK");
            }
            saved.extend((before != OFF || is_saved_at_stop).then(|| step.to_string()));
            set(&node, after);
            end(node, is_clean);
            node = start(home.path(), "");
            for database in [0, 5] {
                let has = |key| node.query(&format!("SELECT {database}; SISMEMBER keys {key}")) == "1";
                assert!(saved.iter().all(has), "{before:?} to {after:?}, clean: {is_clean}");
            }
        }
        assert_nothing_is_set_aside(home.path());
    }
}

#[test]
fn a_created_store_is_persistent_again_after_a_start_without_persistence() {
    let home = temp_dir();
    fs::write(home.path().join("off.yaml"), "persistence: {enabled: false}").unwrap();
    let node = start(home.path(), "");
    node.query("STORE CREATE orders PERSISTENCE aof_only");
    assert_eq!(node.query("SELECT orders; INCR n"), "1");
    end(node, false);
    for (flags, count) in [("--config off.yaml", "2"), ("", "2"), ("", "3")] {
        let node = start(home.path(), flags);
        assert_eq!(node.query("SELECT orders; INCR n"), count);
        end(node, false);
    }
}

#[test]
fn a_store_without_persistence_loses_its_files_when_it_is_dropped() {
    let home = temp_dir();
    let mut node = start(home.path(), "");
    node.query("STORE CREATE pages");
    assert_eq!(node.query("SELECT pages; SET k 1; SAVE"), "OK");
    assert_eq!(node.query("STORE ALTER pages PERSISTENCE disabled; SELECT pages; SET k 2"), "OK");
    node.stop();
    let mut node = start(home.path(), "");
    assert!(node.wait_for_event("config-warned").to_string().contains("persistence is off for pages"));
    assert_eq!(node.query("SELECT pages; GET k"), "1");
    assert_eq!(node.query("STORE DROP pages"), "OK");
    node.kill();
    assert!(start(home.path(), "").query("SELECT pages").starts_with("ERR"));
}
