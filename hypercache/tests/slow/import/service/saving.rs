//! The node keeps the RDB file as fresh as Redis would.

use std::fs;
use std::process::Command;

use hypercache_test_support::{Client, FREE_PORTS, TestNode, program, wait_until, wire};

use super::old_rdb;
use crate::support::import::service::room::with_arguments;
use crate::support::import::service::saving::background_save;
use crate::support::import::service::{Service, info};
use crate::support::import::{aof, assert_exit};

#[test]
fn the_file_follows_save_points_flushes_and_stops() {
    for arguments in ["--save|3600|1|1|3", "--save|3600|1|1|3|--appendonly|yes"] {
        let service = Service::new(arguments);
        let in_file = |commands: &str| {
            let copy = Service::new("");
            copy.write("dump.rdb", &service.read("dump.rdb"), 0);
            copy.query(commands)
        };
        let mut node = service.start();
        let mut client = node.client();
        let started = client.text("LASTSAVE");
        client.query("SET k 1; SELECT 1; SET k 2");
        let now = |client: &mut Client| client.query("TIME").lines().next().unwrap().parse::<u64>().unwrap();
        wait_until("a save point has passed", || now(&mut client) > started.parse::<u64>().unwrap() + 2);
        assert!(!service.path("dump.rdb").exists(), "two changes are too few");
        client.query("JSON.SET document $ 1");
        wait_until("the third change is saved", || info(&mut client, "rdb_saves") == "1");
        assert_eq!(info(&mut client, "rdb_changes_since_last_save"), "0");
        assert_ne!(client.text("LASTSAVE"), started);
        assert_eq!(in_file("SELECT 1; EXISTS k document"), "2");
        assert_eq!(client.query("FLUSHALL; SET k 3"), "OK");
        assert_eq!(in_file("SELECT 1; DBSIZE"), "0");
        let flushed = client.text("LASTSAVE");
        client.send(wire(&["SHUTDOWN", "NOSAVE"]));
        assert!(node.wait_for_exit().success());
        // The WAL has a write that the file lacks.
        let without_rules = with_arguments(&service, "--save||--appendonly|yes");
        let mut node = without_rules.start();
        let lacks = if arguments.ends_with("yes") { "1" } else { "0" };
        assert_eq!(info(&mut node.client(), "rdb_changes_since_last_save"), lacks);
        assert_eq!(node.query("SET k 4; LASTSAVE"), flushed);
        node.stop();
        assert_eq!(in_file("DBSIZE"), "0");
        service.query("INCR k");
        assert_eq!(in_file("GET k"), "5");
    }
}

#[test]
fn data_that_redis_cannot_load_is_kept_and_reported() {
    let service = Service::new("");
    service.write("dump.rdb", &old_rdb('1'), -100);
    let mut node = service.start();
    let mut client = node.client();
    assert_eq!([client.text("BF.ADD filter a"), client.text("STORE CREATE pages")], ["1", "16"]);
    let saved_at = client.query("SELECT pages; SET k 2; LASTSAVE");
    assert_eq!(background_save(&mut client), "err");
    wait_until("there is a finding", || client.text("DIAGNOSE").contains("snapshot-failing"));
    assert_eq!(client.query("SET more 3"), "OK");
    node.stop();
    assert_ne!(service.read("dump.rdb"), old_rdb('1'));
    assert_eq!(service.query("LASTSAVE"), saved_at);
    assert_eq!(service.query("BF.EXISTS filter a"), "1");
    assert_eq!(service.query("SELECT pages; MGET k more"), "2\n3");
}

