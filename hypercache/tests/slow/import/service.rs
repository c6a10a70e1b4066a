//! A service that changes from Redis to a node with the same arguments, and back.

mod restoring;
mod room;
mod saving;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

use hypercache_data::rdb::payload;
use hypercache_persistence_files::Manifest;
use hypercache_persistence_files::disk::RealDisk;
use hypercache_test_support::{Outcome, TestNode, hypercache, program};
use rand::{RngExt as _, SeedableRng as _};
use tempfile::TempDir;

use crate::support::import::service::{MANIFEST, Service, files, rdb};
use crate::support::import::{aof, assert_exit};

fn old_rdb(value: char) -> Vec<u8> {
    rdb("REDIS0009", b"", value)
}

#[test]
fn an_aof_that_is_newer_than_the_selected_data_stops_the_start() {
    for has_rdb in [true, false] {
        let mut service = Service::new("");
        if has_rdb {
            service.write("dump.rdb", &old_rdb('1'), -20);
        }
        service.write("appendonly.aof", &aof(&["SET k 2"]), -10);
        assert!(service.refusal().contains("To import it, add `--appendonly yes`"));
        service.arguments = vec!["--appendonly", "yes"];
        assert_eq!(service.query("GET k"), "2");
    }
    let service = Service::new("--appendonly|yes");
    service.write(MANIFEST, b"file part seq 1 type i\n", -20);
    service.write("appendonlydir/part", &aof(&["SET k 1"]), -20);
    service.write("appendonly.aof", &aof(&["SET k 2"]), -10);
    assert!(service.refusal().contains(&format!("To import it, remove {MANIFEST}")));
}

#[test]
fn an_older_aof_is_ignored_and_a_lone_rdb_file_is_imported() {
    let service = Service::new("");
    service.write("appendonly.aof", &aof(&["SET k 1"]), -20);
    service.write("dump.rdb", &old_rdb('2'), -10);
    assert_eq!(service.query("GET k"), "2");
    let service = Service::new("--appendonly|yes");
    service.write("dump.rdb", &old_rdb('3'), -10);
    assert_eq!(service.query("GET k"), "3");
}

#[cfg(target_os = "linux")]
#[test]
fn a_data_directory_on_temporary_storage_stops_the_start() {
    let volume = Arc::new(TempDir::new_in("/dev/shm").unwrap());
    let (service, mount) =
        (Service { volume, ..Service::new("--appendonly|yes") }, env!("CARGO_MANIFEST_DIR"));
    // The link stands for a mount. Nothing is written there.
    std::os::unix::fs::symlink(Path::new(mount).join("examples"), service.path("appendonlydir")).unwrap();
    let errors = service.refusal();
    assert!(
        errors.contains("is on a tmpfs, which is lost with the container; mount a volume at"),
        "{errors}"
    );
}

#[test]
fn each_start_without_persistence_has_the_data_of_the_rdb_file() {
    let service = Service::new("--save|\"\"");
    for (value, seconds) in [('1', -10), ('2', 100), ('3', -20)] {
        service.write("dump.rdb", &old_rdb(value), seconds);
        for _ in 0..2 {
            assert_eq!(service.query("FT.CREATE index SCHEMA title TEXT; GETSET k 0"), value.to_string());
        }
    }
    assert_eq!(fs::read_dir(service.path("hypercache-data/set-aside")).unwrap().count(), 2);
    fs::remove_file(service.path("dump.rdb")).unwrap();
    assert_eq!(service.query("DBSIZE"), "0");
}

#[test]
fn an_aof_is_imported_after_a_start_without_persistence() {
    let mut service = Service::new("--save|");
    service.write("dump.rdb", &old_rdb('1'), -20);
    service.write("appendonly.aof", &aof(&["SET k 2"]), -10);
    assert_eq!(service.query("GET k"), "1");
    service.arguments = vec!["--appendonly", "yes"];
    assert_eq!(service.query("GET k"), "2");
}

