//! Searches agree with their store. `cluster::search` runs the same checks through other nodes.

use std::collections::BTreeMap;

use hypercache_resp::frame::Frame;
use hypercache_test_support::{Client, TestNode, text, wire};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

pub const CREATE: &str = "FT.CREATE docs PREFIX 1 doc: SCHEMA n NUMERIC tag TAG \
    v VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2";

pub fn items(frame: Frame) -> Vec<Frame> {
    let Frame::Array(items) = frame else { panic!("{}", text(&frame)) };
    items
}

/// A document's number is also its vector, and decides its tag.
pub fn document(key: &str, number: u32) -> Vec<Vec<u8>> {
    let words = format!("HSET {key} n {number} tag t{} v", number % 3);
    words.split(' ').map(Vec::from).chain([(number as f32).to_le_bytes().to_vec()]).collect()
}

/// Writes the documents with these numbers.
pub fn fill(client: &mut Client, numbers: std::ops::Range<u32>) {
    let commands: Vec<_> = numbers.map(|it| wire(&document(&format!("doc:{it}"), it))).collect();
    for batch in commands.chunks(100) {
        client.send(batch.concat());
        for _ in batch {
            let reply = client.reply();
            assert!(matches!(reply, Frame::Integer(_)), "{}", text(&reply));
        }
    }
}

/// The total and the keys of a search. `$v` is the vector 0. A slow machine must not reach the timeout.
#[track_caller]
pub fn search(client: &mut Client, query: &str, options: &str) -> (usize, Vec<String>) {
    let mut command = vec!["FT.SEARCH", "docs", query, "NOCONTENT", "DIALECT", "2", "TIMEOUT", "0"];
    command.extend(options.split_whitespace().chain(["PARAMS", "2", "v", "\0\0\0\0"]));
    let found = items(client.command_when_served(&command));
    (text(&found[0]).parse().unwrap(), found[1..].iter().map(text).collect())
}

/// The keys of the documents in the store, by number.
pub fn stored(client: &mut Client) -> BTreeMap<u32, String> {
    let keys = items(client.command_when_served(&["KEYS", "doc:*"]));
    client.send(keys.iter().flat_map(|key| wire(&["HGET", &text(key), "n"])).collect::<Vec<_>>());
    let numbers: Vec<_> = keys.iter().map(|_| text(&client.reply()).parse().ok()).collect();
    numbers.into_iter().zip(&keys).filter_map(|(number, key)| Some((number?, text(key)))).collect()
}

/// Compares filters, windows, KNN and ranges with the keys.
#[track_caller]
pub fn assert_agrees(client: &mut Client) {
    let stored = stored(client);
    let select = |matches: &dyn Fn(u32) -> bool| -> Vec<String> {
        stored.iter().filter(|(number, _)| matches(**number)).map(|(_, key)| key.clone()).collect()
    };
    let (all, tagged, near) = (select(&|_| true), select(&|it| it % 3 == 1), select(&|it| it <= 300));
    let window = |keys: &[String], offset, count| keys.iter().skip(offset).take(count).cloned().collect();
    let nearest: Vec<String> = window(&tagged, 0, 5);
    let reversed: Vec<String> = nearest.iter().rev().cloned().collect();
    for (query, options, expected) in [
        ("@n:[0 +inf]", "SORTBY n LIMIT 0 10000", (all.len(), all.clone())),
        ("@tag:{t1}", "SORTBY n LIMIT 2 3", (tagged.len(), window(&tagged, 2, 3))),
        ("@tag:{t1}", "LIMIT 0 0", (tagged.len(), Vec::new())),
        ("@tag:{t1}=>[KNN 5 @v $v AS d]", "SORTBY d", (nearest.len(), nearest.clone())),
        ("@tag:{t1}=>[KNN 5 @v $v]", "SORTBY n DESC LIMIT 1 2", (nearest.len(), window(&reversed, 1, 2))),
        ("@v:[VECTOR_RANGE 90001 $v]", "SORTBY n LIMIT 0 10000", (near.len(), near.clone())),
    ] {
        assert_eq!(search(client, query, options), expected, "{query} {options}");
    }
}