#[test]
fn a_failed_save_is_an_error_and_keeps_the_previous_file() {
    let service = Service::new("--save|");
    let script = "trap '' XFSZ; ulimit -f 400; exec \"$0\" redis-server --save '' \"$@\"";
    let mut command = Command::new("/bin/sh");
    command.env_clear().current_dir(service.volume.path()).args(["-c", script]).arg(program());
    let mut node = TestNode::spawn(command.args(FREE_PORTS));
    let mut client = node.client();
    assert_eq!(client.query("SET k 1; SAVE"), "OK");
    let (file, saved_at) = (service.read("dump.rdb"), client.text("LASTSAVE"));
    let noise = Vec::from_iter((0..1_000_000).map(|_| rand::random::<u8>()));
    client.command(&[&b"SET"[..], b"large", &noise]);
    for command in ["SAVE", "SHUTDOWN SAVE"] {
        assert!(client.text(command).contains("File too large"), "{command}");
    }
    assert_eq!(background_save(&mut client), "err");
    assert!(info(&mut client, "rdb_last_save_error").contains("File too large"));
    assert_eq!((service.read("dump.rdb"), client.text("LASTSAVE")), (file, saved_at));
    assert_eq!(fs::read_dir(service.volume.path()).unwrap().count(), 2);
    client.text("DEL large");
    assert_eq!(background_save(&mut client), "ok");
    node.stop();
}

#[test]
fn a_service_without_persistence_restarts_with_its_last_save() {
    let service = Service::new("--save|");
    service.write("dump.rdb", &old_rdb('1'), -10);
    for count in 2..5 {
        let mut node = service.start();
        assert_eq!(node.query("INCR k"), count.to_string());
        assert_eq!(node.query("SAVE; SWAPDB 0 1; SET k 100"), "OK");
        node.kill();
    }
    let mut node = service.start();
    let mut client = node.client();
    assert_eq!(client.query("INCR k"), "5");
    client.send(wire(&["SHUTDOWN", "SAVE"]));
    assert!(node.wait_for_exit().success());
    assert_eq!(service.copy().query("GET k"), "5");
    assert_exit(&service.go_back("yes"), 0, "dump.rdb has 1 keys");
    assert_eq!(service.query("GET k"), "5");
    assert!(!service.path("hypercache-data/set-aside").exists());
}

#[test]
fn a_save_after_persistence_was_turned_off_replaces_the_older_data() {
    let service = Service::new("");
    for (turns_on_again, expected) in [(false, "2"), (true, "3")] {
        let mut node = service.start();
        let mut client = node.client();
        assert_eq!(client.query("SET k 1; SAVE"), "OK");
        client.command(&["CONFIG", "SET", "save", ""]);
        assert_eq!(client.query("SET k 2; SAVE; SET k 3"), "OK");
        if turns_on_again {
            client.command(&["CONFIG", "SET", "save", "60 1"]);
        }
        node.stop();
        assert_eq!(service.query("GET k"), expected);
    }
}

#[test]
fn a_backup_is_not_restored_from_the_aof_that_the_node_has_outdated() {
    let service = Service::new("--appendonly|yes");
    service.write("appendonly.aof", &aof(&["SET k 1"]), -10);
    assert_eq!(service.query("SET k 2; SAVE"), "OK");
    // Earlier releases left the AOF in place.
    fs::rename(service.path("appendonly.aof.previous"), service.path("appendonly.aof")).unwrap();
    fs::remove_dir_all(service.path("hypercache-data")).unwrap();
    assert!(service.refusal().contains("To import it, move appendonly.aof away"));
    fs::remove_file(service.path("appendonly.aof")).unwrap();
    assert_eq!(service.query("GET k"), "2");
}

#[test]
fn modification_times_of_a_copy_prove_nothing() {
    let service = Service::new("");
    service.write("dump.rdb", &old_rdb('1'), -20);
    service.write("appendonly.aof", &aof(&["SET k 2"]), -10);
    assert!(service.copy().refusal().contains("add `--appendonly yes`"));
    // The RDB file was copied last, but contains the time of its save.
    service.write(
        "dump.rdb",
        &[&b"REDIS0009\xfa\x05ctime\x0a1600000000"[..], &old_rdb('1')[9..]].concat(),
        0,
    );
    assert!(service.refusal().contains("add `--appendonly yes`"));
}
