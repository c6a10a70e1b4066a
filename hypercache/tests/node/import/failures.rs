//! Imports that fail must say why and change nothing.

use std::fs;
use std::path::Path;
use std::process::Command;

use hypercache_test_support::{Outcome, TestNode, program, temp_dir, wire};

use crate::support::import::{aof, assert_exit, expect, import, import_command, import_into, run_all, start};

const RDB: &[u8] = include_bytes!("../../golden/valkey-9.1.rdb");

fn names(directory: &Path) -> Vec<String> {
    let names =
        fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap());
    let mut names: Vec<_> = names.collect();
    names.sort();
    names
}

#[test]
fn a_damaged_file_changes_nothing() {
    let mut flipped = RDB.to_vec();
    *flipped.last_mut().unwrap() ^= 1;
    let commands = aof(&["SET a 1", "SET b 2"]);
    let (directory, node) = (temp_dir(), TestNode::start());
    run_all(&mut node.client(), &["SET present 1"]);
    fs::create_dir(directory.path().join("existing")).unwrap();
    let file = directory.path().join("file");
    for (bytes, expected) in [
        (&RDB[..RDB.len() / 2], "unexpected end of data"),
        (&flipped, "checksum mismatch"),
        (&commands[..commands.len() - 3], "truncated"),
        (&[&commands[..], b"garbage\r\n"].concat(), "expected a command"),
        (b"\x1f\x8b\x08\0", "is compressed with gzip"),
        (b"HCBAK\n\x01\0", "is a HyperCache backup, not an RDB file or an AOF"),
        (b"# Cache\nport 6379\n", "looks like a redis.conf, not an RDB file or an AOF"),
        (&aof(&["SET a 1", "NOSUCH a"]), "NOSUCH: not a known write command"),
        (&aof(&["SET a 1", "LPUSH"]), "wrong number of arguments"),
    ] {
        fs::write(&file, bytes).unwrap();
        assert_exit(&import(&directory, &file, &[]), 1, expected);
        assert_exit(&import(&directory, &file, &["--data-dir=existing"]), 1, expected);
        assert_eq!(names(directory.path()), ["existing", "file"]);
        assert!(names(&directory.path().join("existing")).is_empty());
        assert_exit(&import_into(&node, &file, &[]), 1, expected);
        expect(&mut node.client(), &[("DBSIZE", "1"), ("GET present", "1")]);
    }
    fs::write(&file, &commands[..commands.len() - 3]).unwrap();
    assert_exit(&import(&directory, &file, &["--allow-partial"]), 0, "truncated");
    assert_exit(&import_into(&node, &file, &["--allow-partial"]), 0, "loaded 1 keys");
    expect(&mut start(&directory).client(), &[("DBSIZE", "1"), ("GET a", "1")]);
}

#[test]
fn a_failed_write_leaves_no_directory() {
    let directory = temp_dir();
    let mut random: rand::rngs::StdRng = rand::SeedableRng::seed_from_u64(1);
    let value: Vec<u8> = (0..100_000).map(|_| rand::RngExt::random(&mut random)).collect();
    fs::write(directory.path().join("file"), wire(&[&b"SET"[..], b"k", &value[..]])).unwrap();
    // The snapshot exceeds the file size limit.
    let script = "trap '' XFSZ; ulimit -f 50; exec \"$0\" import file --persistence=aof+snapshot";
    let mut command = Command::new("/bin/sh");
    command.env_clear().current_dir(directory.path()).args(["-c", script]).arg(program());
    assert_exit(&Outcome::of(&mut command), 1, "File too large");
    assert_eq!(names(directory.path()), ["file"]);
}

#[test]
fn data_beyond_the_memory_limit_is_refused() {
    // Each value is a list, which a store does not compress. Its element is 26 KiB of one byte in LZF: a literal and 100
    // references of 264 bytes.
    let compressed = [&b"\0x"[..], &b"\xe0\xff\0".repeat(100)].concat();
    let value = [&b"\x01\xc3\x41\x2e\x80\0\0\x67\x21"[..], &compressed].concat();
    let entries = (0..10_000_u32).flat_map(|key| [&b"\x01\x04"[..], &key.to_be_bytes(), &value].concat());
    let rdb = [&b"REDIS0004"[..], &entries.collect::<Vec<_>>(), b"\xff"].concat();
    let directory = temp_dir();
    let file = directory.path().join("file");
    for bytes in [rdb, aof(&["SETRANGE k 500000000 x"])] {
        fs::write(&file, bytes).unwrap();
        let mut command = import_command(directory.path(), &file);
        command.arg("--persistence=aof+snapshot").env("HYPERCACHE_MEMORY_LIMIT", "100MB");
        assert_exit(&Outcome::of(&mut command), 1, "but the memory limit is 100MB (node.memory_limit)");
        assert_eq!(names(directory.path()), ["file"]);
    }
}

#[test]
fn a_large_import_shows_progress_and_warns_of_eviction() {
    let directory = temp_dir();
    let file = directory.path().join("file");
    // Unlike strings, lists are not compressed to fit.
    let commands = (0..30).flat_map(|key| wire(&["RPUSH", &key.to_string(), &"x".repeat(100_000)]));
    fs::write(&file, commands.collect::<Vec<_>>()).unwrap();
    let outcome = import(&directory, &file, &["--max-memory=2MB"]);
    assert!(outcome.text().matches("loading: ").count() >= 3, "{}", outcome.text());
    assert_exit(&outcome, 0, "loading: 100% of 2.86 MiB\nsaving\n");
    assert_exit(&outcome, 0, "but cache.max_memory is 2MB");
}
