//! A restore applies what the operator had set.

use hypercache_test_support::{TestNode, temp_dir};

use crate::support::client_rules::REFUSAL;

fn field(node: &TestNode, store: &str, name: &str) -> String {
    let info = node.query(&format!("STORE INFO {store}"));
    info.lines().skip_while(|line| *line != name).nth(1).unwrap().to_owned()
}

fn run(node: &TestNode, lines: &str) {
    let mut client = node.client();
    for line in lines.split("; ") {
        let reply = client.text(line);
        assert!(reply == "OK" || reply.parse::<u64>().is_ok(), "{line}: {reply}");
    }
}

#[test]
fn settings_rules_and_mutes_are_restored_but_not_merged() {
    let (work, source) = (temp_dir(), TestNode::configured("persistence: {mode: snapshot_only}"));
    run(
        &source,
        "CONFIG SET no-evict-prefixes job: maxmemory-policy allkeys-lru appendonly yes; SET job:1 v; \
         CONFIG SET maxmemory 64mb slowlog-max-len 7 protected-mode no; SELECT 3; SET k v; STORE ALTER 3 EVICTION none; \
         SELECT 4; RULE SET r COMMANDS keys DENY FOR 1h; DIAGNOSE MUTE big-value * 1h",
    );
    let file = work.path().join("all.hcb").display().to_string();
    source.cli(&["backup", &file]).success();
    let yaml = "cache: {max_memory: 0, default_ttl: 1h}\npersistence: {mode: snapshot_only}";
    let target = TestNode::configured(yaml);
    run(&target, "SELECT 4");

    target.cli(&["restore", &file, "--dry-run"]).success();
    target.cli(&["restore", &file, "--merge"]).success();
    assert_eq!((field(&target, "0", "eviction"), target.query("KEYS *")), ("none".into(), "job:1".into()));

    let output = target.cli(&["restore", &file, "--replace"]).text();
    assert!(!output.contains("warning") && output.contains("settings from the archive"), "{output}");
    for name in ["no-evict-prefixes", "maxmemory-policy", "appendonly", "maxmemory", "slowlog-max-len"] {
        let get = format!("CONFIG GET {name}");
        assert_eq!(target.query(&get), source.query(&get));
    }
    assert_eq!(target.query("CONFIG GET protected-mode"), "protected-mode\nyes");
    assert_eq!([target.query("TTL job:1"), target.query("KEYS *")], ["-1", REFUSAL]);
    assert_eq!(target.query("DIAGNOSE UNMUTE big-value *"), "1");
    // Only database 3 had a policy of its own.
    run(&target, "CONFIG SET maxmemory-policy allkeys-lfu");
    assert_eq!(["0", "3", "4"].map(|store| field(&target, store, "eviction")), ["lfu", "none", "lfu"]);

    let limited = TestNode::configured("cache: {max_memory: 32MB}");
    limited.cli(&["restore", &file]).success();
    assert_eq!(limited.query("CONFIG GET maxmemory"), format!("maxmemory\n{}", 32 << 20));
}
