//! The store setting `value_compression`: how it is set, inherited, persisted and restored.

use std::path::Path;

use hypercache_test_support::{Outcome, TestNode, hypercache, temp_dir};
use serde_json::Value;

use crate::support::databases::expect;
use crate::support::store_compression::settings;

#[track_caller]
fn run_cli(directory: &Path, line: &str, node: &TestNode) -> String {
    let url = format!("http://{}", node.http);
    let outcome = Outcome::of(hypercache(directory).args(line.split(' ')).args(["--url", &url]));
    assert!(outcome.is_success(), "{line}: {}", outcome.text());
    outcome.text()
}

#[test]
fn config_set_changes_the_numbered_databases_and_store_alter_one_store() {
    let node = TestNode::configured("cache: {value_compression: false}");
    let mut client = node.client();
    expect(
        &mut client,
        &[("STORE CREATE a INDEX 1", "1"), ("STORE CREATE b valuecompression AUTO INDEX 2", "2")],
    );
    expect(
        &mut client,
        &[("SELECT 3", "OK"), ("CONFIG SET value-compression YES", "OK"), ("SELECT 4", "OK")],
    );
    assert_eq!(settings(&node, "0 a b 3 4"), "yes no auto yes yes");
    assert!(client.text("CONFIG GET value-compression").contains("yes"));
    for (command, reason) in [
        ("CONFIG SET value-compression zstd", "must be one of the following: no, auto, yes"),
        ("CONFIG SET value-compression no maxmemory much", "maxmemory"),
        ("STORE ALTER a VALUECOMPRESSION zstd", "expected one of no, auto, yes"),
        ("STORE ALTER a VALUECOMPRESSION yes VALUE-COMPRESSION auto", "more than once"),
    ] {
        let reply = client.text(command);
        assert!(reply.starts_with("ERR") && reply.contains(reason), "{command}: {reply}");
    }
    assert_eq!(settings(&node, "0 a"), "yes no");
    expect(
        &mut client,
        &[("CONFIG UNSET value-compression", "OK"), ("STORE ALTER 3 VALUECOMPRESSION auto", "OK")],
    );
    assert_eq!(settings(&node, "0 a b 3 4"), "no no auto auto no");
}

#[test]
fn the_http_api_takes_words_and_booleans() {
    let node = TestNode::start();
    for (method, path, body, status, expected) in [
        ("POST", "/api/stores", r#"{"name": "a", "value_compression": "yes"}"#, 201, "yes"),
        ("PATCH", "/api/stores/a", r#"{"value_compression": false}"#, 200, "no"),
        ("PATCH", "/api/stores/a", r#"{"value_compression": "lz4"}"#, 400, "no"),
        ("PATCH", "/api/stores/a", r#"{"value_compression": "auto"}"#, 200, "auto"),
    ] {
        assert_eq!(node.request(method, path).json(body).send().status, status, "{body}");
        let store: Value = serde_json::from_slice(&node.request("GET", "/api/stores/a").send().body).unwrap();
        assert_eq!(store["value_compression"], expected, "{body}");
    }
}

#[test]
fn after_a_restart_only_inherited_settings_follow_the_configuration() {
    let directory = temp_dir();
    let start = |value: &str| {
        TestNode::start_in(&directory, |command| {
            command.args(["--persistence", "aof_only"]).env("HYPERCACHE_VALUE_COMPRESSION", value);
        })
    };
    let mut node = start("yes");
    expect(&mut node.client(), &[("STORE CREATE a INDEX 1", "1"), ("SELECT 2", "OK"), ("SELECT 3", "OK")]);
    expect(&mut node.client(), &[("STORE ALTER 3 VALUECOMPRESSION no", "OK")]);
    for (value, expected) in [("auto", "auto yes auto no"), ("yes", "yes yes yes no")] {
        node.kill();
        node = start(value);
        assert_eq!(settings(&node, "0 a 2 3"), expected);
    }
}

#[test]
fn a_restore_creates_stores_with_their_setting() {
    let (work, source) = (temp_dir(), TestNode::start());
    let mut client = source.client();
    expect(
        &mut client,
        &[
            ("SET k v", "OK"),
            ("STORE CREATE a INDEX 1", "1"),
            ("STORE CREATE b VALUECOMPRESSION yes INDEX 2", "2"),
        ],
    );
    expect(
        &mut client,
        &[("SELECT 3", "OK"), ("SELECT 4", "OK"), ("STORE ALTER 4 VALUECOMPRESSION yes", "OK")],
    );
    run_cli(work.path(), "backup all.hcb", &source);
    let target = TestNode::configured("cache: {value_compression: no}");
    let output = run_cli(work.path(), "restore all.hcb", &target);
    assert_eq!(settings(&target, "0 a b 3 4"), "no auto yes no yes");
    assert!(output.contains("has value_compression no on the target instead of auto"), "{output}");
}

#[test]
fn a_backup_that_fits_only_compressed_is_restored() {
    let (work, source) = (temp_dir(), TestNode::start());
    let mut client = source.client();
    let value = |number: usize| format!(r#"{{"id":{number},"state":"shipped"}},"#).repeat(60);
    for first in (0..3000).step_by(100) {
        let pairs: Vec<_> = (first..first + 100).map(|at| format!("order:{at} {}", value(at))).collect();
        assert_eq!(client.text(&format!("MSET {}", pairs.join(" "))), "OK");
    }
    run_cli(work.path(), "backup all.hcb", &source);
    let target = TestNode::configured("cache: {max_memory: 2MB, eviction_policy: lru}");
    let output = run_cli(work.path(), "restore all.hcb", &target);
    assert!(output.contains("fits only if the target compresses"), "{output}");
    expect(&mut target.client(), &[("DBSIZE", "3000"), ("GET order:7", &value(7))]);
}
