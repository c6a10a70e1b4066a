//! Checks that `DUMP` payloads of a node and of Redis can be restored in the other.

use hypercache_data::rdb::payload;
use hypercache_resp::frame::Frame;
use hypercache_test_support::edge_values::{FORMS, boundary_integers, near_integers};
use hypercache_test_support::{REDIS_7, TestNode};

use crate::support::against_redis::{Pair, start_peer, words};

/// The RDB version that Redis 7.0 writes, and the newest that it accepts.
const REDIS_7_0_VERSION: u16 = 10;
/// The last type that Redis 7.0 knows.
const REDIS_7_0_TYPE_MAX: u8 = 19;

/// A key's name, a command that reads it, and the commands that create it. The name indicates its type and encoding.
type TestKey = (&'static str, &'static str, Vec<Vec<Vec<u8>>>);

pub fn keys() -> Vec<TestKey> {
    let each =
        |count: i64, line: &dyn Fn(i64) -> String| (0..count).map(|n| words(&line(n))).collect::<Vec<_>>();
    let long = "a text that repeats, a text that repeats. ".repeat(40);
    let noise: String = (0..3000_u32)
        .map(|n| char::from(b'!' + (n.wrapping_mul(n).wrapping_mul(7919) % 89) as u8))
        .filter(|c| *c != '"' && *c != '\\')
        .collect();
    let integers = boundary_integers().join(" ");
    let ids = FORMS.iter().flat_map(|(_, form)| (0..5).map(form));
    let ids = near_integers().into_iter().chain(ids).collect::<Vec<_>>().join(" ");
    vec![
        ("list:edges", "LRANGE list:edges 0 -1", vec![words(&format!("RPUSH list:edges {integers} {ids}"))]),
        ("set:edges", "SMEMBERS set:edges", vec![words(&format!("SADD set:edges {integers}"))]),
        ("hash:edges", "HGETALL hash:edges", vec![words(&format!("HSET hash:edges {ids} 1 {ids} 2"))]),
        ("text", "GET text", vec![words("SET text bar")]),
        ("text:empty", "GET text:empty", vec![words("SET text:empty \"\"")]),
        ("text:long", "GET text:long", vec![words(&format!("SET text:long \"{long}\""))]),
        ("text:noise", "GET text:noise", vec![words(&format!("SET text:noise \"{noise}\""))]),
        ("text:bytes", "GET text:bytes", vec![words("SET text:bytes \"\\x00\\xff\\x80\"")]),
        ("number:8", "GET number:8", vec![words("SET number:8 -128")]),
        ("number:16", "GET number:16", vec![words("SET number:16 32767")]),
        ("number:32", "GET number:32", vec![words("SET number:32 -2147483648")]),
        ("number:64", "GET number:64", vec![words("SET number:64 9223372036854775807")]),
        ("appended", "GET appended", vec![words("SET appended 12"), words("APPEND appended 3")]),
        ("list", "LRANGE list 0 -1", vec![words("RPUSH list a 1 -5 200 70000 5000000000 \"\" b")]),
        ("list:many", "LRANGE list:many 0 -1", each(3000, &|n| format!("RPUSH list:many element:{n}"))),
        (
            "list:long",
            "LRANGE list:long 0 -1",
            each(20, &|n| format!("LPUSH list:long \"{}{n}\" {n}", "x".repeat(70 * n as usize))),
        ),
        ("set:integers", "SMEMBERS set:integers", vec![words("SADD set:integers 5 -3 300")]),
        ("set:wide", "SMEMBERS set:wide", vec![words("SADD set:wide 5 -3 300 70000 9223372036854775807")]),
        ("set:mixed", "SMEMBERS set:mixed", vec![words("SADD set:mixed a b 3 -70000")]),
        ("set:many", "SMEMBERS set:many", each(700, &|n| format!("SADD set:many member:{n}"))),
        (
            "set:numbers",
            "SMEMBERS set:numbers",
            each(700, &|n| format!("SADD set:numbers {}", n * 1_000_003)),
        ),
        (
            "zset",
            "ZRANGE zset 0 -1 WITHSCORES",
            vec![words("ZADD zset 1 a -2.5 b inf c -inf d 1e300 e 0.1 5 3 f")],
        ),
        (
            "zset:many",
            "ZRANGE zset:many 0 -1 WITHSCORES",
            each(300, &|n| format!("ZADD zset:many {}.25 member:{n}", n % 17)),
        ),
        ("hash", "HGETALL hash", vec![words("HSET hash f 1 g two 3 \"\" \"\" x")]),
        ("hash:many", "HGETALL hash:many", each(600, &|n| format!("HSET hash:many field:{n} {n}"))),
        ("hash:long", "HGETALL hash:long", vec![words(&format!("HSET hash:long f \"{long}\""))]),
        ("hll", "PFCOUNT hll", vec![words("PFADD hll a b c d e f g h")]),
    ]
}

fn bulk(frame: Frame) -> Vec<u8> {
    let Frame::Bulk(bytes) = frame else { panic!("no payload: {frame:?}") };
    bytes.to_vec()
}

