//! Budgets that a node cannot honour are refused or reported.

use hypercache_test_support::{TestNode, temp_dir, wait_for};

use crate::support::culprits::{evidence, findings, from};
use crate::support::databases::setting;
use crate::support::protected_prefixes::{KEYS_PER_MB, MB, run, try_write, write};

const OVER: &str = "more than the capacity";
const SHARED: &str = "of shared memory";

/// A node of 20 MB, with these stores after the default store.
fn node(stores: &str) -> TestNode {
    TestNode::configured(&format!("cache: {{max_memory: 20MB, value_compression: no}}\nstores: [{stores}]"))
}

#[track_caller]
fn expect(node: &TestNode, rows: &[(&str, &str)]) {
    for (command, expected) in rows {
        let reply = node.query(command);
        assert!(reply.contains(expected), "{command}: {reply}");
    }
}

#[test]
fn a_change_that_harms_a_budget_is_refused() {
    let node = node("{name: default, eviction: lru}, {name: jobs, max_memory: 8MB}");
    write(&mut node.client(), "page:", 0..14 * KEYS_PER_MB);
    expect(
        &node,
        &[
            ("STORE CREATE more MAXMEMORY 13mb", OVER),
            ("STORE ALTER jobs MAXMEMORY 21mb", OVER),
            ("CONFIG SET maxmemory 7mb", OVER),
            ("CONFIG SET maxmemory 40mb;STORE ALTER jobs MAXMEMORY 30mb;CONFIG UNSET maxmemory", OVER),
            ("STORE ALTER jobs MAXMEMORY 8mb;CONFIG UNSET maxmemory", "OK"),
            ("STORE ALTER default EVICTION none", SHARED),
            ("CONFIG SET maxmemory-policy volatile-lru", SHARED),
            ("CONFIG SET no-evict-prefixes page:", SHARED),
            ("CONFIG SET no-evict-prefixes page:2", "OK"),
            ("STORE ALTER jobs MAXMEMORY 5mb;STORE ALTER default EVICTION none", "OK"),
            ("STORE CREATE more MAXMEMORY 2mb", SHARED),
            ("ACL SETUSER team on nopass ~* +@all db=jobs", "OK"),
            ("AUTH team x;STORE ALTER jobs MAXMEMORY 5121kb", "NOPERM Only a user"),
            ("AUTH team x;STORE ALTER jobs MAXMEMORY 0", "NOPERM Only a user"),
            ("AUTH team x;STORE DROP jobs", "NOPERM Only a user"),
            ("AUTH team x;STORE ALTER jobs MAXMEMORY 1mb TTL 1h", "OK"),
            // Only the first database can copy this budget.
            ("FLUSHALL;STORE ALTER default MAXMEMORY 8mb;SELECT 5;SELECT 6", "OK"),
        ],
    );
    let budgets = ["jobs", "0", "5", "6"].map(|store| setting(&node, store, "budget-bytes"));
    assert_eq!(budgets, [MB, 8 * MB, 8 * MB, 0].map(|bytes| bytes.to_string()));
    let refused = node.request("POST", "/api/stores").json(r#"{"name": "more", "max_memory": "4MB"}"#).send();
    assert!(refused.text().contains(OVER), "{}", refused.text());
}

#[test]
fn a_configuration_that_exceeds_the_capacity_is_scaled_down_and_reported() {
    let node = node("{name: a, max_memory: 30MB}, {name: b, max_memory: 10MB}");
    let found = findings(&node);
    assert!(found.len() == 1 && found[0]["evidence"].to_string().contains("scaled down"), "{found:?}");
    assert!(setting(&node, "b", "budget-bytes").parse::<u64>().unwrap() <= 5 * MB);
    expect(&node, &[("STORE ALTER b MAXMEMORY 11mb", OVER), ("STORE ALTER a MAXMEMORY 20mb TTL 1h", "OK")]);
    run(&mut node.client(), "STORE ALTER a MAXMEMORY 5mb");
    assert_eq!(findings(&node), [] as [serde_json::Value; 0]);
}

#[test]
fn full_shared_memory_is_one_incident_that_names_its_writer() {
    let node = node("{name: sessions, max_memory: 5MB}, {name: jobs, max_memory: 2MB}, {name: images}");
    let (mut victim, mut writer) = (from(2, &node), from(3, &node));
    write(&mut victim, "config:", 0..KEYS_PER_MB);
    run(&mut writer, "SELECT images");
    assert!(!try_write(&mut writer, "image:", 0..14 * KEYS_PER_MB).is_empty());
    assert_eq!(try_write(&mut victim, "config:", 100..101).len(), 1);
    run(&mut victim, "SELECT sessions");
    write(&mut victim, "session:", 0..KEYS_PER_MB);
    let found = wait_for("the writer is named", || {
        let found = node.get("/api/diagnose").json()["findings"].as_array().unwrap().clone();
        (found[0]["actor"]["host"] == "127.0.0.3").then_some(found)
    });
    assert_eq!(found.len(), 1, "{found:?}");
    assert!(evidence(&found, "store-full", "images").unwrap().contains("shared memory"));
}

#[test]
fn a_restore_respects_the_budgets_and_the_shared_memory() {
    let (work, source) = (temp_dir(), node("{name: jobs, max_memory: 8MB}"));
    write(&mut source.client(), "k", 0..6 * KEYS_PER_MB);
    let file = work.path().join("all.hcb").display().to_string();
    source.cli(&["backup", &file]).success();
    for (stores, refusal) in [
        ("{name: other, max_memory: 13MB}", Some(OVER)),
        ("{name: other, max_memory: 7MB}", Some("the shared memory")),
        ("{name: other, max_memory: 7MB}, {name: jobs, max_memory: 2MB}", None),
        // The keys that it replaces leave no room for the new budget.
        ("{name: other}", None),
    ] {
        let target = node(stores);
        try_write(&mut target.client(), "old", 0..14 * KEYS_PER_MB);
        let outcome = target.cli(&["restore", &file, "--replace"]);
        assert!(refusal.map_or(outcome.is_success(), |it| outcome.text().contains(it)), "{}", outcome.text());
        assert_eq!(target.query("EXISTS old0") == "1", refusal.is_some(), "{stores}");
    }
}
