//! Sends the same commands to a node and to a real server, and compares the replies.
//!
//! The tests in this module use Redis 7.0. `against_redis_8` and `against_valkey` run the same comparisons with the
//! other peers. Redis 8.8 is the reference, and `differences` lists where a peer replies differently.

pub mod differences;
pub mod events;
pub mod scripts;
pub mod streams;

use std::time::Instant;

use hypercache_command::spec::Group;
use hypercache_resp::frame::Frame;
use hypercache_test_support::{Client, REDIS_8, Redis, RedisKind, TestNode, VALKEY, temp_dir, wire};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

/// Starts a server with two databases, like the node of `standalone`.
pub fn start_peer(kind: RedisKind) -> Redis {
    Redis::start_in(kind, &temp_dir(), &["--databases", "2"])
}

pub const SCRIPTS: &[(Group, &str)] = &[
    (Group::String, include_str!("against_redis/string.txt")),
    (Group::Bitmap, include_str!("against_redis/bitmap.txt")),
    (Group::Generic, include_str!("against_redis/generic.txt")),
    (Group::Hash, include_str!("against_redis/hash.txt")),
    (Group::Set, include_str!("against_redis/set.txt")),
    (Group::List, include_str!("against_redis/list.txt")),
    (Group::SortedSet, include_str!("against_redis/sorted-set.txt")),
    (Group::HyperLogLog, include_str!("against_redis/hyperloglog.txt")),
    (Group::Cluster, include_str!("against_redis/cluster.txt")),
    (Group::Geo, include_str!("against_redis/geo.txt")),
    (Group::Stream, include_str!("against_redis/stream.txt")),
    (Group::Transactions, include_str!("against_redis/transactions.txt")),
    (Group::Connection, include_str!("against_redis/connection.txt")),
    (Group::Server, include_str!("against_redis/server.txt")),
    (Group::PubSub, include_str!("against_redis/pubsub.txt")),
];

/// The length of a random command sequence.
pub const CONVERSATION: usize = 3000;

/// Commands whose replies have no defined order.
pub const UNORDERED: &[&str] = &["SMEMBERS", "SINTER", "SUNION", "SDIFF", "KEYS", "HKEYS", "HVALS"];

/// Sorts a reply at every level, whether or not the queued command guarantees an order.
pub fn ordered_deep(reply: &mut Frame) {
    if let Frame::Array(frames) | Frame::Set(frames) = reply {
        frames.iter_mut().for_each(ordered_deep);
        frames.sort_by_cached_key(|frame| format!("{frame:?}"));
    } else if let Frame::Map(pairs) = reply {
        pairs.sort_by_cached_key(|pair| format!("{pair:?}"));
    }
}

/// Sorts the parts of a reply whose order the command leaves undefined.
pub fn ordered(name: &str, reply: Frame) -> Frame {
    let name = name.to_ascii_uppercase();
    let sort = |frames: &mut Vec<Frame>| frames.sort_by_cached_key(|frame| format!("{frame:?}"));
    match reply {
        Frame::Array(mut replies) if name == "EXEC" => {
            replies.iter_mut().for_each(ordered_deep);
            Frame::Array(replies)
        }
        Frame::Array(mut frames) if UNORDERED.contains(&name.as_str()) => {
            sort(&mut frames);
            Frame::Array(frames)
        }
        Frame::Set(mut frames) => {
            sort(&mut frames);
            Frame::Set(frames)
        }
        Frame::Map(mut pairs) => {
            pairs.sort_by_cached_key(|pair| format!("{pair:?}"));
            Frame::Map(pairs)
        }
        Frame::Array(frames) if name == "HGETALL" && frames.len().is_multiple_of(2) => {
            let mut pairs: Vec<Vec<Frame>> = frames.chunks(2).map(<[Frame]>::to_vec).collect();
            pairs.sort_by_cached_key(|pair| format!("{pair:?}"));
            Frame::Array(pairs.concat())
        }
        other => other,
    }
}

/// One connection to the peer and one to the node.
pub struct Pair {
    pub redis: Client,
    pub node: Client,
    pub connected: Instant,
    pub is_clustered: bool,
    pub in_transaction: bool,
}