#[test]
fn the_rdb_file_is_imported_again_if_the_node_has_no_saved_store() {
    let service = Service::new("--save|");
    service.write("dump.rdb", &old_rdb('1'), -10);
    service.query("PING");
    // This leaves the same files as an earlier release without persistence.
    let directory = service.path("hypercache-data");
    let (mut manifest, _) = Manifest::read(&RealDisk, &directory).unwrap().unwrap();
    manifest.stores.clear();
    manifest.write(&RealDisk, &directory).unwrap();
    assert_eq!(service.query("GET k"), "1");
}

#[test]
fn saved_data_outlasts_a_period_without_persistence() {
    // As in Redis, a start without persistence has the data of the RDB file, but not that of an AOF.
    for (arguments, [name, on, off], without) in
        [("", ["save", "60 1", ""], "2"), ("--appendonly|yes|--save|", ["appendonly", "yes", "no"], "1")]
    {
        let service = Service::new(arguments);
        let volatile = Service { volume: Arc::clone(&service.volume), ..Service::new("--save|") };
        let increment = |service: &Service, setting: &str| {
            let mut node = service.start();
            let reply = node.client().command(&["CONFIG", "SET", name, setting]);
            assert_eq!(hypercache_test_support::text(&reply), "OK");
            let counts = [node.query("INCR k"), node.query("SELECT 5; INCR k")];
            node.stop();
            counts
        };
        assert_eq!(increment(&service, on), ["1", "1"]);
        for (service, expected) in [(&volatile, without), (&volatile, without), (&service, "2")] {
            assert_eq!(increment(service, off), [expected; 2], "{name}");
        }
        assert_eq!(increment(&volatile, on), [without; 2], "{name}");
        assert_eq!(service.query("GET k"), without, "{name}");
    }
}

#[test]
fn a_repeated_sigterm_does_not_interrupt_the_last_snapshot() {
    let service = Service::new("");
    let mut node = service.start();
    assert_eq!(node.query("SET k 1"), "OK");
    hypercache_test_support::wait_for("the node has exited", || {
        rustix::process::kill_process(node.pid(), rustix::process::Signal::TERM).unwrap();
        node.exit_status()
    });
    assert!(node.wait_for_exit().success());
    assert_eq!(service.query("GET k"), "1");
}

#[test]
fn going_back_needs_a_stopped_server_with_data() {
    let service = Service::new("");
    service.assert_stays("yes", 1, "has no data");
    service.assert_stays("redis-7", 1, "\"redis-7\" is unknown");
    let mut node = service.start();
    assert_exit(&service.go_back("yes"), 1, "still running");
    assert!(!service.path("dump.rdb").exists());
    node.stop();
    assert_exit(&service.go_back("yes"), 0, "Redis can start: dump.rdb has 0 keys");
    let mut plain = hypercache(service.volume.path());
    assert_exit(
        &Outcome::of(plain.env("HYPERCACHE_GO_BACK", "yes")),
        1,
        "requires the arguments of redis-server",
    );
}

#[test]
fn going_back_leaves_the_file_of_a_service_without_persistence() {
    let service = Service::new("--save|");
    service.write("dump.rdb", &old_rdb('1'), -10);
    assert_eq!(service.query("GETSET k 2"), "1");
    service.assert_stays("yes", 0, "this service persists no data");
}

#[test]
fn going_back_writes_the_format_of_the_previous_server() {
    for (found, written) in [
        ("REDIS0009", "REDIS0009"),
        ("REDIS0011", "REDIS0011"),
        ("REDIS0013", "REDIS0012"),
        ("REDIS0015", "REDIS0014"),
        ("VALKEY081", "VALKEY080"),
    ] {
        let service = Service::new("");
        service.write("dump.rdb", &rdb(found, b"", '1'), -10);
        assert_eq!(service.query("GETSET k 2"), "1");
        assert_exit(&service.go_back("yes"), 0, "dump.rdb has 1 keys");
        assert!(fs::read(service.path("dump.rdb")).unwrap().starts_with(written.as_bytes()), "{found}");
        assert_exit(&service.go_back("redis-7.0"), 0, "dump.rdb has 1 keys");
        assert!(fs::read(service.path("dump.rdb")).unwrap().starts_with(b"REDIS0010"));
        assert_eq!(fs::read(service.path("dump.rdb.previous")).unwrap(), rdb(found, b"", '1'));
        assert_exit(&service.go_back("yes"), 0, "dump.rdb has 1 keys");
        assert!(fs::read(service.path("dump.rdb")).unwrap().starts_with(written.as_bytes()), "{found} again");
    }
}