#[test]
fn values_dumped_in_one_are_restored_in_the_other() {
    let redis = start_peer(REDIS_7);
    let node = TestNode::start();
    let mut pair = Pair::connect(&redis, &node, "HELLO 3");
    let mut restored = 0;
    for (key, read, writes) in keys() {
        for write in writes {
            let [expected, got] = pair.send(&write);
            assert_eq!(expected, got, "{key}");
        }
        let [content, same] = pair.send(&words(read));
        assert_eq!(content, same, "{key}");
        let [from_redis, from_node] = pair.send(&words(&format!("DUMP {key}"))).map(bulk);
        let opened = payload::opened(&from_node).expect("the node's payload has a valid checksum");
        let payloads = [payload::sealed(opened.to_vec(), REDIS_7_0_VERSION), from_redis];
        for (payload, at_redis) in payloads.into_iter().zip([true, false]) {
            if payload[0] > REDIS_7_0_TYPE_MAX {
                continue;
            }
            let restore = [&b"RESTORE"[..], key.as_bytes(), b"0", &payload, b"REPLACE"].map(<[u8]>::to_vec);
            let client = if at_redis { &mut pair.redis } else { &mut pair.node };
            assert_eq!(
                client.command(&restore),
                Frame::Simple("OK".into()),
                "{key}, restored at redis: {at_redis}"
            );
            restored += 1;
        }
        let replies = pair.send(&words(read));
        assert_eq!(replies, [content.clone(), content], "{key}");
        // Redis 7.2 has list and set encodings that 7.0 lacks, and `PFCOUNT` changes the string's encoding in Redis.
        if !key.starts_with("list") && !["set:mixed", "hll"].contains(&key) {
            let [expected, got] = pair.send(&words(&format!("OBJECT ENCODING {key}")));
            assert_eq!(expected, got, "{key}");
        }
    }
    assert!(restored > 40, "only {restored} payloads were restored");
}

/// Short values are not compressed, so the payloads differ only in version and checksum.
#[test]
fn short_values_are_dumped_with_the_same_bytes() {
    let redis = start_peer(REDIS_7);
    let node = TestNode::start();
    let mut pair = Pair::connect(&redis, &node, "HELLO 2");
    for line in [
        "SET k bar",
        "SET k 12345",
        "SET k -3000000000",
        "RPUSH k a 1",
        "SADD k 1 -2 300",
        "ZADD k 1.5 a",
        "ZADD k 3 a -inf b",
        "HSET k f 1",
    ] {
        pair.send(&words("DEL k"));
        pair.send(&words(line));
        let [expected, got] = pair.send(&words("DUMP k")).map(bulk);
        assert_eq!(expected[..expected.len() - 10], got[..got.len() - 10], "{line}");
    }
}

#[test]
fn modules_are_refused() {
    let node = TestNode::start();
    let module = payload::sealed(vec![7, 0x81, 1, 2, 3, 4, 5, 6, 7, 8, 0], REDIS_7_0_VERSION);
    let restore = [&b"RESTORE"[..], b"k", b"0", &module].map(<[u8]>::to_vec);
    assert_eq!(node.client().command(&restore), Frame::Error("ERR Bad data format".into()));
}

/// Redis 7.0 cannot read the stream type that Redis 7.2 and the node write, so only one direction is tested.
#[test]
fn a_stream_of_redis_is_restored_with_its_groups() {
    let redis = start_peer(REDIS_7);
    let node = TestNode::start();
    let mut pair = Pair::connect(&redis, &node, "HELLO 2");
    let entries = (1..300).map(|number| format!("XADD k {number}-1 f {number} g text"));
    let others = [
        "XADD k 500-* f a other b",
        "XDEL k 7-1",
        "XDEL k 1-1",
        "XGROUP CREATE k idle $",
        "XGROUP CREATE k busy 0",
        "XREADGROUP GROUP busy one COUNT 3 STREAMS k >",
        "XREADGROUP GROUP busy two COUNT 2 STREAMS k >",
        "XACK k busy 3-1",
        "XGROUP CREATECONSUMER k busy three",
    ];
    for line in entries.chain(others.map(str::to_owned)) {
        pair.redis.run(&line);
    }
    let dumped = bulk(pair.redis.run("DUMP k"));
    let restore = [&b"RESTORE"[..], b"k", b"0", &dumped].map(<[u8]>::to_vec);
    assert_eq!(pair.node.command(&restore), Frame::Simple("OK".into()));
    for line in [
        "XLEN k",
        "XRANGE k - +",
        "XREVRANGE k + - COUNT 5",
        "XINFO GROUPS k",
        "XPENDING k busy",
        "XADD k 600-1 f v",
        "XTRIM k MAXLEN ~ 100",
        "XLEN k",
        "XREADGROUP GROUP busy one STREAMS k 0",
        "XREADGROUP GROUP busy two COUNT 200 STREAMS k >",
        "XADD k 5-1 f v",
    ] {
        let [expected, got] = pair.send(&words(line));
        assert_eq!(expected, got, "{line}");
    }
}
