//! The numbered databases of a standalone node.

use std::process::Command;

use hypercache_test_support::{TestNode, hypercache, temp_dir, text, wait_for, wire};

use crate::support::databases::{
    expect, leave_databases_to_their_clients, setting, use_through_every_command,
};

const OUT_OF_RANGE: &str = "ERR DB index is out of range";

fn with(arguments: &[&str]) -> impl FnOnce(&mut Command) {
    move |command| {
        command.args(arguments);
    }
}

#[test]
fn flushing_database_1_leaves_database_0_alone() {
    let node = TestNode::start();
    let mut client = node.client();
    let pipeline = ["SET job 1", "SELECT 1", "FLUSHDB", "SELECT 0", "GET job"];
    client.send(pipeline.map(|line| wire(&line.split(' ').collect::<Vec<_>>())).concat());
    assert_eq!(pipeline.map(|_| text(&client.reply())), ["OK", "OK", "OK", "OK", "1"]);
    expect(&mut client, &[("SELECT 15", "OK"), ("SELECT 16", OUT_OF_RANGE), ("SELECT -1", OUT_OF_RANGE)]);
    assert!(client.text("CONFIG GET databases").contains("16"));
}

#[test]
fn every_command_that_names_a_database_creates_it() {
    use_through_every_command(&TestNode::start());
}

#[test]
fn a_numbered_database_is_no_other_store() {
    leave_databases_to_their_clients(&TestNode::start());
}

#[test]
fn neither_a_restore_nor_an_import_puts_a_database_into_a_named_store() {
    let (directory, source, target) = (temp_dir(), TestNode::start(), TestNode::start());
    let [archive, rdb] =
        ["all.hcb", "dump.rdb"].map(|name| directory.path().join(name).display().to_string());
    assert_eq!(source.query("SELECT 2;SELECT 1;SET job 1"), "OK");
    source.cli(&["backup", &archive]).success();
    source.cli(&["export", &rdb]).success();
    expect(
        &mut target.client(),
        &[("STORE CREATE pages INDEX 1", "1"), ("STORE CREATE other INDEX 2", "2"), ("SET own 1", "OK")],
    );
    let output = target.cli(&["restore", &archive, "--replace"]).text();
    assert!(output.contains("database 1 would go into the store pages"), "{output}");
    assert_eq!([target.query("GET own"), target.query("SELECT pages;DBSIZE")], ["1", "0"]);
    // Database 2 has no keys, so it needs no store.
    assert_eq!(target.query("STORE DROP pages"), "OK");
    target.cli(&["restore", &archive, "--replace"]).success();
    assert_eq!([target.query("SELECT 1;GET job"), setting(&target, "2", "name")], ["1", "other"]);

    std::fs::write(directory.path().join("node.yaml"), "stores: [{name: default}, {name: pages}]").unwrap();
    let mut import = hypercache(directory.path());
    let output =
        import.args(["import", &rdb, "--persistence=aof_only", "--config=node.yaml"]).output().unwrap();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && errors.contains("the store pages has its index"), "{errors}");
}