impl Pair {
    pub fn connect(redis: &Redis, node: &TestNode, hello: &str) -> Self {
        let (redis, mut node) = (Client::connect(redis.address), node.client());
        let is_clustered = matches!(node.run("CLUSTER MYID"), Frame::Bulk(_));
        let mut pair = Self { redis, node, connected: Instant::now(), is_clustered, in_transaction: false };
        for client in [&mut pair.redis, &mut pair.node] {
            client.run(hello);
            client.run("FLUSHALL");
        }
        pair
    }

    /// Sends a command to both. Returns the peer's reply, then the node's.
    pub fn send(&mut self, parts: &[Vec<u8>]) -> [Frame; 2] {
        match &parts[0][..] {
            b"MULTI" if parts.len() == 1 => self.in_transaction = true,
            b"EXEC" | b"DISCARD" => self.in_transaction = false,
            // A cluster refuses this, as docs/reference/cluster-commands.md says, so neither server gets it.
            b"SWAPDB" if self.in_transaction && self.is_clustered => return [Frame::Null, Frame::Null],
            _ => {}
        }
        let bytes = wire(parts);
        self.redis.send(&bytes);
        self.node.send(&bytes);
        let name = String::from_utf8_lossy(&parts[0]).into_owned();
        let replies = [&mut self.redis, &mut self.node]
            .map(|client| ordered(&name, streams::comparable(client.reply())));
        // A TTL counts down in real time. The two can differ only by the time since it was set, rounded to seconds.
        if let ("TTL", [Frame::Integer(expected @ 1..), Frame::Integer(got @ 1..)]) =
            (name.as_str(), &replies)
            && u128::from(expected.abs_diff(*got)) <= (self.connected.elapsed().as_millis() + 500) / 1000
        {
            return [Frame::Integer(*expected), Frame::Integer(*expected)];
        }
        // Redis measures idle time with a clock that ticks once per second.
        if let [Frame::Integer(expected @ 0..), Frame::Integer(got @ 0..)] = &replies
            && parts.get(1).is_some_and(|word| word == b"IDLETIME")
            && expected.abs_diff(*got) <= self.connected.elapsed().as_secs() + 1
        {
            return [Frame::Integer(*expected), Frame::Integer(*expected)];
        }
        replies
    }
}

/// Splits a script line into arguments: bare words, or quoted strings with `\xNN`, `\n` and `\"` escapes.
pub fn words(line: &str) -> Vec<Vec<u8>> {
    let (mut words, mut rest) = (Vec::new(), line.trim().as_bytes());
    while let Some(first) = rest.first() {
        let mut word = Vec::new();
        if *first == b'"' {
            rest = &rest[1..];
            loop {
                match rest {
                    [b'"', after @ ..] => break rest = after,
                    [b'\\', b'x', high, low, after @ ..] => {
                        let digits = [*high, *low];
                        word.push(u8::from_str_radix(std::str::from_utf8(&digits).unwrap(), 16).unwrap());
                        rest = after;
                    }
                    [b'\\', b'n', after @ ..] => {
                        word.push(b'\n');
                        rest = after;
                    }
                    [b'\\', other, after @ ..] | [other, after @ ..] => {
                        word.push(*other);
                        rest = after;
                    }
                    [] => panic!("a quote is not closed: {line}"),
                }
            }
        } else {
            let end = rest.iter().position(|byte| *byte == b' ').unwrap_or(rest.len());
            word.extend_from_slice(&rest[..end]);
            rest = &rest[end..];
        }
        words.push(word);
        rest = rest.trim_ascii_start();
    }
    words
}

/// A standalone node with two databases.
pub fn standalone() -> TestNode {
    TestNode::configured("stores: [{ name: default }, { name: other }]\n")
}

/// The names and texts of the scripts for commands that Redis 7.0 lacks: every file in the peer's directory.
pub fn scripts_only_for(peer: RedisKind) -> Vec<(String, String)> {
    let directories = [(REDIS_8, "redis-8"), (VALKEY, "valkey")];
    let Some((_, directory)) = directories.iter().find(|(kind, _)| kind.mark == peer.mark) else {
        return Vec::new();
    };
    let files =
        std::fs::read_dir(format!("{}/tests/support/against_redis/{directory}", env!("CARGO_MANIFEST_DIR")));
    let read = |file: std::fs::DirEntry| {
        (format!("{directory}/{}", file.file_name().display()), std::fs::read_to_string(file.path()).unwrap())
    };
    let mut scripts: Vec<_> = files.unwrap().map(|file| read(file.unwrap())).collect();
    scripts.sort();
    scripts
}

