//! What a node reports about value compression: `INFO`, `/stats`, `PREFIXES`, metrics, events and findings.

use hypercache_test_support::{TestNode, wait_until};

use crate::support::compression_reports::{STATS, event, finding, info, number, pattern, write_pages};
use crate::support::costs::words;
use crate::support::counting::Metrics;

const WITH_DEBUG: &str = "security: {enable_debug_command: local}";

#[test]
fn every_report_has_the_same_saving() {
    let node = TestNode::configured(WITH_DEBUG);
    assert!(node.query("INFO memory").contains("value_compression:auto\r\nvalue_compression_active:0\r\n"));
    node.query("DEBUG COMPRESSION FORCE; RPUSH list:1 a");
    write_pages(&node, 0..50);
    wait_until("the pages are compressed", || info(&node)["keys"] == 50.0);
    let why = node.get("/api/why/page:1").json();
    assert!(number(&why["uncompressed_bytes"]) > 2.0 * number(&why["size_bytes"]), "{why}");
    assert!(node.get("/api/why/list:1").json()["uncompressed_bytes"].is_null());

    let (info, metrics, stats) = (info(&node), Metrics::of(&node), node.get("/stats").json());
    let saved = info["saved_bytes"];
    assert!(saved > 50_000.0 && info["ratio"] > 2.0, "{info:?}");
    assert_eq!(saved, info["uncompressed_bytes"] - info["bytes"] - info["dictionary_bytes"]);
    assert_eq!(number(&stats["memory"][STATS]["saved_bytes"]), saved);
    assert_eq!(number(&stats["stores"][0][STATS]["saved_bytes"]), saved);
    assert_eq!(metrics.sum("store_compression_saved_bytes", &["default"]), saved);
    assert_eq!(metrics.sum("store_compression_keys", &["compressed"]), 50.0);
    let mut client = node.client();
    for (command, field) in [("STORE INFO 0", "saved-bytes"), ("MEMORY STATS", "compression.saved.bytes")] {
        let reply = words(&client.run(command));
        assert!(reply.contains(&format!(" {field} {saved} ")), "{reply}");
    }

    let by_keys = info["uncompressed_bytes"] - info["bytes"];
    wait_until("the census has the saving", || number(&pattern(&node, "page:*")["saved_bytes"]) == by_keys);
    assert_eq!(pattern(&node, "list:*")["saved_bytes"], 0);
    let reply = words(&client.run("PREFIXES BY SAVED COUNT 1"));
    assert!(
        reply.contains("page:*") && reply.contains(&format!("store default saved-bytes {saved} ")),
        "{reply}"
    );
    node.query("STORE CREATE other");
    let reply = node.query("ACL SETUSER guest on >pw ~* +@all db=other; AUTH guest pw; PREFIXES");
    assert!(reply.contains("other") && !reply.contains("default"), "{reply}");
}

#[test]
fn a_damaged_value_is_logged_without_its_key_and_diagnosed() {
    let node = TestNode::configured(WITH_DEBUG);
    node.query("DEBUG COMPRESSION FORCE");
    write_pages(&node, 0..1);
    wait_until("the page is compressed", || info(&node)["keys"] == 1.0);
    assert!(node.query("DEBUG COMPRESSION DAMAGE page:0; GET page:0").contains("damaged"));
    let line = event(&node, "compression-value-damaged");
    assert!(line["log.level"] == "ERROR" && line["hypercache.key.hash"].is_string(), "{line}");
    let finding = finding(&node, "value-damaged");
    assert_eq!(finding["severity"], "critical");
    assert!(!format!("{line}{finding}").contains("page:0"));
    assert!(Metrics::of(&node).sum("store_compression_damaged_total", &["default"]) >= 1.0);
}
