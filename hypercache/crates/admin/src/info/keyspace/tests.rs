use hypercache_data::keyspace::Keyspace;
use std::collections::BTreeMap;

use hypercache_data::value::view::ValueRef;
use hypercache_store::clock::unix_millis;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::*;
use crate::fixture::Fixture;

#[test]
fn histograms_have_the_format_of_redis() {
    let mut fixture = Fixture::new();
    for line in [
        "SET a ",
        "SET b 1",
        "SET c -123",
        "SETRANGE d 1500 x",
        "SETRANGE e 3000000 x",
        "RPUSH l a b c",
        "SADD s a",
        "ZADD z 1 a",
        "HSET h a b",
        "XADD x * a b",
        "COPY b b DB 1",
    ] {
        fixture.raw(line);
    }
    let expected = [
        "# Keysizes",
        "db0_distrib_strings_sizes:0=1,1=1,4=1,1K=1,2M=1",
        "db0_distrib_lists_items:2=1",
        "db0_distrib_sets_items:1=1",
        "db0_distrib_zsets_items:1=1",
        "db0_distrib_hashes_items:1=1",
        "db1_distrib_strings_sizes:1=1",
    ];
    assert_eq!(fixture.text("INFO keysizes").lines().collect::<Vec<_>>(), expected);
    fixture.raw("FLUSHALL");
    assert_eq!(fixture.text("INFO keysizes keyspace"), "# Keyspace\r\n\r\n# Keysizes\r\n");
}

#[test]
fn subexpiry_counts_hashes_and_not_fields() {
    let mut fixture = Fixture::new();
    for (line, hashes) in [
        ("HSET h a 1 b 2", 0),
        ("HEXPIRE h 9000 FIELDS 2 a b", 1),
        ("HPERSIST h FIELDS 1 a", 1),
        ("HDEL h b", 0),
    ] {
        fixture.raw(line);
        assert_eq!(
            fixture.text("INFO keyspace"),
            format!("# Keyspace\r\ndb0:keys=1,expires=0,avg_ttl=0,subexpiry={hashes}\r\n")
        );
    }
}

/// `$` is a key, `#` a small number, and `%` an integer of any length.
const WRITES: &str = "SET $ %; SET $ x% EX 9#000; INCRBY $ %; APPEND $ %; SETRANGE $ ### x; SETBIT $ ## 1; \
    BITOP OR $ $ $; PFADD $ % %; RPUSH $ a b c; LPOP $ #; LTRIM $ 1 #; LMOVE $ $ LEFT LEFT; SADD $ # # x#; SREM $ # #; \
    SMOVE $ $ #; SUNIONSTORE $ $ $; ZADD $ 1 # 2 # 3 #; ZPOPMIN $ #; ZRANGESTORE $ $ 0 #; HSET $ # v # v # v; HDEL $ # #; \
    HSETEX $ EX 9#000 FIELDS 2 # v 1# v; HEXPIRE $ 9#000 FIELDS 1 #; XADD $ * a b; SORT $ ALPHA STORE $; DEL $; UNLINK $; \
    RENAME $ $; COPY $ $ REPLACE; MOVE $ 1; EXPIRE $ 9#000; PERSIST $; SWAPDB 0 1";

fn random_write(random: &mut StdRng) -> String {
    let writes: Vec<_> = WRITES.split("; ").collect();
    let write = writes[random.random_range(0..writes.len())];
    let expand = |letter| match letter {
        '$' => format!("k{}", random.random_range(0..12)),
        '#' => random.random_range(0..10).to_string(),
        '%' => (random.random::<i64>() >> random.random_range(0..64)).to_string(),
        other => other.to_string(),
    };
    write.chars().map(expand).collect()
}

fn assert_matches_recount(keyspace: &Keyspace, context: &str) {
    let (mut sizes, mut deadlines, mut subexpiry) = (BTreeMap::new(), 0, 0);
    keyspace.scan(0, usize::MAX, |entry| {
        deadlines += u128::from(entry.deadline().unwrap_or(0));
        subexpiry += usize::from(entry.earliest_part().is_some());
        let length = match entry.value().unwrap() {
            ValueRef::Str(string) => string.bytes().len(),
            ValueRef::List(list) => list.iter().count(),
            ValueRef::Set(set) => set.iter().count(),
            ValueRef::ZSet(zset) => zset.iter().count(),
            ValueRef::Hash(hash) => hash.iter().count(),
            _ => return,
        };
        *sizes.entry((entry.type_index(), (length as u64 + 1).next_power_of_two() / 2)).or_insert(0) += 1;
    });
    let count = Count::of(keyspace, 0..keyspace.shards(), 0);
    let details = count.details;
    let bins = |kind| details.sizes.of_type(kind).map(move |(bound, keys)| ((kind, bound), keys));
    assert_eq!((0..TYPES).flat_map(bins).collect::<BTreeMap<_, _>>(), sizes, "{context}");
    assert_eq!(details.subexpiry, subexpiry, "{context}");
    assert!(deadlines.abs_diff(details.ttl_sum_ms) <= count.expiring as u128, "{context}");
}

#[test]
fn the_counts_equal_a_recount_after_every_write() {
    for seed in 0..4 {
        let (mut fixture, mut random) = (Fixture::new(), StdRng::seed_from_u64(seed));
        for step in 0..600 {
            let write = if step == 300 { "FLUSHDB".to_owned() } else { random_write(&mut random) };
            fixture.raw(&write);
            for keyspace in fixture.node.registry.all().map(|store| store.keyspace()) {
                if step % 50 == 49 {
                    // About half of the TTLs end before this time.
                    let later = unix_millis() + 94_500_000;
                    for shard in 0..keyspace.shards() {
                        keyspace.lock(shard).sweep(later, u64::MAX);
                    }
                }
                assert_matches_recount(keyspace, &format!("seed {seed}, step {step}: {write}"));
            }
        }
    }
}