#[test]
fn going_back_needs_the_arguments_of_the_last_start() {
    for (arguments, last) in
        [("--appendonly|yes", "--appendonly yes"), ("--dbfilename|app.rdb", "--dbfilename app.rdb")]
    {
        let mut service = Service::new(arguments);
        service.query("SET k 1");
        service.arguments.clear();
        service.assert_stays("yes", 1, last);
        assert_eq!(service.query("GET k"), "1");
        assert_exit(&service.go_back("yes"), 0, "dump.rdb has 1 keys");
    }
}

#[test]
fn a_stop_saves_changes_to_a_database_that_was_not_selected() {
    let service = Service::new("");
    service.query("MSET a 1 b 2; SELECT 3; SET other 3");
    for (change, check, expected) in [
        ("MOVE a 3", "SELECT 3; GET a", "1"),
        ("COPY b c DB 3", "SELECT 3; GET c", "2"),
        ("EVAL return(redis.call('MOVE','b',3)) 0", "SELECT 3; GET b", "2"),
        ("FLUSHALL", "SELECT 3; DBSIZE", "0"),
    ] {
        service.query(change);
        assert_eq!(service.query(check), expected, "{change}");
    }
}

#[test]
fn settings_that_only_the_node_has_are_reported_in_both_directions() {
    let service = Service::new("");
    service.write("dump.rdb", &old_rdb('a'), -60);
    let command = || {
        let mut command = service.command();
        command.env("HYPERCACHE_REQUIREPASS", "hunter2").env("HYPERCACHE_EVICTION_POLICY", "lru");
        command
    };
    for is_first in [true, false] {
        let mut node = TestNode::spawn(&mut command());
        for text in ["needs no password on Redis", "`--maxmemory-policy noeviction`"] {
            assert_eq!(node.stderr().contains(text), is_first, "{}", node.stderr());
        }
        node.stop();
    }
    let output = Outcome::of(command().env("HYPERCACHE_GO_BACK", "yes")).text();
    for text in ["not ready: Redis would lose access", "`--requirepass`", "`--maxmemory-policy allkeys-lru`"]
    {
        assert!(output.contains(text), "{text}: {output}");
    }
    assert!(!output.contains("Redis can start") && !output.contains("hunter2"), "{output}");
    // Bitnami's image applies `REDIS_PASSWORD` too.
    let bitnami = Outcome::of(command().env("HYPERCACHE_GO_BACK", "yes").env("REDIS_PASSWORD", "hunter2"));
    assert_exit(&bitnami, 0, "Redis can start");
}

#[test]
fn going_back_reports_named_stores() {
    let mut service = Service::new("--databases|1");
    assert_eq!(service.query("STORE CREATE pages"), "1");
    assert_eq!(service.query("SELECT pages; SET k v"), "OK");
    service.assert_stays("yes", 1, "key \"k\" in database 1: store pages is not one of Redis's 1 databases");
    service.arguments.clear();
    assert_exit(&service.go_back("yes"), 0, "warning: store pages becomes database 1");
}

#[test]
fn a_failed_write_replaces_nothing() {
    let service = Service::new("--appendonly|yes");
    service.query("SETRANGE large 50000000 x");
    let saved = service.read("dump.rdb");
    let script = "trap '' XFSZ; ulimit -f 50; HYPERCACHE_GO_BACK=yes exec \"$0\" --appendonly yes";
    let mut command = Command::new("/bin/sh");
    command.env_clear().current_dir(service.volume.path()).args(["-c", script]).arg(program());
    assert_exit(&Outcome::of(&mut command), 1, "File too large");
    assert_eq!(service.read("dump.rdb"), saved);
    assert_eq!(fs::read_dir(service.volume.path()).unwrap().count(), 2);
}

