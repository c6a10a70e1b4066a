//! Seeded data of every type, and a description of a server's data that can be compared.

use std::collections::BTreeMap;

use hypercache_resp::frame::Frame;
use hypercache_test_support::{Client, text, wire};

pub const LIBRARY: &str = "#!lua name=answers\nredis.register_function('answer', function() return 42 end)";

/// Every key by database and name, with its type, expiry time and value.
pub type Image = BTreeMap<(usize, Vec<u8>), String>;

/// Sends commands as a pipeline. None may fail.
pub fn pipeline<B: AsRef<[u8]>>(client: &mut Client, commands: &[Vec<B>]) -> Vec<Frame> {
    let mut replies = Vec::new();
    for batch in commands.chunks(200) {
        client.send(batch.iter().flat_map(|command| wire(command)).collect::<Vec<u8>>());
        for command in batch {
            let reply = client.reply();
            let name = String::from_utf8_lossy(command[0].as_ref());
            assert!(!matches!(reply, Frame::Error(_)), "{name}: {}", text(&reply));
            replies.push(reply);
        }
    }
    replies
}

pub fn run(client: &mut Client, lines: &[impl AsRef<str>]) -> Vec<Frame> {
    pipeline(client, &lines.iter().map(|line| line.as_ref().split(' ').collect()).collect::<Vec<_>>())
}

fn random(state: &mut u64) -> u64 {
    *state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
    *state >> 33
}

/// Fills a database with the types that Redis 7.0 has, in small and large encodings. A third of the keys have a TTL.
pub fn fill_common(client: &mut Client, database: usize, seed: u64) {
    let (mut state, mut lines) = (seed, vec![format!("SELECT {database}")]);
    for number in 0..84 {
        let key = format!("key:{seed}:{number}");
        let length = if number >= 77 { 600 } else { 1 + random(&mut state) % 8 };
        let mut items = |item: fn(u64, u64) -> String| {
            (0..length).map(|at| item(at, random(&mut state))).collect::<Vec<_>>().join(" ")
        };
        match number % 7 {
            0 => lines.push(format!("SET {key} {}", items(|_, value| value.to_string()).replace(' ', "-"))),
            1 => lines.push(format!("RPUSH {key} {}", items(|_, value| format!("e{value}")))),
            2 => lines.push(format!("SADD {key} {}", items(|_, value| value.to_string()))),
            3 => lines.push(format!("HSET {key} {}", items(|at, value| format!("f{at} {value}")))),
            4 => lines.push(format!("ZADD {key} {}", items(|at, value| format!("{value}.5 m{at}")))),
            5 => lines.push(format!("PFADD {key} {}", items(|_, value| value.to_string()))),
            _ => {
                lines.extend((1..5).map(|id| format!("XADD {key} {id}-1 field {id}")));
                lines.push(format!("XDEL {key} 2-1"));
                lines.push(format!("XGROUP CREATE {key} readers 0"));
                lines.push(format!("XREADGROUP GROUP readers ada COUNT 2 STREAMS {key} >"));
            }
        }
        if number % 3 == 0 {
            lines.push(format!("PEXPIREAT {key} {}", 4_000_000_000_000 + random(&mut state)));
        }
    }
    run(client, &lines);
    pipeline(client, &[vec![&b"SET"[..], b"\xff\x00 binary\r\n", b"\x00\xfe"], vec![b"SET", b"", b""]]);
}

/// The databases that `fill` uses. Index 2 stays unused.
pub const DATABASES: [usize; 5] = [0, 1, 3, 4, 9];
/// The index of the session store.
pub const SESSIONS: usize = 4;

