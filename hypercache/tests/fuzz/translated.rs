//! Fuzzes the replay of append-only files with mutated commands of Redis 8.8 and Valkey 9.1.

use hypercache_config::Config;
use hypercache_data::keyspace::key::HashSeed;
use hypercache_node::offline::import_export::Replayer;
use hypercache_resp::OwnedArgs;
use hypercache_store::Registry;
use rand::RngExt;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;

const NOW: u64 = 1_790_000_000_000;

const LINES: [&str; 29] = [
    "SET k v IFNE w PXAT 5 GET",
    "PSETEX k 10 v",
    "MSETEX 2 k 1 l 2 NX EX 10",
    "GETEX k EXAT 10",
    "PEXPIREAT s 5 LT",
    "HSETEX h FIELDS 2 a 1 b 2 PXAT 5 FNX",
    "HPEXPIREAT h 9223372036854775807 FIELDS 1 a GT",
    "RESTORE-ASKING k 0 x REPLACE",
    "DELEX k",
    "XADD s ACKED IDMP p i MAXLEN = 2 LIMIT 5 1-* f v",
    "XADD s 1-* f v",
    "XGROUP CREATE s g 1-1 MKSTREAM",
    "XCLAIM s g c 0 1-0 1-1 FORCE JUSTID",
    "XTRIM s MINID ~ 1-1 DELREF",
    "XDELEX s DELREF IDS 2 1-0 1-1",
    "XACKDEL s g ACKED IDS 1 1-0",
    "XNACK s g SILENT IDS 2 1-0 1-1 RETRYCOUNT 2 FORCE",
    "BITOP ONE k k l l",
    "ZADD z 1 a 3479065152021743 b",
    "ZINTERSTORE z 2 z z WEIGHTS inf 2 AGGREGATE COUNT",
    "GEOSEARCHSTORE y z BYPOLYGON 3 12 37 14 37 13 39 DESC COUNT 1 STOREDIST",
    "ARSET k 0 x",
    "ARDEL k 0",
    "JSON.MSET k $ 1 l $ 2",
    "COPY k l DB 70 REPLACE",
    "MOVE k 2",
    "SWAPDB 0 2",
    "TRIMSLOTS RANGES 1 0 9000",
    "CLUSTER FLUSHSLOT 7629",
];
const WORDS: [&str; 8] = ["", "0", "-1", "3", "9223372036854775807", "-9223372036854775808", "nan", "*"];

/// Commands with some words changed, removed or added, one command on each line.
pub fn input(random: &mut SmallRng) -> Vec<u8> {
    let mut lines = Vec::new();
    for _ in 0..60 {
        let mut words: Vec<&str> = LINES.choose(random).expect("there are lines").split(' ').collect();
        for _ in 0..random.random_range(0..3) {
            let at = random.random_range(0..words.len());
            let other = words[random.random_range(0..words.len())];
            match random.random_range(0..4) {
                0 => words[at] = WORDS.choose(random).expect("there are words"),
                1 if words.len() > 1 => drop(words.remove(at)),
                2 => words.insert(at, other),
                _ => words.truncate(at + 1),
            }
        }
        lines.push(words.join(" "));
    }
    lines.join("\n").into_bytes()
}

/// Each command is applied or refused. Afterwards no key has expired, and every key is counted.
pub fn run(data: &[u8]) {
    let config = Config::default();
    let registry = Registry::new(&config.stores, &config.cache, HashSeed(7));
    let mut replayer = Replayer::new(&registry, NOW);
    for line in data.split(|byte| *byte == b'\n') {
        drop(replayer.run(0, OwnedArgs::new(line.split(|byte| *byte == b' ')).view()));
    }
    let transfer = replayer.finish(NOW).expect("nothing else uses the stores");
    let mut keys = 0;
    for store in registry.all() {
        store.keyspace().scan(0, usize::MAX, |seen| {
            assert!(!seen.expired(NOW) && !seen.part_expired(NOW), "{seen:?}");
            assert!(seen.type_name() != "list", "a placeholder remains: {seen:?}");
            keys += 1;
        });
    }
    assert_eq!(transfer.keys, keys);
}
