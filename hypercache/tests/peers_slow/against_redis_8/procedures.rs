//! Redis's procedures for files and replicas, as its manual has them and in random orders. `procedures.txt` explains
//! the steps.

mod comparison;
mod side;

use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};

use crate::support::redis_replication::seed;

const OPERATIONS_PER_RUN: usize = 30;
const CONFIGURATIONS: [(&str, &str); 5] =
    [("3600 1 300 100 60 10000", "no"), ("SHORT", "no"), ("", "no"), ("", "yes"), ("SHORT", "yes")];
const WRITES: &str = "SET string# #|SET expiring# # PXAT 3300000000000#|INCR counter|RPUSH list# #|LPOP list#|\
    SADD set# # x|HSET hash# field# #|HPEXPIREAT hash# 3300000000000# FIELDS 1 field#|ZADD zset# #.5 member#|\
    XADD stream# 1-* field #|DEL string# list# set# counter|UNLINK hash# zset# stream#|PEXPIREAT expiring# 1|\
    MOVE string# 15|MULTI & DEL string# & SET string# moved & EXEC";
const OPERATIONS: [&str; 20] = [
    "SAVE",
    "BGSAVE",
    "CONFIG SET appendonly yes & CONFIG REWRITE; BGREWRITEAOF",
    "INCR changes; save-point; back-up",
    "back-up",
    "<FLUSHALL|FLUSHALL ASYNC|MULTI & FLUSHALL & EXEC|EVAL \"redis.call('FLUSHALL')\" 0>; <back-up|kill; start|PING>",
    "SELECT <0|2> & <FLUSHDB|FLUSHDB ASYNC>",
    "SWAPDB 0 2",
    "<FUNCTION FLUSH|FUNCTION LOAD REPLACE \"#!lua name=library\\nredis.register_function('f', function() end)\">",
    "CONFIG SET save \"<SHORT|900 1 300 100||RULES>\" & CONFIG REWRITE",
    "CONFIG SET appendonly <yes|no|APPENDS> & CONFIG REWRITE",
    "kill; start",
    "END; start",
    "END; back-up; start",
    "END; archive <-Rp|-R>; start",
    "END; unarchive <-Rp|-R>; start",
    "END; archive -R; unarchive -R; start",
    "SAVE; back-up",
    RESTORE,
    RESTORE,
];
/// Redis loads an RDB file only while its AOF is off.
const RESTORE: &str = "CONFIG SET appendonly no & CONFIG REWRITE; END; \
    $ test ! -e ../dump.rdb || <cp|cp -p|mv> ../dump.rdb .; start; CONFIG SET appendonly APPENDS & CONFIG REWRITE";

/// Replaces each `<a|b>` with one of its choices.
fn choose(template: &str, random: &mut StdRng) -> String {
    let Some((before, rest)) = template.split_once('<') else { return template.to_owned() };
    let (choices, after) = rest.split_once('>').unwrap();
    let choice = *choices.split('|').collect::<Vec<_>>().choose(random).unwrap();
    format!("{before}{choice}{}", choose(after, random))
}

fn random_procedures(seed: u64) -> [String; 5] {
    let mut random = StdRng::seed_from_u64(seed);
    let write = format!("SELECT <0|0|2> & <{WRITES}>; ");
    CONFIGURATIONS.map(|(rules, aof)| {
        let mut steps =
            "configure save \"RULES\", appendonly APPENDS, appendfsync always; start; ".to_owned();
        for _ in 0..OPERATIONS_PER_RUN {
            let writes = choose(&write.repeat(random.random_range(0..6)), &mut random);
            steps += &choose(&writes.replace('#', "<1|2>"), &mut random);
            let operation = OPERATIONS.choose(&mut random).unwrap();
            let operation = operation.replace("END;", "<stop|stop|kill|kill|SHUTDOWN NOSAVE|SHUTDOWN SAVE>;");
            steps += &(choose(&operation, &mut random) + "; ");
        }
        steps.replace("RULES", rules).replace("APPENDS", aof) + "kill; start"
    })
}

/// Each procedure has a thread, so that a failure prints only its own logs, and the others still run.
fn run_all(procedures: impl IntoIterator<Item = String>) {
    let fails =
        |steps: &String| std::thread::scope(|scope| scope.spawn(|| comparison::run(steps)).join().is_err());
    let failed: Vec<_> = procedures.into_iter().filter(fails).collect();
    assert!(failed.is_empty(), "these procedures failed; TEST_STEPS repeats one:\n{}", failed.join("\n"));
}

#[test]
fn the_procedures_of_the_manual_end_with_the_same_data() {
    let table = std::env::var("TEST_STEPS").unwrap_or_else(|_| include_str!("procedures.txt").to_owned());
    run_all(table.lines().filter(|line| !line.is_empty() && !line.starts_with('#')).map(str::to_owned));
}

#[test]
fn random_procedures_end_with_the_same_data() {
    run_all(random_procedures(seed()));
}

#[test]
#[ignore = "the suite endurance runs it"]
fn many_random_procedures_end_with_the_same_data() {
    run_all((seed() + 1..).take(20).flat_map(random_procedures));
}
