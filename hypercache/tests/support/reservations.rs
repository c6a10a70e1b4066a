//! A request that would exceed `node.memory_limit` is refused, changes nothing, and never takes the process past the
//! limit.

use hypercache_data::rdb::payload;
use hypercache_resp::frame::Frame;
use hypercache_test_support::{Client, TestNode, text};

pub const MB: usize = 1 << 20;

/// The memory limit in bytes. A debug build needs more for its code.
pub fn limit() -> u64 {
    (*crate::support::memory::IDLE_BYTES + (112 << 20)).max(160 << 20)
}

#[track_caller]
pub fn assert_within_limit(node: &TestNode, after: &str) {
    assert_within(limit(), node, after);
}

#[track_caller]
pub fn assert_within(limit: u64, node: &TestNode, after: &str) {
    let peak = node.resident_bytes_max() >> 20;
    assert!(peak < limit >> 20, "a peak of {peak} MiB after {after:.100}");
}

pub fn is_oom(reply: &Frame) -> bool {
    matches!(reply, Frame::Error(text) if text.starts_with(b"OOM "))
}

#[track_caller]
pub fn accept<B: AsRef<[u8]>>(client: &mut Client, command: &[B]) {
    let reply = client.command(command);
    assert!(!matches!(reply, Frame::Error(_)), "{}: {}", command[0].as_ref().escape_ascii(), text(&reply));
}

/// The words of a command. A script is one word, and has no keys.
pub fn words(line: &str) -> Vec<&str> {
    line.strip_prefix("EVAL ").map_or_else(|| line.split(' ').collect(), |script| vec!["EVAL", script, "0"])
}

#[track_caller]
pub fn refuse(node: &TestNode, client: &mut Client, line: &str) {
    refuse_within(limit(), node, client, line);
}

#[track_caller]
pub fn refuse_within(limit: u64, node: &TestNode, client: &mut Client, line: &str) {
    let reply = client.command(&words(line));
    assert!(is_oom(&reply), "{line:.100}: {:.200}", text(&reply));
    assert_within(limit, node, line);
}

/// Writes the keys that `amplifying` uses.
pub fn prepare(client: &mut Client) {
    let value = "v".repeat(MB);
    accept(client, &["MSET", "big", &value, "medium", &value[..60_000]]);
    accept(client, &["SADD", "set", &value]);
    accept(client, &["HSET", "hash", "f", &value]);
    accept(client, &["ZADD", "zset", "1", &value]);
    accept(client, &["XADD", "stream", "1-1", "f", &value]);
    accept(client, &words("XGROUP CREATE stream g 0"));
    accept(client, &words(&format!("RPUSH list{}", " big".repeat(5000))));
}

/// Short commands that need far more memory than the limit.
pub fn amplifying() -> Vec<String> {
    let references = "EVAL local s, t = redis.call('GET', 'big'), {} for i = 1, 5000 do t[i] = s end";
    let fixed = [
        "SETBIT new 4294967295 1",
        "SETRANGE big 500000000 x",
        "BITFIELD new SET u8 0 1 SET u8 4000000000 1",
        "BF.RESERVE new 0.01 300000000",
        "BF.INSERT new CAPACITY 300000000 ITEMS a",
        "CF.RESERVE new 200000000",
        "CF.INSERT new CAPACITY 200000000 ITEMS a",
        "SORT_RO list BY nosort GET *",
        "SORT list BY nosort GET *",
        "SORT list BY nosort GET * STORE new",
        "SORT list BY * ALPHA",
        "SRANDMEMBER set -5000",
        "SRANDMEMBER set -16000000",
        "HRANDFIELD hash -5000 WITHVALUES",
        "ZRANDMEMBER zset -5000",
        "EVAL local s = 'x' while true do s = s .. s end",
        "EVAL local s, t = redis.call('GET', 'medium'), {} for i = 1, 5000 do t[i] = s .. i end",
        "EVAL return redis.call('SETBIT', 'new', 4294967295, 1)",
    ];
    let built = [
        format!("MGET{}", " medium".repeat(5000)),
        format!("MGET{}", " big".repeat(5000)),
        format!("HMGET hash{}", " f".repeat(500)),
        format!("HGETEX hash PX 1 FIELDS 500{}", " f".repeat(500)),
        format!("XREAD STREAMS{}{}", " stream".repeat(500), " 0".repeat(500)),
        format!("XCLAIM stream g c 0{} FORCE", " 1-1".repeat(500)),
        format!("{references} return t"),
        format!("{references} return #cmsgpack.pack(t)"),
        format!("{references} return #struct.pack(string.rep('s', 400), unpack(t))"),
        format!("{references} return redis.call('RPUSH', 'new', unpack(t, 1, 400))"),
    ];
    fixed.into_iter().map(str::to_owned).chain(built).collect()
}

/// A `DUMP` payload of 2 MB that holds a string of 185 MB.
pub fn compressed_payload() -> Vec<u8> {
    const RUNS: u32 = 700_000;
    let mut bytes = vec![0, 0xc3];
    for length in [2 + 3 * RUNS, 1 + 264 * RUNS] {
        bytes.push(0x80);
        bytes.extend(length.to_be_bytes());
    }
    bytes.extend([0, b'x']);
    bytes.extend([0xe0, 0xff, 0].repeat(RUNS as usize));
    payload::sealed(bytes, payload::VERSION)
}

/// Checks the amplifying commands, which `node` executes.
pub fn refuses_amplification(node: &TestNode, client: &mut Client) {
    amplifying().iter().for_each(|line| refuse(node, client, line));
    assert!(is_oom(&client.command(&[b"RESTORE", &b"new"[..], b"0", &compressed_payload()])));
    assert_eq!(client.text("EXISTS new"), "0");
    for line in ["STRLEN big", "HSTRLEN hash f"] {
        assert_eq!(client.text(line), MB.to_string());
    }
    assert_eq!(client.run("XPENDING stream g - + 1"), Frame::Array(Vec::new()));
    for line in
        ["SRANDMEMBER set -3", "SETBIT fits 40000000 1", "DEL fits", "EVAL return string.rep('x', 1e6)"]
    {
        accept(client, &words(line));
    }
    assert_within_limit(node, "RESTORE");
}

/// Sends a `SET` with a value of `megabytes` MiB.
pub fn set_large(client: &mut Client, megabytes: usize) -> Frame {
    client.send(format!("*3\r\n$3\r\nSET\r\n$5\r\nlarge\r\n${}\r\n", megabytes * MB));
    let piece = vec![b'x'; MB];
    (0..megabytes).for_each(|_| client.send(&piece));
    client.send("\r\n");
    client.reply()
}
