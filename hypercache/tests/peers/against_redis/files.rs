//! Reads files that Redis wrote, loads the result into another Redis, and checks that both have the same data.

use std::path::Path;
use std::sync::Arc;

use hypercache_data::rdb::Format;
use hypercache_data::rdb::file::{FileWriter, Item};
use hypercache_data::value::limits::Limits;
use hypercache_persistence_files::disk::RealDisk;
use hypercache_persistence_files::redis_files::commands::Command;
use hypercache_persistence_files::redis_files::{Record, RedisFiles};
use hypercache_test_support::{Client, REDIS_7, Redis, TestNode, hypercache, temp_dir, wait_until};
use tempfile::TempDir;

use crate::support::against_redis::words;

/// An LFU policy makes the files include access frequencies. Decay is off, so they stay constant during the test.
const PARAMETERS: [&str; 8] = [
    "--enable-debug-command",
    "yes",
    "--maxmemory",
    "1gb",
    "--maxmemory-policy",
    "allkeys-lfu",
    "--lfu-decay-time",
    "0",
];

/// Data beyond plain values: stream groups, TTLs, a function library and a second database.
const OTHERS: [&str; 14] = [
    "XADD stream 1-1 f v g w",
    "XADD stream 1-2 f v g w",
    "XADD stream 2-1 other 1",
    "XDEL stream 1-2",
    "XGROUP CREATE stream idle $",
    "XGROUP CREATE stream busy 0",
    "XREADGROUP GROUP busy one COUNT 1 STREAMS stream >",
    "XREADGROUP GROUP busy two COUNT 1 STREAMS stream >",
    "XACK stream busy 1-1",
    "PEXPIREAT text 4000000000123",
    "FUNCTION LOAD \"#!lua name=mylib\\x0aredis.register_function('one', function() return 1 end)\"",
    "SELECT 1",
    "SET text other",
    "SET expires soon PXAT 4000000000456",
];

/// Commands that get equal replies from two servers with the same data.
const CHECKS: [&str; 8] = [
    "DEBUG DIGEST",
    "DBSIZE",
    "PEXPIRETIME expires",
    "SELECT 0",
    "DBSIZE",
    "PEXPIRETIME text",
    "OBJECT FREQ list:many",
    "XINFO STREAM stream FULL",
];

fn start_redis(directory: &Arc<TempDir>, flags: &[&str]) -> Redis {
    Redis::start_in(REDIS_7, directory, &[&["--databases", "2"], flags].concat())
}

fn fill(client: &mut Client) {
    for (_, _, writes) in crate::against_redis::dump::keys() {
        writes.iter().for_each(|write| drop(client.command(write)));
    }
    for line in OTHERS {
        let reply = client.command(&words(line));
        assert!(!matches!(reply, hypercache_resp::frame::Frame::Error(_)), "{line}: {reply:?}");
    }
}

fn read(path: &Path) -> Vec<Record> {
    let files = RedisFiles::open(&RealDisk, path, &Limits::DEFAULT).unwrap();
    files.collect::<Result<_, _>>().unwrap()
}

/// Writes the records to an RDB file and starts Redis on it.
fn redis_with(records: &[Record]) -> Redis {
    let mut writer = FileWriter::new(Vec::new(), Format::Redis7_0);
    for record in records {
        let Record::Rdb(item) = record else { continue };
        match item {
            Item::Aux { name, value } => writer.aux(name, value).unwrap(),
            Item::Function(code) => writer.function(code).unwrap(),
            Item::Sizes { database, keys, expiring } => writer.database(*database, *keys, *expiring).unwrap(),
            Item::Entry(entry) => writer.entry(&entry.into()).unwrap(),
            Item::Foreign(foreign) => panic!("{foreign}"),
            Item::Loss { subject, loss } => panic!("{subject}: {loss}"),
        }
    }
    let workdir = temp_dir();
    std::fs::write(workdir.path().join("dump.rdb"), writer.finish().unwrap()).unwrap();
    start_redis(&workdir, &PARAMETERS)
}

