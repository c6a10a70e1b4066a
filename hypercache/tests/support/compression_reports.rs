//! What a node reports about value compression: `INFO`, `/stats`, `PREFIXES`, metrics, events and findings.

use std::collections::BTreeMap;
use std::ops::Range;

use hypercache_test_support::{TestNode, text, wait_for, wire};
use serde_json::Value;

pub const STATS: &str = "value_compression_stats";

/// Writes pages of about 2 KB that compress well.
pub fn write_pages(node: &TestNode, numbers: Range<u64>) {
    let page = |number: u64| {
        let row = |at: u64| {
            format!("<tr class=\"order\"><td>Item {}</td><td>in stock</td></tr>", (number + at) % 97)
        };
        wire(&["SET", &format!("page:{number}"), &(0..36).map(row).collect::<String>()])
    };
    let mut client = node.client();
    for numbers in numbers.collect::<Vec<_>>().chunks(100) {
        client.send(numbers.iter().copied().flat_map(page).collect::<Vec<_>>());
        numbers.iter().for_each(|_| assert_eq!(text(&client.reply()), "OK"));
    }
}

/// The numbers of `INFO memory` about compression, without their prefix.
pub fn info(node: &TestNode) -> BTreeMap<String, f64> {
    let page = node.query("INFO memory");
    let fields = page.lines().filter_map(|line| line.strip_prefix("value_compression_")?.split_once(':'));
    fields.filter_map(|(name, value)| Some((name.to_owned(), value.parse().ok()?))).collect()
}

pub fn pattern(node: &TestNode, prefix: &str) -> Value {
    let report = node.get("/api/prefixes").json();
    report["prefixes"]
        .as_array()
        .unwrap()
        .iter()
        .find(|it| it["prefix"] == prefix)
        .cloned()
        .unwrap_or_default()
}

pub fn finding(node: &TestNode, kind: &str) -> Value {
    wait_for(kind, || {
        let report = node.get("/api/diagnose").json();
        report["findings"].as_array().unwrap().iter().find(|it| it["kind"] == kind).cloned()
    })
}

pub fn event(node: &TestNode, action: &str) -> Value {
    wait_for(action, || node.lines("node").into_iter().find(|line| line["event.action"] == action))
}

pub fn number(value: &Value) -> f64 {
    value.as_f64().unwrap_or(0.0)
}