/// The names and texts of all scripts for a peer, except the common ones of the `excluded` groups.
pub fn scripts_for(peer: RedisKind, excluded: &[Group]) -> Vec<(String, String)> {
    let common = SCRIPTS.iter().filter(|(group, _)| !excluded.contains(group));
    common
        .map(|(group, text)| (group.name().to_owned(), (*text).to_owned()))
        .chain(scripts_only_for(peer))
        .collect()
}

/// Compares the replies to all lines of the scripts, except those that begin with one of `skipped`.
pub fn compare_families(peer: RedisKind, node: &TestNode, skipped: &[&str]) {
    let redis = start_peer(peer);
    let mut mismatches = Vec::new();
    for hello in ["HELLO 2", "HELLO 3"] {
        for (name, script) in scripts_for(peer, &[]) {
            let mut pair = Pair::connect(&redis, node, hello);
            let is_skipped =
                |line: &str| line.starts_with('#') || skipped.iter().any(|it| line.starts_with(it));
            for line in script.lines().filter(|line| !line.is_empty() && !is_skipped(line)) {
                let [expected, got] = pair.send(&words(line));
                if expected != got && !differences::in_reply(peer, line) {
                    mismatches
                        .push(format!("{hello} {name} {line}\n    peer {expected:?}\n    node {got:?}"));
                }
            }
        }
    }
    assert!(mismatches.is_empty(), "{} replies differ:\n{}", mismatches.len(), mismatches.join("\n"));
}

/// Command templates. The file explains its placeholders.
pub const SHAPES: &str = include_str!("against_redis/shapes.txt");

/// Fills in the placeholders of a template.
pub fn filled(shape: &str, random: &mut StdRng) -> Vec<Vec<u8>> {
    const VALUES: &[&[u8]] = &[
        b"",
        b"0",
        b"1",
        b"-1",
        b"17",
        b"abc",
        b"\x00\xff",
        b" 1",
        b"9223372036854775807",
        b"3.5",
        b"ohmytext",
    ];
    shape
        .split(' ')
        .map(|word| match word {
            "k" => format!("key{}", random.random_range(0..4)).into_bytes(),
            "v" => VALUES[random.random_range(0..VALUES.len())].to_vec(),
            "n" => random.random_range(-12..12_i64).to_string().into_bytes(),
            "f" => format!("f{}", random.random_range(0..3)).into_bytes(),
            "t" => ["1", "33000000000", "33000000001", "33000000000000"][random.random_range(0..4)].into(),
            "i" => {
                let (ms, seq) = (random.random_range(0..40), random.random_range(0..3));
                if random.random_bool(0.3) { ms.to_string() } else { format!("{ms}-{seq}") }.into_bytes()
            }
            "(i" => format!("({}", random.random_range(0..40)).into_bytes(),
            "b" => random.random_range(0..2).to_string().into_bytes(),
            word => word.as_bytes().to_vec(),
        })
        .collect()
}

/// A fixed seed, so that only a code change causes a failure. `TEST_SEED` selects another.
pub fn seed() -> u64 {
    std::env::var("TEST_SEED").map_or(1, |seed| seed.parse().unwrap())
}

pub fn compare_conversations(peer: RedisKind, node: &TestNode, commands: usize) {
    let redis = start_peer(peer);
    let seed = seed();
    let mut random = StdRng::seed_from_u64(seed);
    let shapes: Vec<&str> = SHAPES.lines().filter(|line| !line.starts_with('#')).collect();
    for hello in ["HELLO 2", "HELLO 3"] {
        let mut pair = Pair::connect(&redis, node, hello);
        let mut sent = Vec::new();
        for _ in 0..commands {
            let parts = filled(shapes[random.random_range(0..shapes.len())], &mut random);
            let line = parts.iter().map(|part| part.escape_ascii().to_string()).collect::<Vec<_>>().join(" ");
            if differences::is_omitted(peer, &line, pair.in_transaction) {
                continue;
            }
            sent.push(line);
            let [expected, got] = pair.send(&parts);
            if differences::in_reply(peer, &sent[sent.len() - 1]) {
                continue;
            }
            let last = &sent[sent.len().saturating_sub(50)..];
            assert_eq!(
                expected,
                got,
                "left: peer, right: node; TEST_SEED={seed} {hello}\n{}",
                last.join("\n")
            );
        }
    }
}