/// Changes keys in every way, and compares searches with them. All keys share a slot with their partners.
pub fn agrees_under_writes(client: &mut Client, seed: u64, rounds: u32) {
    let mut random = StdRng::seed_from_u64(seed);
    for round in 0..rounds {
        for step in 0..20 {
            let slot = random.random_range(0..12);
            let [key, other] = [0, 1].map(|_| format!("doc:{{{slot}}}{}", random.random_range(0..3)));
            let line = match random.random_range(0..16) {
                0 => format!("DEL {key}"),
                1 => format!("SET {key} string"),
                2 => format!("RENAME {key} {other}"),
                3 => format!("RENAME {key} outside:{{{slot}}}"),
                4 => format!("RENAME outside:{{{slot}}} {key}"),
                5 => format!("PEXPIRE {key} 1"),
                6 => format!("HPEXPIRE {key} 1 FIELDS 3 n tag v"),
                7 => format!("EXPIRE {key} 1000"),
                8 => format!("HSET {key} unindexed {step}"),
                _ => {
                    client.command(&document(&key, 100 + round * 20 + step));
                    continue;
                }
            };
            client.run(&line);
        }
        std::thread::sleep(std::time::Duration::from_millis(3));
        assert_agrees(client);
    }
}

pub fn metric(node: &TestNode, name: &str, labels: &str) -> Option<f64> {
    let series = format!("hypercache_search_{name}{{store=\"default\",index=\"docs\"{labels}}} ");
    node.metrics().lines().find_map(|line| line.strip_prefix(&series)?.parse().ok())
}

pub fn info(client: &mut Client, field: &str) -> String {
    let fields = items(client.command_when_served(&["FT.INFO", "docs"]));
    text(&fields.chunks(2).find(|pair| text(&pair[0]) == field).unwrap()[1])
}

/// Checks values that differ only in a detail: after 256 bytes of a text, and beyond single precision.
pub fn assert_exact(client: &mut Client) {
    let create =
        "FT.CREATE exact PREFIX 1 exact: SCHEMA t TEXT v VECTOR FLAT 6 TYPE FLOAT64 DIM 1 DISTANCE_METRIC L2";
    assert_eq!(client.text(create), "OK");
    // The order of the keys is unrelated to that of the values.
    let key = |rank: u32| format!("exact:{}", rank * 7 % 30);
    let vector = |rank: u32| (1.0 + f64::from(rank) * 0.5_f64.powi(40)).to_le_bytes();
    for rank in 0..30 {
        let value = format!("{} {}{rank:02}", rank / 10, "word ".repeat(60));
        let key = key(rank);
        client.send(wire(&[&b"HSET"[..], key.as_bytes(), b"t", value.as_bytes(), b"v", &vector(rank)]));
        assert_eq!(text(&client.reply()), "2");
    }
    let lines = |ranks: [u32; 4], label: &str| ranks.map(|rank| format!("{label}{}", key(rank))).join("\n");
    for (command, expected) in [
        ("FT.SEARCH exact * TIMEOUT 0 NOCONTENT SORTBY t LIMIT 8 4", lines([8, 9, 10, 11], "")),
        ("FT.SEARCH exact * TIMEOUT 0 NOCONTENT SORTBY t DESC LIMIT 0 4", lines([29, 28, 27, 26], "")),
    ] {
        assert_eq!(client.query(command), format!("30\n{expected}"), "{command}");
    }
    let rows = client.query("FT.AGGREGATE exact * TIMEOUT 0 LOAD 1 @__key SORTBY 2 @t DESC MAX 4");
    let keys: Vec<_> = rows.lines().filter(|line| line.starts_with("exact:")).collect();
    assert_eq!(keys.join("\n"), lines([29, 28, 27, 26], ""));
    let nearest = vector(29);
    let words = "TIMEOUT 0 DIALECT 2 RETURN 1 d PARAMS 2 v".split(' ');
    let command = ["FT.SEARCH", "exact", "*=>[KNN 2 @v $v AS d]"].into_iter().chain(words).map(str::as_bytes);
    client.send(wire(&Vec::from_iter(command.chain([&nearest[..]]))));
    let found = items(client.reply());
    assert_eq!([text(&found[1]), text(&found[3])], [key(29), key(28)]);
    assert_eq!(text(&items(found[4].clone())[1]), "8.27180612553e-25");
}
