//! Append-only files that need no server to write them.

use hypercache_test_support::{TestNode, temp_dir, wire};
use tempfile::TempDir;

use crate::support::import::{aof, assert_exit, expect, import, import_into, imported, run_all};

fn write(directory: &TempDir, lines: &[&str]) -> std::path::PathBuf {
    let file = directory.path().join("appendonly.aof");
    std::fs::write(&file, aof(lines)).unwrap();
    file
}

/// Checks the replies after an offline import and after one with `--url`.
#[track_caller]
fn check(lines: &[&str], replies: &[(&str, &str)]) {
    let directory = temp_dir();
    let file = write(&directory, lines);
    let node = imported(&file);
    expect(&mut node.client(), replies);
    assert_exit(&import_into(&node, &file, &[]), 0, "loaded");
    expect(&mut node.client(), replies);
}

#[test]
fn nothing_expires_before_the_end() {
    check(
        &[
            "SET sess v PXAT 1700000000000",
            "PEXPIREAT sess 33000000000000",
            "SET hits 5 PXAT 1700000000000",
            "INCR hits",
            "SET ancient v PXAT 1",
            "PERSIST ancient",
            "HSETEX h PXAT 1700000000000 FIELDS 2 kept 1 gone 1",
            "HINCRBY h gone 1",
            "HPERSIST h FIELDS 1 kept",
            "XADD s 1 f v",
            "PEXPIREAT s 1700000000000",
            "XADD s 2 f v",
            "PERSIST s",
            "SET relative v EX 100000",
        ],
        &[
            ("PEXPIRETIME sess", "33000000000000"),
            ("EXISTS hits", "0"),
            ("GET ancient", "v"),
            ("HLEN h", "1"),
            ("HGET h kept", "1"),
            ("XLEN s", "2"),
            ("GET relative", "v"),
            ("DBSIZE", "5"),
        ],
    );
}

#[test]
fn databases_stay_apart() {
    check(
        &["SELECT 2", "SET k two", "SELECT 1", "SET k one", "COPY k copy DB 100", "SET m x", "MOVE m 100"],
        &[
            ("SELECT 1", "OK"),
            ("GET k", "one"),
            ("SELECT 2", "OK"),
            ("GET k", "two"),
            ("SELECT db100", "OK"),
            ("DBSIZE", "2"),
        ],
    );
}

#[test]
fn a_cluster_node_deletes_slots() {
    // The slots of a, b and c are 15495, 3300 and 7365.
    let lines = ["MSET a 1 b 2 c 3", "TRIMSLOTS RANGES 2 0 10 15000 16000", "CLUSTER FLUSHSLOT 3300 ASYNC"];
    check(&lines, &[("DBSIZE", "1"), ("GET c", "3")]);
}

#[test]
fn json_and_sketch_commands_are_replayed() {
    let lines = [
        "JSON.MSET a $ [1] b $ 2",
        "JSON.ARRAPPEND a $ 2",
        "JSON.DEL b",
        "CMS.INITBYDIM c 9 2",
        "CMS.INCRBY c x 3",
    ];
    check(&lines, &[("DBSIZE", "2"), ("JSON.GET a", "[1,2]"), ("TYPE c", "CMSk-TYPE")]);
}

#[test]
fn module_commands_leave_their_keys_out() {
    let directory = temp_dir();
    let lines =
        ["TS.MADD a 1 1 b 1 2", "DEL b", "BF.LOADCHUNK f 1 foreign", "BF.ADD f x", "FT.CREATE i", "SET k v"];
    let outcome = import(&directory, &write(&directory, &lines), &[]);
    assert_exit(&outcome, 1, "key \"a\": the value has the unsupported module type TSDB-TYPE");
    assert_exit(&outcome, 1, "key \"f\": the value has the unsupported module type MBbloom--");
    assert_exit(&outcome, 1, "warning: search index \"i\": not carried over");
    assert_exit(&outcome, 1, "1 keys and ");
    assert_exit(&outcome, 1, "lacks 2 keys");
}

#[test]
fn replayed_keys_have_the_idle_time_of_the_import() {
    let (directory, began) = (temp_dir(), std::time::Instant::now());
    let payload = hypercache_data::rdb::payload::sealed(b"\0\x01v".to_vec(), 11);
    let file = directory.path().join("appendonly.aof");
    std::fs::write(&file, wire(&[&b"RESTORE"[..], b"k", b"0", &payload[..], b"IDLETIME", b"1000"])).unwrap();
    let idle: u64 = imported(&file).client().text("OBJECT IDLETIME k").parse().unwrap();
    assert!((999..=1001 + began.elapsed().as_secs()).contains(&idle), "{idle}");
}

#[test]
fn a_session_store_gets_the_remaining_ttl() {
    let directory = temp_dir();
    let lines =
        ["SET {a}1 v PXAT 1700000000000", "PEXPIRE {a}1 100000000", "SELECT 3", "SET {b}1 v EX 100000"];
    let config = directory.path().join("node.yaml");
    std::fs::write(&config, "{stores: [{name: default, eviction: session}]}").unwrap();
    assert_exit(&import(&directory, &write(&directory, &lines), &["--config=node.yaml"]), 0, "2 keys and ");
    let node = TestNode::start_in(&directory, |command| {
        command.args(["--persistence=aof+snapshot", "--config=node.yaml"]);
    });
    for (database, key) in [(0, "{a}1"), (3, "{b}1")] {
        let mut client = node.client();
        run_all(&mut client, &[&format!("SELECT {database}")]);
        let ttl: u64 = client.text(&format!("TTL {key}")).parse().unwrap();
        assert!((99_000..=100_000).contains(&ttl), "{key}: {ttl}");
        assert!(client.text(&format!("STORE INFO {database}")).contains("session"));
    }
}
