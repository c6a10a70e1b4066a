//! Persisted data survives crashes and shutdowns.

mod modes;
mod point_in_time;
mod set_aside;

use std::process::Command;
use std::sync::Arc;

use hypercache_test_support::{TestNode, node_command, temp_dir, text, wire};
use rustix::process::Signal;
use tempfile::TempDir;

use crate::support::crashes::{End, survives};

fn with_persistence(mode: &str, fsync: &str) -> impl FnOnce(&mut Command) {
    let arguments =
        [format!("--persistence={mode}"), format!("--fsync={fsync}"), "--io-threads=2".to_owned()];
    move |command| {
        command.args(arguments);
    }
}

#[test]
fn a_crash_loses_no_acknowledged_write() {
    let saving = End::KillDuring("BGSAVE");
    survives("aof+snapshot", "always", &[End::Kill, saving, End::Kill]);
    survives("aof_only", "periodic", &[End::Kill, saving, End::Kill]);
}

#[test]
fn a_clean_shutdown_takes_a_final_snapshot() {
    let directory: Arc<TempDir> = temp_dir();
    let start = || TestNode::start_in(&directory, with_persistence("snapshot_only", "never"));
    let mut node = start();
    node.client().text("SET a 1");
    node.signal(Signal::TERM);
    assert_eq!(node.wait_for_exit().code(), Some(0));
    let mut node = start();
    assert_eq!(node.client().text("INCR a"), "2");
    node.client().send(wire(&["SHUTDOWN", "NOSAVE"]));
    node.wait_for_exit();
    let mut node = start();
    assert_eq!(node.client().text("GET a"), "1");
    node.client().text("SET a 3");
    node.kill();
    assert_eq!(start().client().text("GET a"), "1");
}

#[test]
fn functions_stores_and_ttls_are_recovered() {
    let directory: Arc<TempDir> = temp_dir();
    let mut node = TestNode::start_in(&directory, with_persistence("aof_only", "always"));
    let mut client = node.client();
    let library =
        "#!lua name=lib\nredis.register_function('f', function() return redis.call('INCR', 'n') end)";
    assert_eq!(text(&client.command(&["FUNCTION", "LOAD", library])), "lib");
    assert_eq!(client.text("FCALL f 0"), "1");
    assert_eq!(client.text("SET t 1 EX 1000"), "OK");
    assert_eq!(client.text("STORE CREATE brief PERSISTENCE disabled INDEX 1"), "1");
    assert_eq!(client.text("STORE CREATE made PERSISTENCE aof_only INDEX 2"), "2");
    assert_eq!(client.text("SELECT made"), "OK");
    assert_eq!(client.text("SET m 1"), "OK");
    node.kill();
    let node = TestNode::start_in(&directory, with_persistence("aof_only", "always"));
    let mut client = node.client();
    assert_eq!(client.text("FCALL f 0"), "2");
    let ttl: u32 = client.text("TTL t").parse().unwrap();
    assert!((900..=1000).contains(&ttl), "{ttl}");
    assert_eq!(client.query("SELECT brief; DBSIZE"), "0");
    // The store keeps its index.
    assert_eq!(client.text("SELECT 2"), "OK");
    assert_eq!(client.text("GET m"), "1");
}

#[test]
fn a_corrupt_wal_is_reported_before_anything_is_changed() {
    let directory: Arc<TempDir> = temp_dir();
    let mut node = TestNode::start_in(&directory, with_persistence("aof_only", "always"));
    for number in 0..20 {
        node.client().text(&format!("SET key{number} value{number}"));
    }
    node.kill();
    let logs = directory.path().join("data/node-1/log");
    let log = std::fs::read_dir(logs).unwrap().next().unwrap().unwrap().path();
    let segment = std::fs::read_dir(log).unwrap().next().unwrap().unwrap().path();
    let mut bytes = std::fs::read(&segment).unwrap();
    let at = bytes.windows(5).position(|part| part == b"value").unwrap();
    bytes[at] ^= 1;
    std::fs::write(&segment, &bytes).unwrap();
    let mut command = node_command(directory.path());
    with_persistence("aof_only", "always")(&mut command);
    let output = command.output().unwrap();
    let message = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && message.contains("is corrupt at byte"), "{message}");
    assert_eq!(std::fs::read(&segment).unwrap(), bytes, "nothing was changed");
    let node = TestNode::start_in(&directory, |command| {
        with_persistence("aof_only", "always")(command);
        command.arg("--recovery=repair");
    });
    assert_eq!(node.client().text("DBSIZE"), "19");
}
