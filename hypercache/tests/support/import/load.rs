//! A seeded random write load, and the comparison of its imported files with the restarted source.

use std::time::Duration;

use hypercache_resp::frame::Frame;
use hypercache_test_support::{Client, Redis, RedisKind, text, wire};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::{assert_exit, import_into, imported, run_all};
use crate::support::import::image::{DATABASES, Image, assert_same, image};

const SHAPES: &str = include_str!("load.txt");
/// A burst is a few commands of one group in one database.
const BURSTS: usize = 150;
const BURST_COMMANDS: usize = 20;
/// Every short TTL has passed before anything is compared, and no long one passes.
pub const SHORT_TTL_MS: u64 = 20;

pub struct Load {
    random: StdRng,
    /// The name and the command shapes of each group.
    groups: Vec<(&'static str, Vec<&'static str>)>,
}

impl Load {
    pub fn new(kind: RedisKind, seed: u64) -> Self {
        let group = |text: &'static str| {
            let (name, lines) = text.split_once('\n').unwrap();
            let lines = lines.lines().map(|line| line.split_once(' ').unwrap());
            let known = lines.filter(|(marks, _)| marks.contains(['*', kind.mark]));
            (name, known.map(|(_, shape)| shape).collect())
        };
        Self {
            random: StdRng::seed_from_u64(seed),
            groups: SHAPES.split("\n\n").skip(1).map(group).collect(),
        }
    }

    fn word(&mut self, group: &str, shape: &str) -> Option<String> {
        let random = &mut self.random;
        Some(match *shape.split('|').collect::<Vec<_>>().choose(random).unwrap() {
            "_" => return None,
            "k" => format!("{group}{}", [0, 0, 1, 2].choose(random).unwrap()),
            "a" => format!("{}{}", self.groups.choose(random).unwrap().0, random.random_range(0..3)),
            "d" => DATABASES.choose(random).unwrap().to_string(),
            "m" if random.random_ratio(1, 20) => "long".repeat(20),
            "m" => format!("m{}", random.random_range(0..5)),
            "n" => random.random_range(-9..10).to_string(),
            "u" => random.random_range(0..10).to_string(),
            "f" => (f64::from(random.random_range(-36..36)) / 4.0).to_string(),
            "t" if random.random_bool(0.5) => random.random_range(1..=SHORT_TTL_MS).to_string(),
            "t" => random.random_range(100_000_000..200_000_000).to_string(),
            "w" => random.random_range(33_000_000_000_000_u64..34_000_000_000_000).to_string(),
            "i" => format!("1-{}", random.random_range(0..14)),
            word => word.to_owned(),
        })
    }

    pub fn run(&mut self, client: &mut Client) {
        self.run_bursts(client, BURSTS);
    }

    pub fn run_bursts(&mut self, client: &mut Client, bursts: usize) {
        for _ in 0..bursts {
            let (group, shapes) = self.groups.choose(&mut self.random).unwrap().clone();
            let mut lines = vec!["SELECT d"];
            // Larger groups get more commands.
            for _ in 0..BURST_COMMANDS.min(2 * shapes.len()) {
                lines.extend(shapes.choose(&mut self.random).unwrap().split(" ; "));
            }
            let mut command = |line: &&str| {
                wire(&line.split(' ').filter_map(|shape| self.word(group, shape)).collect::<Vec<_>>())
            };
            client.send(lines.iter().flat_map(&mut command).collect::<Vec<_>>());
            for line in lines {
                let reply = text(&client.reply());
                let is_misspelled = ["syntax", "unknown", "wrong number"].iter().any(|it| reply.contains(it));
                assert!(!is_misspelled, "{line}: {reply}");
            }
        }
    }
}

/// A stopped server whose AOF has a base file from the middle of the load.
fn loaded(kind: RedisKind, preamble: &str) -> Redis {
    let seed = std::env::var("TEST_SEED").map_or(1, |seed| seed.parse().unwrap());
    println!("TEST_SEED={seed}");
    let (mut source, mut load) = (Redis::start_with_aof(kind), Load::new(kind, seed));
    let mut client = source.client();
    run_all(&mut client, &["CONFIG SET stream-node-max-entries 3"]);
    load.run(&mut client);
    source.rewrite(preamble);
    load.run(&mut client);
    let library = "#!lua name=restored\nredis.register_function('one', function() return 1 end)";
    client.command(&["FUNCTION", "LOAD", library]);
    let Frame::Bulk(libraries) = client.run("FUNCTION DUMP") else { panic!("no libraries") };
    client.run("FUNCTION FLUSH");
    client.command(&[&b"FUNCTION"[..], b"RESTORE", &libraries[..]]);
    source.stop();
    std::thread::sleep(Duration::from_millis(2 * SHORT_TTL_MS));
    source
}

fn image_of(source: &Redis) -> Image {
    let image = image(&mut source.client());
    assert!(image.len() > 30 && image.contains_key(&(0, "library restored".to_owned())), "{image:?}");
    image
}

/// Imports the AOF and the RDB file, offline and with `--url`, and restores every key's `DUMP`.
pub fn compare_files(kind: RedisKind) {
    let source = loaded(kind, "yes");
    let expected = image_of(&source.restart_on_aof());
    let node = imported(&source.aof());
    assert_same("AOF", &mut node.client(), &expected);
    assert_exit(&import_into(&node, &source.aof(), &[]), 0, "loaded");
    assert_same("AOF with --url", &mut node.client(), &expected);

    let restarted = source.restart_on_rdb();
    let expected = image_of(&restarted);
    assert_same("RDB", &mut imported(&source.rdb()).client(), &expected);
    assert_exit(&import_into(&node, &source.rdb(), &[]), 0, "loaded");
    assert_same("RDB with --url", &mut node.client(), &expected);

    let (mut from, mut to) = (restarted.client(), node.client());
    run_all(&mut to, &["FLUSHALL"]);
    for (database, key) in expected.keys().filter(|(_, key)| !key.starts_with("library")) {
        run_all(&mut from, &[&format!("SELECT {database}")]);
        run_all(&mut to, &[&format!("SELECT {database}")]);
        let Frame::Bulk(payload) = from.run(&format!("DUMP {key}")) else { panic!("{key} is gone") };
        let deadline = from.text(&format!("PEXPIRETIME {key}")).replace("-1", "0");
        let reply = to.command(&[b"RESTORE", key.as_bytes(), deadline.as_bytes(), &payload, b"ABSTTL"]);
        assert_eq!(text(&reply), "OK", "{key}");
    }
    assert_same("RESTORE", &mut to, &expected);
}

/// Imports an AOF whose base file consists of commands.
pub fn compare_aof_without_preamble(kind: RedisKind) {
    let source = loaded(kind, "no");
    assert_same("AOF", &mut imported(&source.aof()).client(), &image_of(&source.restart_on_aof()));
}
