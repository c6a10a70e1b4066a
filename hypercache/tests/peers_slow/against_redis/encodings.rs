//! Compares replies while values enter and leave their compact encodings. `encodings.txt` has the commands.

use std::collections::BTreeMap;
use std::time::UNIX_EPOCH;

use hypercache_resp::frame::Frame;
use hypercache_test_support::edge_values::{FORMS, boundary_integers, near_integers, scores};
use hypercache_test_support::{REDIS_7, RedisKind, TestNode, wait_until};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::support::against_redis::{Pair, seed, standalone, start_peer, words};

/// More than any compact encoding of Redis holds.
const FAMILY_WORDS: u64 = 600;

#[test]
fn numeric_and_same_shaped_data_matches() {
    compare(REDIS_7, &standalone());
}

pub fn compare(peer: RedisKind, node: &TestNode) {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/peers_slow/against_redis/encodings.txt");
    let (script, redis) = (std::fs::read_to_string(path).unwrap(), start_peer(peer));
    let mut random = StdRng::seed_from_u64(seed());
    let families = families(&mut random);
    let scores = [scores(), boundary_integers()];
    for section in script.split("\n== ").skip(1) {
        let (header, body) = section.split_once('\n').unwrap();
        let header: Vec<_> = header.split(' ').collect();
        let [name, chosen, keys, sizes @ ..] = &header[..] else { panic!("incomplete header: {header:?}") };
        for (family, words) in families.iter().filter(|(family, _)| ["all", family].contains(chosen)) {
            for size in sizes {
                let mut round = Round {
                    title: format!("TEST_SEED={}, {name} of {size} {family}", seed()),
                    // RESP3 returns scores as numbers, whose digits differ in Redis 7.0.
                    pair: Pair::connect(&redis, node, "HELLO 3"),
                    random: &mut random,
                    keys: keys.parse().unwrap(),
                    size: words.len().min(size.parse().unwrap()),
                    words,
                    others: words,
                    scores: &scores,
                    sent: Vec::new(),
                };
                round.run(body, peer, &families["mixed"]);
            }
        }
    }
}

fn families(random: &mut StdRng) -> BTreeMap<&'static str, Vec<String>> {
    let mut families: BTreeMap<_, Vec<_>> =
        FORMS.iter().map(|(name, form)| (*name, (0..FAMILY_WORDS).map(form).collect())).collect();
    families.extend([("boundaries", boundary_integers()), ("near-integers", near_integers())]);
    let lengths = [0, 1, 15, 16, 31, 32, 63, 64, 65, 127, 128, 255, 256];
    let texts = lengths.map(|length| format!("\"{}\"", "x".repeat(length)));
    let odd = [r#""\x201""#, r#""1\x20""#, r#""1\x00""#, r#""\xff\x80""#].map(str::to_owned);
    let sources: Vec<&[String]> =
        families.values().map(Vec::as_slice).chain([&texts[..], &odd[..]]).collect();
    let mixed = sources.iter().cycle().take(FAMILY_WORDS as usize).map(|words| pick(random, words)).collect();
    families.insert("mixed", mixed);
    families
}

fn pick<T: Clone>(random: &mut StdRng, choices: &[T]) -> T {
    choices[random.random_range(0..choices.len())].clone()
}

/// One run of a section, with one family of words and one size.
struct Round<'a> {
    title: String,
    pair: Pair,
    random: &'a mut StdRng,
    keys: usize,
    /// The number of words that fill a key.
    size: usize,
    words: &'a [String],
    /// The source of the words that a key may not have yet.
    others: &'a [String],
    scores: &'a [Vec<String>; 2],
    sent: Vec<String>,
}

impl<'a> Round<'a> {
    fn run(&mut self, body: &str, peer: RedisKind, mixed: &'a [String]) {
        let mut lists: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for line in body.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
            let line = match line.split_once(": ") {
                Some((peers, _)) if !peers.contains(peer.mark) => continue,
                Some((_, line)) => line,
                None => line,
            };
            let (action, rest) = line.split_once(' ').unwrap_or((line, ""));
            let expand = |item| if str::starts_with(item, '@') { lists[item].clone() } else { vec![item] };
            let templates: Vec<&str> = rest.split(" | ").flat_map(expand).collect();
            match action {
                "mix" => self.others = mixed,
                "each" => (0..self.keys).for_each(|key| templates.iter().for_each(|it| self.check(it, key))),
                "await" => (0..self.keys).for_each(|key| self.await_zero(rest, key)),
                name if name.starts_with('@') => lists.entry(name).or_default().extend(templates),
                count => {
                    for _ in 0..count.parse::<usize>().expect(line) {
                        let (template, key) =
                            (pick(self.random, &templates), self.random.random_range(0..self.keys));
                        self.check(template, key);
                    }
                }
            }
        }
    }

    fn check(&mut self, template: &str, key: usize) {
        let line = self.filled(template, key);
        let [expected, got] = self.pair.send(&words(&line));
        self.sent.push(format!("{line:.200}"));
        let last = &self.sent[self.sent.len().saturating_sub(40)..];
        assert_eq!(expected, got, "left: peer, right: node; {}\n{}", self.title, last.join("\n"));
        if let Frame::Error(error) = expected {
            let error = String::from_utf8_lossy(&error);
            assert!(
                !["unknown", "syntax", "arguments"].iter().any(|it| error.contains(it)),
                "{template}: {error}"
            );
        }
    }

    fn await_zero(&mut self, template: &str, key: usize) {
        let line = self.filled(template, key);
        wait_until(&line, || self.pair.send(&words(&line)) == [Frame::Integer(0), Frame::Integer(0)]);
    }

    fn filled(&mut self, template: &str, key: usize) -> String {
        let (start, repeated) = template.split_once(" ... ").unwrap_or((template, ""));
        let elements = (0..self.size).map(|index| (repeated, index));
        let mut filled = Vec::new();
        for (part, index) in [(start, key % self.words.len())].into_iter().chain(elements) {
            filled.extend(part.split_whitespace().map(|word| self.argument(word, key, index)));
        }
        filled.join(" ")
    }

    fn argument(&mut self, word: &str, key: usize, index: usize) -> String {
        let random = &mut *self.random;
        match word {
            "k" => format!("key:{key}"),
            "o" => format!("key:{}", random.random_range(0..self.keys)),
            "w" => self.words[index].clone(),
            "v" if random.random_bool(0.5) => pick(random, &self.words[..self.size]),
            "v" => pick(random, self.others),
            "f" => pick(random, &["id", "name", "plan", "visits", "7", "007", "note"]).to_owned(),
            "n" => random.random_range(-6..6).to_string(),
            "s" if random.random_bool(0.7) => pick(random, &self.scores[0]),
            "s" | "i" => pick(random, &self.scores[1]),
            "u" => (1_790_000_000_000 + self.sent.len() * 1000 + index).to_string(),
            "t" | "T" => {
                let bits = random.random_range(19..if word == "t" { 46 } else { 63 });
                let origin = if bits > 42 { 0 } else { UNIX_EPOCH.elapsed().unwrap().as_millis() };
                (origin + (1 << bits) - 1 + random.random_range(0..3)).to_string()
            }
            word => word.to_owned(),
        }
    }
}