/// Creates stores and databases, and fills them with every type.
pub fn fill(client: &mut Client) {
    run(client, &["SELECT 1"]);
    run(client, &["STORE CREATE pages MAXMEMORY 50mb EVICTION lfu TTL 2h PERSISTENCE disabled INDEX 3"]);
    run(client, &["STORE CREATE sessions EVICTION session TTL 30m INDEX 4"]);
    for database in [0, 1, 9] {
        fill_common(client, database, database as u64 + 1);
        let extensions = [
            "BF.MADD bloom a b c",
            "CF.ADD cuckoo a",
            "HSET timed a 1 b 2",
            "HPEXPIREAT timed 4000000000777 FIELDS 1 a",
            "XGROUP CREATE empty-stream readers $ MKSTREAM",
        ];
        run(client, &extensions);
    }
    run(
        client,
        &["STORE ALTER 9 EVICTION lru", "SELECT pages", "SET default-ttl 1", "SET none 1", "PERSIST none"],
    );
    run(client, &["SELECT sessions", "SET u1:cart a", "SET u1:name b", "SET u2:cart c EX 600"]);
    run(client, &["SET u3:cart d", "PERSIST u3:cart", "SELECT 0"]);
    pipeline(client, &[vec!["FUNCTION", "LOAD", LIBRARY]]);
}

fn elements(frame: Frame) -> Vec<Frame> {
    let Frame::Array(elements) = frame else { panic!("not an array: {frame:?}") };
    elements
}

/// Reads every key of these databases.
pub fn image(client: &mut Client, databases: &[usize]) -> Image {
    let mut image = Image::new();
    for &database in databases {
        let names = elements(run(client, &[format!("SELECT {database}"), "KEYS *".to_owned()]).remove(1));
        let bytes = |name: Frame| if let Frame::Bulk(name) = name { name.to_vec() } else { panic!() };
        let names: Vec<Vec<u8>> = names.into_iter().map(bytes).collect();
        let kinds = pipeline(client, &names.iter().map(|name| command("TYPE KEY", name)).collect::<Vec<_>>());
        let keys: Vec<_> = names.iter().zip(kinds.iter().map(text)).collect();
        let expiry = if database == SESSIONS { "TTL KEY" } else { "PEXPIRETIME KEY" };
        let mut commands = Vec::new();
        for (name, kind) in &keys {
            commands.extend(queries(kind, name).iter().chain([&expiry]).map(|line| command(line, name)));
        }
        let mut replies = pipeline(client, &commands).into_iter();
        for (name, kind) in keys {
            let value: Vec<_> =
                queries(&kind, name).iter().map(|line| show(line, replies.next().unwrap())).collect();
            let expiry = match replies.next().unwrap() {
                // Reading a session has just restarted its TTL, so this is the full length in minutes.
                Frame::Integer(seconds) if database == SESSIONS && seconds > 0 => (seconds + 30) / 60,
                Frame::Integer(time) => time,
                other => panic!("{other:?}"),
            };
            let previous =
                image.insert((database, name.clone()), format!("{kind} expires {expiry}: {value:?}"));
            assert!(previous.is_none(), "a key is listed twice");
        }
    }
    image
}

fn command<'a>(line: &'a str, name: &'a [u8]) -> Vec<&'a [u8]> {
    line.split(' ').map(|word| if word == "KEY" { name } else { word.as_bytes() }).collect()
}

/// The commands that read a whole value.
fn queries(kind: &str, name: &[u8]) -> &'static [&'static str] {
    match kind {
        "string" => &["GET KEY"],
        "list" => &["LRANGE KEY 0 -1"],
        "set" => &["SMEMBERS KEY"],
        "hash" if name == b"timed" => &["HGETALL KEY", "HPEXPIRETIME KEY FIELDS 2 a b"],
        "hash" => &["HGETALL KEY"],
        "zset" => &["ZRANGE KEY 0 -1 WITHSCORES"],
        "stream" => &["XRANGE KEY - +", "XINFO GROUPS KEY", "XPENDING KEY readers"],
        _ => &["DUMP KEY"],
    }
}

/// A reply as text, sorted if its order is unspecified.
fn show(query: &str, reply: Frame) -> String {
    let width = match query {
        "SMEMBERS KEY" => 1,
        "HGETALL KEY" => 2,
        _ => return format!("{reply:?}"),
    };
    let mut groups: Vec<_> = elements(reply).chunks(width).map(|group| format!("{group:?}")).collect();
    groups.sort();
    groups.concat()
}

#[track_caller]
pub fn assert_same(actual: &Image, expected: &Image) {
    assert!(!expected.is_empty());
    for (key, description) in expected {
        assert_eq!(actual.get(key), Some(description), "database {}, key {}", key.0, key.1.escape_ascii());
    }
    assert_eq!(actual.len(), expected.len(), "there are additional keys");
}
