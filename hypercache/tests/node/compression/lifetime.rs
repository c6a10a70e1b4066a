//! When values are compressed, and when their dictionaries are freed.

use hypercache_test_support::{text, wait_until};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::is_compressed;
use crate::support::compression::lifetime::ALWAYS;
use crate::support::compression::{
    compressed_keys, configured, order, read, wait_for_compressed_keys, write,
};
use crate::support::databases::expect;

#[test]
fn yes_compresses_each_kind_of_value_unless_it_is_hot_appended_or_random() {
    let node = configured(ALWAYS);
    let (mut client, value) = (node.client(), order(0).1);
    let mut random = StdRng::seed_from_u64(1);
    let noise: Vec<u8> = (0..1500).map(|_| random.random()).collect();
    assert_eq!(text(&client.command(&[&b"SET"[..], b"random", &noise])), "OK");
    client.query(&format!("SET hot {value}; SET appended {value}; APPEND appended more"));
    client.query(&format!("JSON.SET document $ {value}; HSET hash items {value}"));
    let document = client.text("JSON.GET document");
    write(&node, order, 0..200);
    wait_until("the cold values are compressed", || {
        assert_eq!(client.text("GET hot"), value);
        let is_done = compressed_keys(&node) >= 202;
        is_done && ["document", "hash"].iter().all(|key| is_compressed(&mut client, key))
    });
    // A stalled client may have let it cool down.
    (0..3).for_each(|_| assert_eq!(client.text("GET hot"), value));
    for key in ["hot", "appended", "random"] {
        assert!(!is_compressed(&mut client, key), "{key}");
    }
    expect(&mut client, &[("JSON.GET document", &document), ("HGET hash items", &value)]);

    assert!(is_compressed(&mut client, "order:1"));
    (0..3).for_each(|_| assert_eq!(read(&mut client, order, 1..2), 1));
    assert!(!is_compressed(&mut client, "order:1"), "repeated reads expand a value");
}

#[test]
fn dump_returns_the_same_bytes() {
    let node = configured("");
    let (mut client, value) = (node.client(), order(0).1);
    write(&node, order, 0..100);
    client.query(&format!("JSON.SET document $ {value}; HSET small a 1 b {} c -7", &value[..60]));
    client.query(&format!("HSET large items {value} count 12"));
    let mut observe = || {
        let commands = ["DUMP", "OBJECT ENCODING", "TYPE", "DEBUG DIGEST-VALUE"];
        let keys = ["order:1", "document", "small", "large"];
        commands.map(|command| keys.map(|key| client.run(&format!("{command} {key}"))))
    };
    let raw = observe();
    node.query("DEBUG COMPRESSION FORCE");
    wait_for_compressed_keys(&node, 103);
    assert_eq!(observe(), raw);
}
