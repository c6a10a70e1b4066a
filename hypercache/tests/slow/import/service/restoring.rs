//! A start loads the files that an operator has put there, and no others.

use std::fs;
use std::process::Command;

use hypercache_test_support::{Outcome, TestNode};

use super::old_rdb;
use crate::support::import::aof;
use crate::support::import::service::{MANIFEST, Service};

const UNCLEAR: &str = "has been touched, replaced or removed, but hypercache-data may have newer data";

fn shell(service: &Service, script: &str) {
    let outcome =
        Outcome::of(Command::new("/bin/sh").current_dir(service.volume.path()).args(["-ec", script]));
    assert!(outcome.stderr.is_empty(), "{script}: {}", outcome.stderr);
}

#[test]
fn a_start_has_the_data_that_the_operator_wants() {
    const AOF: &str = "--appendonly|yes|--save|";
    // `k` is 1 in `backup`, which the node has saved, and 2 at the stop. It is 3 in `redis.rdb`, and 4 in `redis.aof`.
    for (arguments, script, expected) in [
        ("", "cp backup dump.rdb", "1"),
        ("", "cp -p backup dump.rdb", "1"),
        ("", "mv redis.rdb dump.rdb", "3"),
        ("", "rm dump.rdb", ""),
        ("", "touch dump.rdb", "2"),
        ("", "mv hypercache-data old; cp -a old hypercache-data", "2"),
        ("", "mv hypercache-data old; cp -a old hypercache-data; rm dump.rdb", UNCLEAR),
        ("", "cp redis.aof appendonly.aof", "add `--appendonly yes`"),
        ("--appendonly|yes", "cp backup dump.rdb", "1"),
        (AOF, "cp backup dump.rdb", UNCLEAR),
        (AOF, "touch dump.rdb", UNCLEAR),
        (AOF, "mv redis.rdb dump.rdb", "3"),
        (AOF, "mv redis.aof appendonly.aof", "4"),
        (AOF, "rm dump.rdb", UNCLEAR),
        (AOF, "rm dump.rdb hypercache-data/imported", "2"),
        (AOF, "chmod -R go-rwx .", "2"),
        (AOF, "mv hypercache-data old; cp -r old hypercache-data; cp backup dump.rdb", "2"),
    ] {
        println!("{arguments}: {script}");
        let service = Service::new(arguments);
        service.write("redis.rdb", &old_rdb('3'), -100);
        service.write("redis.aof", &aof(&["SET k 4"]), -100);
        let mut node = service.start();
        assert_eq!(node.query("SET k 1; SAVE"), "OK");
        shell(&service, "cp -p dump.rdb backup");
        node.query("SET k 2");
        node.stop();
        // File times advance in steps.
        shell(&service, &format!("sleep 0.02; {script}"));
        if expected.len() > 1 {
            assert!(service.refusal().contains(expected));
            continue;
        }
        assert_eq!(service.query("INCRBY k 10"), format!("1{expected:0>1}"));
        assert_eq!(service.query("GET k"), format!("1{expected:0>1}"), "a file is loaded once");
        assert_eq!(service.path("hypercache-data/set-aside").exists(), expected != "2");
        assert!(!service.path("appendonly.aof").exists());
    }
}

#[test]
fn a_backup_job_costs_no_key_that_the_file_lacks() {
    let service = Service::new("");
    service.query("BF.ADD filter a");
    for script in ["ln dump.rdb linked", "chmod 600 dump.rdb", "touch dump.rdb"] {
        shell(&service, &format!("sleep 0.02; {script}"));
        assert_eq!(service.query("BF.EXISTS filter a"), "1", "{script}");
    }
}

#[test]
fn a_restore_keeps_the_role() {
    let primary = TestNode::start();
    let service = Service::new("redis.conf");
    service.write("redis.conf", format!("replicaof 127.0.0.1 {}", primary.resp.port()).as_bytes(), 0);
    assert_eq!(service.query("REPLICAOF NO ONE FORCE; CONFIG REWRITE"), "OK");
    service.write("dump.rdb", &old_rdb('3'), 0);
    assert_eq!(service.query("INCR k"), "4");
}