#[test]
fn a_failed_second_import_changes_nothing() {
    let service = Service::new("");
    service.query("SET k 1");
    assert_exit(&service.go_back("yes"), 0, "Redis can start");
    let data = |mut files: BTreeMap<PathBuf, Vec<u8>>| {
        files.remove(&service.path("hypercache-data/node.lock")).map(|_| files)
    };
    service.write("dump.rdb", &old_rdb('2')[..12], 0);
    let before = data(files(service.volume.path()));
    let errors = TestNode::try_spawn(&mut service.command()).err().unwrap();
    assert!(errors.contains("move the data directory away"), "{errors}");
    assert!(before.is_some() && data(files(service.volume.path())) == before);
    service.write("dump.rdb", &old_rdb('2'), 0);
    assert_eq!(service.query("GET k"), "2");
}

/// The data is written from Valkey's source code.
#[test]
fn the_data_of_valkey_9_2_is_read_and_path_hashes_are_named() {
    const PATH_HASH: &[u8] = b"\x02\x01a\x01\x01f\x01v\x02ab\x02\x01f\xc0\x07\x01g\0";
    let service = Service::new("--appendonly|yes");
    let base = rdb("VALKEY081", &[b"\x17\x04tree", PATH_HASH].concat(), '1');
    let commands = aof(&["PHSET other a FIELDS 1 f v"]);
    service.write("appendonly.aof", &[&base[..], &commands].concat(), -10);
    let errors = service.refusal();
    for key in ["tree", "other"] {
        assert!(
            errors.contains(&format!("key \"{key}\": the value has the unsupported type path-hash")),
            "{errors}"
        );
    }
    service.write("appendonly.aof", b"VCS\x01\x01\0\x01\x04\x22\x4d\x18", -10);
    assert!(service.refusal().contains("the file is compressed as a whole"));
    service.write("appendonly.aof", &rdb("VALKEY082", b"", '1'), -10);
    assert!(service.refusal().contains("unsupported RDB version 082"));

    service.write("appendonly.aof", &[base, aof(&["DEL tree"])].concat(), -10);
    let mut node = service.start();
    let mut client = node.client();
    let mut restore = |value: &[u8]| {
        let payload = payload::sealed(value.to_vec(), 81);
        hypercache_test_support::text(&client.command(&[&b"RESTORE"[..], b"restored", b"0", &payload]))
    };
    assert!(restore(&[b"\x17", PATH_HASH].concat()).contains("unsupported type path-hash"));
    assert_eq!(restore(b"\0\x012"), "OK");
    node.stop();
    assert_eq!(service.query("MGET k restored"), "1\n2");
}

#[test]
fn data_that_does_not_fit_is_refused_with_a_limit_that_suffices() {
    const KEYS: u16 = 900;
    let mut random = rand::rngs::SmallRng::seed_from_u64(1);
    let mut items = Vec::new();
    for key in 0..KEYS {
        let mut value = vec![0_u8; 100_000];
        random.fill(&mut value[..]);
        items.extend([&b"\0\x02"[..], &key.to_be_bytes(), b"\x80\0\x01\x86\xa0", &value].concat());
    }
    let service = Service::new("--maxmemory-policy|allkeys-lru|--memory-limit|100MB");
    service.write("dump.rdb", &rdb("REDIS0009", &items, '1'), -10);
    let errors = service.refusal();
    let (_, needed) = errors.split_once("the node needs about ").expect(&errors);
    let needed = needed.split(',').next().unwrap();
    let service = Service { arguments: vec!["--maxmemory-policy", "allkeys-lru"], ..service };
    let node = TestNode::spawn(service.command().args(["--memory-limit", needed]));
    assert_eq!(node.query("SET new 1; DBSIZE"), (KEYS + 2).to_string());
}
