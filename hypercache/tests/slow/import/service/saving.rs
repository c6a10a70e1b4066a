//! `SAVE`, `BGSAVE` and `SHUTDOWN SAVE` write the RDB file, and later starts recognize it.

use std::fs;
use std::process::Command;

use hypercache_test_support::{FREE_PORTS, TestNode, program, wait_until, wire};

use super::old_rdb;
use crate::support::import::service::saving::background_save;
use crate::support::import::service::{Service, info};
use crate::support::import::{aof, assert_exit};

#[test]
fn lastsave_and_info_follow_the_file() {
    let service = Service::new("--save|1|1");
    let node = service.start();
    let mut client = node.client();
    let started = client.text("LASTSAVE");
    client.query("SET k 1");
    wait_until("the save point has passed", || {
        service.path("hypercache-data/snapshots").read_dir().is_ok_and(|mut it| it.next().is_some())
    });
    assert!(!service.path("dump.rdb").exists());
    assert_eq!(
        [client.text("LASTSAVE"), info(&mut client, "rdb_changes_since_last_save")],
        [started.as_str(), "1"]
    );
    wait_until("a second has passed", || client.query("TIME").split('\n').next() != Some(started.as_str()));
    assert_eq!(background_save(&mut client), "ok");
    assert!(service.read("dump.rdb").starts_with(b"REDIS0010"));
    assert_ne!(client.text("LASTSAVE"), started);
    assert_eq!(client.text("LASTSAVE"), info(&mut client, "rdb_last_save_time"));
    assert_eq!(["rdb_changes_since_last_save", "rdb_saves"].map(|it| info(&mut client, it)), ["0", "1"]);
    assert_eq!(client.text("CONFIG SET dbfilename dump.rdb"), "OK");
    assert!(client.text("CONFIG SET dbfilename other.rdb").contains("restart the server"));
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
fn no_start_takes_the_saved_file_for_newer_data() {
    for arguments in ["", "--appendonly|yes"] {
        let service = Service::new(arguments);
        service.write("dump.rdb", &old_rdb('1'), -10);
        let mut node = service.start();
        assert_eq!(node.query("SET k 2; SAVE"), "OK");
        let (first, receipt) = (service.read("dump.rdb"), service.read("hypercache-data/imported"));
        assert_eq!(node.query("SET k 3; SAVE"), "OK");
        node.kill();
        assert_eq!(service.read("dump.rdb.previous"), old_rdb('1'));
        let second = service.read("dump.rdb");
        // The states after a kill just before and just after the rename.
        let both = [receipt, service.read("hypercache-data/imported")].concat();
        for file in [&first, &second] {
            let killed = service.copy();
            killed.write("hypercache-data/imported", &both, 0);
            killed.write("dump.rdb", file, 100);
            killed.write("dump.rdb.0123abcd.partial", b"REDIS", 100);
            assert_eq!(killed.query("GETSET k 4"), "3");
            assert_eq!(killed.query("SAVE; GET k"), "4");
            assert!(!killed.path("dump.rdb.0123abcd.partial").exists());
        }
        assert_eq!(service.query("GETSET k 4"), "3");
        let copy = service.copy();
        let mut node = copy.start();
        assert_eq!(node.query("GET k"), "4");
        assert!(!node.stop().stdout.contains("is not imported"));
        // A file of Redis, and an earlier backup that the operator has put back.
        for file in [&old_rdb('5'), &first] {
            service.write("dump.rdb", file, 100);
            assert!(service.refusal().contains("dump.rdb was written after this node last ran"));
            let copy = service.copy();
            copy.write("dump.rdb", file, -100);
            assert!(copy.refusal().contains("dump.rdb was written after this node last ran"));
        }
    }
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
    assert_eq!(fs::read_dir(service.path("hypercache-data/set-aside")).unwrap().count(), 0);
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

    let service = Service::new("");
    service.write("dump.rdb", &old_rdb('1'), 100);
    service.query("SET k 2");
    let time = fs::metadata(service.path("dump.rdb")).unwrap().modified().unwrap();
    service.write("dump.rdb", &old_rdb('3'), 0);
    fs::File::open(service.path("dump.rdb")).unwrap().set_modified(time).unwrap();
    assert!(service.refusal().contains("dump.rdb was written after this node last ran"));
}
