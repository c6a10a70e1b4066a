//! When values are compressed, and when their dictionaries are freed.

use hypercache_test_support::{TestNode, wait_until};

use super::page;
use crate::support::compression::lifetime::ALWAYS;
use crate::support::compression::{
    LIMIT, compressed_keys, configured, info, limited, order, read, try_write, used,
    wait_for_compressed_keys, write,
};
use crate::support::databases::expect;

fn dictionaries(node: &TestNode) -> u64 {
    info(node, "value_compression_dictionaries")
}

#[test]
fn auto_starts_at_half_of_the_limit() {
    let node = configured(&limited("lru", LIMIT));
    write(&node, order, 0..250);
    // Once a later write to another store is compressed, the first store has had its turn.
    let mut other = node.client();
    expect(&mut other, &[("STORE CREATE other VALUECOMPRESSION yes INDEX 1", "1"), ("SELECT 1", "OK")]);
    assert_eq!(try_write(&mut other, page, 0..10), 0);
    wait_until("the other store is compressed", || compressed_keys(&node) >= 10);
    assert!((LIMIT / 3..LIMIT / 2).contains(&used(&node)), "{}", used(&node));
    assert_eq!(compressed_keys(&node), 10);

    write(&node, order, 250..400);
    wait_for_compressed_keys(&node, 410);
    assert!(used(&node) < LIMIT / 3, "{}", used(&node));
}

#[test]
fn a_dictionary_follows_its_values_and_is_freed_with_them() {
    let node = configured(ALWAYS);
    let (mut first, mut second, mut named) = (node.client(), node.client(), node.client());
    expect(&mut named, &[("STORE CREATE named INDEX 1", "1"), ("SELECT 1", "OK")]);
    expect(&mut second, &[("SELECT 2", "OK")]);
    write(&node, order, 0..300);
    assert_eq!([try_write(&mut second, page, 0..300), try_write(&mut named, order, 0..300)], [0, 0]);
    wait_for_compressed_keys(&node, 900);
    wait_until("each store has its own dictionary", || dictionaries(&node) == 3);

    expect(&mut first, &[("SWAPDB 0 2", "OK"), ("MOVE page:0 2", "1"), ("COPY page:1 copy DB 2", "1")]);
    assert_eq!([read(&mut first, page, 0..300), read(&mut second, order, 0..300)], [299, 300]);
    expect(&mut first, &[("FLUSHDB", "OK"), ("STORE DROP named", "OK")]);
    expect(&mut second, &[("GET page:0", &page(0).1), ("GET copy", &page(1).1)]);
    wait_until("one dictionary is left", || dictionaries(&node) == 1);
    assert_eq!(read(&mut second, order, 0..300), 300);

    expect(&mut first, &[("FLUSHALL", "OK")]);
    for field in ["keys", "bytes", "dictionaries", "dictionary_bytes"] {
        assert_eq!(info(&node, &format!("value_compression_{field}")), 0, "{field}");
    }
    write(&node, page, 0..300);
    wait_for_compressed_keys(&node, 300);
}
