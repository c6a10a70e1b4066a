//! The placement and recovery of unsharded stores.

use std::collections::BTreeSet;

use hypercache_test_support::TestNode;

use crate::support::databases::expect;

pub const KEYS: usize = 200;

pub fn fill(node: &TestNode, store: &str, value: &str) {
    let pairs: String = (0..KEYS).map(|number| format!(" key:{number} {value}")).collect();
    expect(&mut node.client(), &[(&format!("SELECT {store}"), "OK"), (&format!("MSETNX{pairs}"), "1")]);
}

pub fn assert_filled(node: &TestNode, store: &str, value: &str) {
    let mut client = node.client();
    expect(&mut client, &[(&format!("SELECT {store}"), "OK"), ("DBSIZE", &KEYS.to_string())]);
    (0..KEYS).for_each(|number| assert_eq!(client.text(&format!("GET key:{number}")), value));
    let (mut cursor, mut scanned) = ("0".to_owned(), BTreeSet::new());
    loop {
        let page = client.query(&format!("SCAN {cursor}"));
        let mut lines = page.lines().map(str::to_owned);
        cursor = lines.next().unwrap();
        scanned.extend(lines);
        if cursor == "0" {
            break;
        }
    }
    assert_eq!(scanned.len(), KEYS);
}