fn assert_same(redis: &Redis, again: &Redis, checks: &[&str]) {
    let [mut one, mut other] = [redis, again].map(|redis| Client::connect(redis.address));
    for line in ["FUNCTION LIST WITHCODE", "SELECT 1"].iter().chain(checks) {
        assert_eq!(other.run(line), one.run(line), "{line}");
    }
}

#[test]
fn an_rdb_file_survives_a_round_trip() {
    let redis = start_redis(&temp_dir(), &PARAMETERS);
    let mut client = Client::connect(redis.address);
    fill(&mut client);
    assert_eq!(client.text("SAVE"), "OK");
    let records = read(&redis.directory().join("dump.rdb"));
    let entries = records.iter().filter(|record| matches!(record, Record::Rdb(Item::Entry(_)))).count();
    assert_eq!(entries, crate::against_redis::dump::keys().len() + 3);
    assert_same(&redis, &redis_with(&records), &CHECKS);
}

#[test]
fn an_append_only_file_restores_the_same_data() {
    for preamble in ["yes", "no"] {
        let more =
            ["--appendonly", "yes", "--aof-timestamp-enabled", "yes", "--aof-use-rdb-preamble", preamble];
        // Redis postpones writes during a slow fsync, unless fsync is off.
        let parameters = [&PARAMETERS[..], &more, &["--appendfsync", "no"]].concat();
        let redis = start_redis(&temp_dir(), &parameters);
        let mut client = Client::connect(redis.address);
        fill(&mut client);
        client.run("BGREWRITEAOF");
        wait_until("the AOF is rewritten", || {
            let info = client.text("INFO persistence");
            let done =
                ["aof_rewrite_in_progress:0", "aof_rewrite_scheduled:0", "aof_last_bgrewrite_status:ok"];
            done.iter().all(|line| info.contains(line)) && info.contains("aof_base_size")
        });
        for line in [
            "SELECT 1",
            "INCR n",
            "MULTI",
            "SELECT 0",
            "RPUSH list x",
            "SELECT 1",
            "DEL text",
            "EXEC",
            "INCR n",
        ] {
            client.run(line);
        }
        let records = read(&redis.directory().join("appendonlydir"));
        assert_eq!(records.iter().any(|record| matches!(record, Record::Rdb(_))), preamble == "yes");
        // A rewritten file starts with a timestamp. Other files get one only when the next second begins.
        let has_time =
            |record: &Record| matches!(record, Record::Command(command) if command.written.is_some());
        assert!(preamble == "yes" || records.iter().any(has_time));
        let again = redis_with(&records);
        let mut client = Client::connect(again.address);
        let mut run = |command: &Command| {
            client.run(&format!("SELECT {}", command.database));
            client.command(&command.args.view().iter().collect::<Vec<_>>());
        };
        let mut transactions = 0;
        for record in &records {
            match record {
                Record::Rdb(_) => {}
                Record::Command(command) => run(command),
                Record::Transaction(commands) => {
                    transactions += 1;
                    assert_eq!(commands.iter().map(|command| command.database).collect::<Vec<_>>(), [0, 1]);
                    commands.iter().for_each(&mut run);
                }
                Record::Torn(torn) => panic!("{torn}"),
            }
        }
        assert_eq!(transactions, 1);
        // Commands do not carry access frequencies.
        assert_same(&redis, &again, &CHECKS[..6]);
    }
}

/// Runs `hypercache` in a directory and returns its output.
fn transfer(workdir: &Path, arguments: &[&str]) -> String {
    let output = hypercache(workdir).args(arguments).output().unwrap();
    let printed =
        format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    assert_eq!(output.status.success(), !printed.contains("hypercache: "), "{printed}");
    printed
}

/// Exports a directory's data. Returns the output, and a Redis that has loaded the export.
fn export_to_redis(workdir: &Path) -> (String, Redis) {
    let summary =
        transfer(workdir, &["export", "back.rdb", "--persistence=aof+snapshot", "--server=redis-7.0"]);
    let target = temp_dir();
    std::fs::copy(workdir.join("back.rdb"), target.path().join("dump.rdb")).unwrap();
    (summary, start_redis(&target, &PARAMETERS))
}

