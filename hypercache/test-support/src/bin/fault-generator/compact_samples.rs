//! Samples of the data that has compact encodings: numbers, IDs, hashes with the same fields, and TTLs.
//!
//! Each read has one reply in any encoding, and also in Redis if the sample is a core one.

use std::sync::LazyLock;

use hypercache_test_support::edge_values::{FORMS, boundary_integers, near_integers, scores};

use crate::data_types::Sample;

const RECORDS: usize = 24;

pub static COMPACT_SAMPLES: LazyLock<Vec<Sample>> = LazyLock::new(|| {
    let integers = boundary_integers();
    let ids = FORMS.iter().flat_map(|(_, form)| (0..5).map(form));
    let mixed: Vec<_> = near_integers().into_iter().chain(ids).collect();
    let large: Vec<_> =
        (0..200).map(|id| (id * 7).to_string()).chain(integers.clone()).chain(mixed.clone()).collect();
    let mut samples = vec![
        sample("ttl:days", "SET KEY 007 EX 1000000", "PEXPIRETIME KEY"),
        sample("ttl:ages", "SET KEY -129 EX 1000000; PEXPIREAT KEY 281474976710657", "PEXPIRETIME KEY"),
        sample("ttl:counter", "SET KEY 4294967295 EX 1000000; INCR KEY", "GET KEY"),
        sample(
            "ids:list",
            "RPUSH KEY 200 70000 300; LPUSH KEY 1790000000; LREM KEY 1 300",
            "LRANGE KEY 0 -1",
        ),
    ];
    for (name, words) in [("integers", &integers), ("mixed", &mixed), ("large", &large)] {
        samples.extend(collections(name, words));
    }
    samples.extend((0..RECORDS).map(|number| record(number, &integers[number * 15], &mixed[number * 3])));
    samples
});

fn sample(key: &str, write: &str, read: &str) -> Sample {
    let [key, write, read] = [key, write, read].map(|text| &*text.to_owned().leak());
    Sample { key, write, read, is_core: true }
}

fn collections(name: &str, words: &[String]) -> [Sample; 4] {
    let each_after = |firsts: &[String]| {
        let pairs = firsts.iter().rev().cycle().zip(words).map(|(first, word)| format!("{first} {word}"));
        pairs.collect::<Vec<_>>().join(" ")
    };
    let (all, fields, scored) = (words.join(" "), each_after(words), each_after(&scores()));
    let zset = sample(&format!("{name}:zset"), &format!("ZADD KEY {scored}"), "ZRANGE KEY 0 -1 WITHSCORES");
    [
        sample(&format!("{name}:list"), &format!("RPUSH KEY {all}"), "LRANGE KEY 0 -1"),
        sample(&format!("{name}:set"), &format!("SADD KEY {all}"), &format!("SMISMEMBER KEY 7 1000 {all}")),
        sample(&format!("{name}:hash"), &format!("HSET KEY {fields}"), &format!("HMGET KEY 7 1000 {all}")),
        // Redis 7.0 prints scores with more digits.
        Sample { is_core: false, ..zset },
    ]
}

/// All records start with the same fields.
fn record(number: usize, integer: &str, id: &str) -> Sample {
    let changes = [
        "HINCRBY KEY visits 1",
        "HSET KEY note 1e3",
        "HDEL KEY plan",
        "HDEL KEY id; HSET KEY id -0",
        "HPEXPIREAT KEY 9000000000000 FIELDS 1 plan",
        "HPEXPIRE KEY 1 FIELDS 1 code",
    ];
    let change = changes[number % changes.len()];
    let write = format!("HSET KEY id {id} balance {integer} code 007 plan free visits 127; {change}");
    let record = sample(&format!("record:{number}"), &write, "HMGET KEY id balance plan visits note");
    Sample { is_core: !change.contains("EXPIRE"), ..record }
}