#[test]
fn unused_databases_do_not_exist() {
    let node = TestNode::start();
    let mut client = node.client();
    assert!(!node.metrics().contains("store=\"db"));
    for (path, expected) in [
        ("/api/stores/3", "NO_SUCH_STORE"),
        ("/api/stores/3/mrc", "NO_SUCH_STORE"),
        ("/api/prefixes?store=3", "NO_SUCH_STORE"),
        ("/api/queues?store=3", "NO_SUCH_STORE"),
        ("/api/hotkeys?store=3", "NO_SUCH_STORE"),
        ("/api/filter/3", "NO_SUCH_STORE"),
        ("/api/cache/k?store=3", "NO_SUCH_KEY"),
        ("/api/stores/3/hashes/k", "NO_SUCH_KEY"),
        ("/api/stores/3/keys", r#""items":[]"#),
    ] {
        let body = node.get(path).text();
        assert!(body.contains(expected), "{path}: {body}");
    }
    assert!(!client.text("STORE LIST").contains("db"));
    expect(&mut client, &[("STORE CREATE pages", "16"), ("SELECT 2", "OK"), ("STORE CREATE db4", "17")]);
    expect(&mut client, &[("SELECT 4", "OK"), ("SET k 4", "OK"), ("SELECT db4", "OK"), ("GET k", "(nil)")]);
    assert_eq!(
        ["16", "2", "17", "4"].map(|index| setting(&node, index, "name")),
        ["pages", "db2", "db4", "db4-2"]
    );
    assert!(node.metrics().contains("store=\"db2\""));
    wait_for("the creation is in the audit log", || {
        let is_it = |line: &serde_json::Value| line["hypercache.store"] == "db2";
        node.lines("audit").into_iter().find(is_it).filter(|line| line["event.action"] == "store-created")
    });
}

#[test]
fn the_number_of_databases_is_configurable() {
    let node = TestNode::start_with(with(&["--databases", "64"]));
    expect(&mut node.client(), &[("SELECT 63", "OK"), ("SELECT 64", OUT_OF_RANGE)]);
    assert!(
        node.query("STORE CREATE pages").starts_with("ERR no index above the numbered databases is free")
    );
    let node = TestNode::start_with(with(&["--databases", "1"]));
    expect(
        &mut node.client(),
        &[("SELECT 1", OUT_OF_RANGE), ("STORE CREATE pages", "1"), ("SELECT 1", "OK")],
    );
}

#[test]
fn config_set_applies_to_all_numbered_databases_and_no_named_store() {
    let directory = temp_dir();
    let mut node = TestNode::start_in(&directory, with(&[]));
    let mut client = node.client();
    expect(&mut client, &[("STORE CREATE pages EVICTION lfu INDEX 1", "1"), ("SELECT 2", "OK")]);
    expect(
        &mut client,
        &[("CONFIG SET maxmemory-policy volatile-ttl appendonly yes", "OK"), ("SELECT 3", "OK")],
    );
    for database in ["0", "2", "3"] {
        assert_eq!(setting(&node, database, "eviction"), "volatile-ttl");
        assert_eq!(setting(&node, database, "persistence"), "aof_only");
    }
    assert_eq!([setting(&node, "1", "eviction"), setting(&node, "1", "persistence")], ["lfu", "disabled"]);
    expect(&mut client, &[("SET k 3", "OK")]);
    node.kill();
    let node = TestNode::start_in(&directory, with(&["--persistence", "aof_only"]));
    expect(&mut node.client(), &[("SELECT 3", "OK"), ("GET k", "3")]);
}

#[test]
fn after_a_restart_databases_keep_their_keys_and_follow_the_configuration() {
    let directory = temp_dir();
    let mut node =
        TestNode::start_in(&directory, with(&["--persistence", "aof+snapshot", "--fsync", "never"]));
    let mut client = node.client();
    expect(&mut client, &[("SELECT 7", "OK"), ("SET k 7", "OK"), ("COPY k copy DB 7", "1")]);
    expect(&mut client, &[("SWAPDB 7 2", "OK"), ("STORE ALTER 7 EVICTION lfu", "OK")]);
    node.kill();
    let node = TestNode::start_in(&directory, with(&["--persistence", "aof+snapshot", "--fsync", "always"]));
    let mut client = node.client();
    expect(&mut client, &[("SELECT 2", "OK"), ("GET k", "7"), ("GET copy", "7")]);
    expect(&mut client, &[("SELECT 7", "OK"), ("DBSIZE", "0")]);
    assert_eq!([setting(&node, "2", "fsync"), setting(&node, "7", "fsync")], ["always", "always"]);
    assert_eq!(setting(&node, "7", "eviction"), "lfu");
}

#[test]
fn keys_swapped_into_a_new_database_are_in_the_last_snapshot() {
    let directory = temp_dir();
    let start = || TestNode::start_in(&directory, with(&["--persistence", "snapshot_only"]));
    let mut node = start();
    expect(&mut node.client(), &[("SET k 0", "OK"), ("SWAPDB 0 1", "OK")]);
    node.stop();
    expect(&mut start().client(), &[("GET k", "(nil)"), ("SELECT 1", "OK"), ("GET k", "0")]);
}

#[test]
fn a_store_that_is_added_to_the_file_does_not_take_the_index_of_a_database() {
    let directory = temp_dir();
    let mut node = TestNode::start_in(&directory, with(&["--persistence", "aof_only"]));
    expect(&mut node.client(), &[("SELECT 1", "OK"), ("SET k 1", "OK")]);
    node.stop();
    std::fs::write(directory.path().join("node.yaml"), "stores:\n  - name: default\n  - name: pages\n")
        .unwrap();
    let node = TestNode::start_in(&directory, with(&["--persistence", "aof_only", "--config", "node.yaml"]));
    expect(
        &mut node.client(),
        &[("SELECT 1", "OK"), ("GET k", "1"), ("SELECT pages", "OK"), ("GET k", "(nil)")],
    );
    assert_eq!(setting(&node, "pages", "index"), "16");
    wait_for("the warning is logged", || {
        node.lines("node").into_iter().find(|line| line.to_string().contains("store pages has index 16"))
    });
}

#[test]
fn a_client_whose_select_fails_cannot_flush_the_previous_database() {
    let directory = temp_dir();
    let node = TestNode::start_in(&directory, with(&["--persistence", "aof_only", "--data-dir", "data"]));
    let mut client = node.client();
    expect(&mut client, &[("SET job 1", "OK")]);
    // The manifest is written under this name first.
    std::fs::create_dir(directory.path().join("data/manifest.json.new")).unwrap();
    client.send([wire(&["SELECT", "1"]), wire(&["FLUSHDB"])].concat());
    assert!(text(&client.reply()).starts_with("MISCONF"));
    assert!(text(&client.reply()).starts_with("NOSTORE"));
    assert!(client.has_ended());
    expect(&mut node.client(), &[("GET job", "1")]);
}

#[test]
fn acl_rules_decide_who_creates_a_database() {
    let node = TestNode::start();
    let mut client = node.client();
    expect(&mut client, &[("ACL SETUSER app on nopass ~* +@all db=0,1,db2", "OK"), ("AUTH app x", "OK")]);
    expect(&mut client, &[("SELECT 1", "OK"), ("SELECT 2", "OK"), ("SET k 2", "OK")]);
    for denied in ["SELECT 3", "MOVE k 3", "COPY k k DB 1 DB 3", "SWAPDB 1 3"] {
        assert!(client.text(denied).starts_with("NOPERM"), "{denied}");
    }
    assert!(node.client().text("STORE INFO 3").starts_with("NOSTORE"));
}

#[test]
fn an_import_keeps_database_numbers() {
    let directory = temp_dir();
    let commands =
        ["SELECT 100", "SET k 100", "SELECT 5", "SET k 5", "COPY k k DB 9", "SELECT 63", "SET k 63"];
    let file = commands.map(|line| wire(&line.split(' ').collect::<Vec<_>>())).concat();
    std::fs::write(directory.path().join("appendonly.aof"), file).unwrap();
    let mut import = hypercache(directory.path());
    let output = import.args(["import", "appendonly.aof", "--persistence", "aof_only"]).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let node = TestNode::start_in(&directory, with(&["--persistence", "aof_only"]));
    for (database, value) in [("1", "(nil)"), ("5", "5"), ("9", "5"), ("db100", "100"), ("db63", "63")] {
        expect(&mut node.client(), &[(&format!("SELECT {database}"), "OK"), ("GET k", value)]);
    }
}