#[test]
fn the_aof_loses_its_name_and_can_be_put_back() {
    let service = Service::new("--appendonly|yes");
    service.write(MANIFEST, b"file part seq 1 type i\n", -20);
    service.write("appendonlydir/part", &aof(&["SET k 1"]), -20);
    for _ in 0..5 {
        assert_eq!(service.query("INCR k"), "2");
        assert!(!service.path("appendonlydir").exists());
        shell(&service, "sleep 0.02; mv appendonlydir.previous appendonlydir");
    }
    assert_eq!(fs::read_dir(service.path("hypercache-data/set-aside")).unwrap().count(), 3);
    // A directory that has other files stays.
    service.write("appendonlydir/other", b"", 0);
    assert_eq!(service.query("INCR k"), "2");
    assert!(service.path("appendonlydir/other").exists() && !service.path(MANIFEST).exists());
    // Redis has started empty, because it found no AOF.
    let base = [&b"REDIS0009\xfa\x05ctime\x0a4000000000"[..], &old_rdb('1')[9..]].concat();
    service.write("appendonlydir/appendonly.aof.1.base.rdb", &base, 0);
    service.write(MANIFEST, b"file appendonly.aof.1.base.rdb seq 1 type b\n", 0);
    assert!(service.refusal().contains(UNCLEAR));
}

#[test]
fn a_file_that_appears_while_the_node_runs_replaces_no_wal() {
    for (arguments, expected) in [("", "2"), ("--appendonly|yes", "3")] {
        let service = Service::new(arguments);
        let mut node = service.start();
        assert_eq!(node.query("SET k 1; SAVE"), "OK");
        service.write("dump.rdb", &old_rdb('2'), 0);
        shell(&service, "sleep 0.02");
        node.query("SET k 3");
        node.kill();
        assert_eq!(service.query("GET k"), expected);
    }
}

#[test]
fn a_crash_around_the_rename_of_a_save_loses_nothing() {
    let service = Service::new("--appendonly|yes|--save|");
    let mut node = service.start();
    let saves = ["1", "2"].map(|value| {
        assert_eq!(node.query(&format!("SET k {value}; SAVE; SET k 3")), "OK");
        let receipt: serde_json::Value =
            serde_json::from_slice(&service.read("hypercache-data/imported")).unwrap();
        (service.read("dump.rdb"), receipt["versions"][0].clone())
    });
    node.kill();
    let both = serde_json::json!({"versions": [saves[0].1, saves[1].1]}).to_string();
    for (file, _) in &saves {
        service.write("hypercache-data/imported", both.as_bytes(), 0);
        service.write("dump.rdb", file, 100);
        service.write("dump.rdb.0123abcd.partial", b"REDIS", 100);
        assert_eq!(service.query("SAVE; GET k"), "3");
        assert!(!service.path("dump.rdb.0123abcd.partial").exists());
    }
}

#[test]
fn the_stale_files_of_an_earlier_release_are_replaced() {
    let service = Service::new("--appendonly|yes");
    service.query("SET k 2");
    let (mut lines, stale) =
        (String::new(), [("dump.rdb", old_rdb('1')), ("appendonly.aof", aof(&["SET k 1"]))]);
    for (name, content) in &stale {
        service.write(name, content, -100);
        lines += &format!("9 bytes, modified at 9 ns\nxxh3 {:032x}\n", xxhash_rust::xxh3::xxh3_128(content));
    }
    service.write("hypercache-data/imported", lines.as_bytes(), -100);
    // Redis has run on its stale files.
    let diverged = service.copy();
    diverged.write("dump.rdb", &old_rdb('3'), 0);
    assert!(diverged.refusal().contains(UNCLEAR));
    diverged.assert_stays("yes", 1, "would be replaced by older data");
    for service in [service.copy(), service] {
        assert_eq!(service.query("GET k"), "2");
        assert!(service.read("dump.rdb") != stale[0].1 && !service.path("appendonly.aof").exists());
    }
}