/// One of each kind of command that Redis rewrites for its AOF, or that affects more than one key.
const REWRITTEN: [&str; 23] = [
    "FUNCTION LOAD \"#!lua name=gone\\x0aredis.register_function('two', function() return 2 end)\"",
    "FUNCTION DELETE gone",
    "EVAL \"redis.call('set', KEYS[1], 1) redis.call('incr', KEYS[1])\" 1 script",
    "SET soon x EX 100000",
    "GETEX soon PERSIST",
    "SADD set a b c d",
    "SPOP set 2",
    "INCRBYFLOAT float 0.1",
    "HINCRBYFLOAT hash f 0.1",
    "XADD log * f v",
    "XADD log MAXLEN ~ 100 * f v",
    "ZADD sorted 1 a 2 b",
    "BZPOPMIN sorted 1",
    "RPUSH from 1 2",
    "BLMOVE from to LEFT RIGHT 1",
    "SELECT 1",
    "FLUSHDB",
    "SET k v",
    "SELECT 0",
    "COPY to copy DB 1",
    "MOVE from 1",
    "SWAPDB 0 1",
    "PFADD many a b c",
];

#[test]
fn the_append_only_file_of_a_running_redis_is_imported_completely() {
    let more = ["--appendonly", "yes", "--appendfsync", "no"];
    let parameters = [&PARAMETERS[..], &more].concat();
    let redis = start_redis(&temp_dir(), &parameters);
    let mut client = Client::connect(redis.address);
    fill(&mut client);
    client.run("SELECT 0");
    for line in REWRITTEN {
        let reply = client.command(&words(line));
        assert!(!matches!(reply, hypercache_resp::frame::Frame::Error(_)), "{line}: {reply:?}");
    }
    let workdir = temp_dir();
    let files = redis.directory().join("appendonlydir");
    let summary =
        transfer(workdir.path(), &["import", files.to_str().unwrap(), "--persistence=aof+snapshot"]);
    assert!(summary.contains(" keys and 1 function libraries"), "{summary}");
    // Commands do not carry access frequencies.
    assert_same(&redis, &export_to_redis(workdir.path()).1, &CHECKS[..6]);
}

#[test]
fn an_import_and_an_export_preserve_the_data() {
    let redis = start_redis(&temp_dir(), &PARAMETERS);
    fill(&mut Client::connect(redis.address));
    assert_eq!(Client::connect(redis.address).text("SAVE"), "OK");
    let workdir = temp_dir();
    let dump = redis.directory().join("dump.rdb");
    let dump = dump.to_str().unwrap();
    let refused = transfer(workdir.path(), &["import", dump, "--persistence=disabled"]);
    assert!(refused.contains("--persistence"), "{refused}");
    let summary = transfer(workdir.path(), &["import", dump, "--persistence=aof+snapshot"]);
    assert!(
        summary.starts_with(&format!("{} keys and ", crate::against_redis::dump::keys().len() + 3)),
        "{summary}"
    );
    let again = transfer(workdir.path(), &["import", dump, "--persistence=aof+snapshot"]);
    assert!(again.contains("already contains data"), "{again}");
    // A node loads the imported data and can change it.
    let mut node = TestNode::start_in(&workdir, |command| {
        command.arg("--persistence=aof+snapshot");
    });
    assert_eq!(node.client().text("SET more 1"), "OK");
    node.stop();
    let (summary, back) = export_to_redis(workdir.path());
    assert!(
        summary.starts_with(&format!("{} keys and ", crate::against_redis::dump::keys().len() + 4)),
        "{summary}"
    );
    assert_eq!(Client::connect(back.address).text("GETDEL more"), "1");
    // A node counts access frequencies differently.
    let checks: Vec<&str> = CHECKS.into_iter().filter(|line| !line.starts_with("OBJECT FREQ")).collect();
    assert_same(&redis, &back, &checks);
}
