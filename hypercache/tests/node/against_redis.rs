//! Sends the same commands to a node and to a real server, and compares the replies.
//!
//! The tests in this module use Redis 7.0. `against_redis_8` and `against_valkey` run the same comparisons with the other
//! peers. Redis 8.8 is the reference, and `differences` lists where a peer replies differently.

pub mod command_table;
mod differences;
mod dump;
pub mod events;
mod files;
pub mod scripts;
mod streams;

use std::time::Instant;

use hypercache::command::spec::Group;
use hypercache::command::table::table;
use hypercache::resp::frame::Frame;
use hypercache_test_support::Client;
use hypercache_test_support::REDIS_7;
use hypercache_test_support::REDIS_8;
use hypercache_test_support::Redis;
use hypercache_test_support::RedisKind;
use hypercache_test_support::TestNode;
use hypercache_test_support::VALKEY;
use hypercache_test_support::temp_dir;
use hypercache_test_support::wire;
use rand::RngExt;
use rand::SeedableRng;
use rand::rngs::StdRng;

/// Starts a server with two databases, like the node of `standalone`.
fn start_peer(kind: RedisKind) -> Redis {
    Redis::start_in(kind, &temp_dir(), &["--databases", "2"])
}

const SCRIPTS: &[(Group, &str)] = &[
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

/// Commands of a random conversation.
pub const CONVERSATION: usize = 3000;

/// Commands whose replies are sets of values or pairs in no order of their own.
const UNORDERED: &[&str] = &["SMEMBERS", "SINTER", "SUNION", "SDIFF", "KEYS", "HKEYS", "HVALS"];

/// All parts in an order of their own: which of the queued commands promise one is not looked at.
fn ordered_deep(reply: &mut Frame) {
    if let Frame::Array(frames) | Frame::Set(frames) = reply {
        frames.iter_mut().for_each(ordered_deep);
        frames.sort_by_key(|frame| format!("{frame:?}"));
    } else if let Frame::Map(pairs) = reply {
        pairs.sort_by_key(|pair| format!("{pair:?}"));
    }
}

/// A reply with its parts in an order of their own where the command gives them none.
fn ordered(name: &str, reply: Frame) -> Frame {
    let name = name.to_ascii_uppercase();
    let by_look = |frames: &mut Vec<Frame>| frames.sort_by_key(|frame| format!("{frame:?}"));
    match reply {
        Frame::Array(mut replies) if name == "EXEC" => {
            replies.iter_mut().for_each(ordered_deep);
            Frame::Array(replies)
        }
        Frame::Array(mut frames) if UNORDERED.contains(&name.as_str()) => {
            by_look(&mut frames);
            Frame::Array(frames)
        }
        Frame::Set(mut frames) => {
            by_look(&mut frames);
            Frame::Set(frames)
        }
        Frame::Map(mut pairs) => {
            pairs.sort_by_key(|pair| format!("{pair:?}"));
            Frame::Map(pairs)
        }
        Frame::Array(frames) if name == "HGETALL" && frames.len().is_multiple_of(2) => {
            let mut pairs: Vec<Vec<Frame>> = frames.chunks(2).map(<[Frame]>::to_vec).collect();
            pairs.sort_by_key(|pair| format!("{pair:?}"));
            Frame::Array(pairs.concat())
        }
        other => other,
    }
}

/// The two, side by side.
struct Pair {
    redis: Client,
    node: Client,
    connected: Instant,
    is_clustered: bool,
    in_transaction: bool,
}

impl Pair {
    fn connect(redis: &Redis, node: &TestNode, hello: &str) -> Self {
        let (redis, mut node) = (Client::connect(redis.address), node.client());
        let is_clustered = matches!(node.run("CLUSTER MYID"), Frame::Bulk(_));
        let mut pair = Self { redis, node, connected: Instant::now(), is_clustered, in_transaction: false };
        for client in [&mut pair.redis, &mut pair.node] {
            client.run(hello);
            client.run("FLUSHALL");
        }
        pair
    }

    /// Both replies to a command.
    fn ask(&mut self, parts: &[Vec<u8>]) -> [Frame; 2] {
        match &parts[0][..] {
            b"MULTI" if parts.len() == 1 => self.in_transaction = true,
            b"EXEC" | b"DISCARD" => self.in_transaction = false,
            // A cluster refuses this, as docs/cluster-clients.md says, so neither server gets it.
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
        if let ("TTL", [Frame::Integer(wanted @ 1..), Frame::Integer(got @ 1..)]) = (name.as_str(), &replies)
            && u128::from(wanted.abs_diff(*got)) <= (self.connected.elapsed().as_millis() + 500) / 1000
        {
            return [Frame::Integer(*wanted), Frame::Integer(*wanted)];
        }
        // Redis measures idle time with a clock that ticks once per second.
        if let [Frame::Integer(wanted @ 0..), Frame::Integer(got @ 0..)] = &replies
            && parts.get(1).is_some_and(|word| word == b"IDLETIME")
            && wanted.abs_diff(*got) <= self.connected.elapsed().as_secs() + 1
        {
            return [Frame::Integer(*wanted), Frame::Integer(*wanted)];
        }
        replies
    }
}

/// A line of a script as arguments: words, or texts in double quotes with `\xNN`, `\n` and `\"`.
fn words(line: &str) -> Vec<Vec<u8>> {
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

#[test]
fn every_family_answers_as_redis_does() {
    compare_families(REDIS_7, &standalone(), &[]);
}

/// The names and texts of the scripts for commands that Redis 7.0 lacks: every file in the peer's directory.
fn scripts_only_for(peer: RedisKind) -> Vec<(String, String)> {
    let directories = [(REDIS_8, "redis-8"), (VALKEY, "valkey")];
    let Some((_, directory)) = directories.iter().find(|(kind, _)| kind.mark == peer.mark) else {
        return Vec::new();
    };
    let files =
        std::fs::read_dir(format!("{}/tests/node/against_redis/{directory}", env!("CARGO_MANIFEST_DIR")));
    let read = |file: std::fs::DirEntry| {
        (format!("{directory}/{}", file.file_name().display()), std::fs::read_to_string(file.path()).unwrap())
    };
    let mut scripts: Vec<_> = files.unwrap().map(|file| read(file.unwrap())).collect();
    scripts.sort();
    scripts
}

/// The names and texts of all scripts for a peer, except the common ones of the `excluded` groups.
fn scripts_for(peer: RedisKind, excluded: &[Group]) -> Vec<(String, String)> {
    let common = SCRIPTS.iter().filter(|(group, _)| !excluded.contains(group));
    common
        .map(|(group, text)| (group.name().to_owned(), (*text).to_owned()))
        .chain(scripts_only_for(peer))
        .collect()
}

/// Compares the replies to all lines of the scripts, except those that begin with one of `skipped`.
pub fn compare_families(peer: RedisKind, node: &TestNode, skipped: &[&str]) {
    let redis = start_peer(peer);
    let mut faults = Vec::new();
    for hello in ["HELLO 2", "HELLO 3"] {
        for (name, script) in scripts_for(peer, &[]) {
            let mut pair = Pair::connect(&redis, node, hello);
            let is_skipped =
                |line: &str| line.starts_with('#') || skipped.iter().any(|it| line.starts_with(it));
            for line in script.lines().filter(|line| !line.is_empty() && !is_skipped(line)) {
                let [wanted, got] = pair.ask(&words(line));
                if wanted != got && !differences::in_reply(peer, line) {
                    faults.push(format!("{hello} {name} {line}\n    peer {wanted:?}\n    node {got:?}"));
                }
            }
        }
    }
    assert!(faults.is_empty(), "{} replies differ:\n{}", faults.len(), faults.join("\n"));
}

/// Sparse registers are as long as they get, and become dense, at the same element.
#[test]
fn hyperloglogs_of_many_elements_have_the_same_bytes() {
    let redis = start_peer(REDIS_7);
    let node = TestNode::start();
    let mut pair = Pair::connect(&redis, &node, "HELLO 2");
    for batch in 0..400 {
        let elements = (0..10).map(|number| format!("element:{}", batch * 10 + number));
        let add: Vec<Vec<u8>> = ["PFADD".to_owned(), "h".to_owned()]
            .into_iter()
            .chain(elements)
            .map(String::into_bytes)
            .collect();
        for command in [add, words("GET h"), words("PFCOUNT h"), words("PFCOUNT h none")] {
            let [wanted, got] = pair.ask(&command);
            assert_eq!(wanted, got, "{batch} {}", String::from_utf8_lossy(&command[0]));
        }
    }
    let [length, _] = pair.ask(&words("STRLEN h"));
    assert_eq!(length, Frame::Integer(12_304), "it has become dense");
}

#[test]
fn every_family_has_a_script() {
    for command in table().all() {
        let group = command.spec.group;
        if group == Group::Scripting {
            // Lines of words do not hold programs: `scripts` compares these.
            continue;
        }
        if command.name.contains('.') {
            // In Redis these commands come with modules, which the peers do not have.
            continue;
        }
        assert!(SCRIPTS.iter().any(|(known, _)| *known == group), "{} has none", group.name());
    }
}

/// What commands look like; what the places in them stand for is written there.
const SHAPES: &str = include_str!("against_redis/shapes.txt");

/// One command made from a shape.
fn filled(shape: &str, random: &mut StdRng) -> Vec<Vec<u8>> {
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

#[test]
fn long_random_conversations_go_alike() {
    compare_conversations(REDIS_7, &standalone(), CONVERSATION);
}

pub fn compare_conversations(peer: RedisKind, node: &TestNode, commands: usize) {
    let redis = start_peer(peer);
    // The same one each time, so that a failure is that of a change; others are tried by hand.
    let seed = std::env::var("TEST_SEED").map_or(1, |seed| seed.parse().unwrap());
    let mut random = StdRng::seed_from_u64(seed);
    let shapes: Vec<&str> = SHAPES.lines().filter(|line| !line.starts_with('#')).collect();
    for hello in ["HELLO 2", "HELLO 3"] {
        let mut pair = Pair::connect(&redis, node, hello);
        let mut said = Vec::new();
        for _ in 0..commands {
            let parts = filled(shapes[random.random_range(0..shapes.len())], &mut random);
            let line = parts.iter().map(|part| part.escape_ascii().to_string()).collect::<Vec<_>>().join(" ");
            if differences::is_omitted(peer, &line, pair.in_transaction) {
                continue;
            }
            said.push(line);
            let [wanted, got] = pair.ask(&parts);
            if differences::in_reply(peer, &said[said.len() - 1]) {
                continue;
            }
            let last = &said[said.len().saturating_sub(50)..];
            assert_eq!(
                wanted,
                got,
                "Redis left, the node right; TEST_SEED={seed} {hello}\n{}",
                last.join("\n")
            );
        }
    }
}
