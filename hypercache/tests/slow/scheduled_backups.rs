//! Scheduled backups of a standalone node to a directory. `cluster::transfer` has those of clusters, and buckets.

mod checksums;
mod copies;

use std::fs;
use std::io::Read as _;
use std::net::TcpListener;
use std::path::Path;
use std::process::Command;

use hypercache_test_support::{Outcome, TestNode, hypercache, temp_dir, wait_for, wait_until};
use serde_json::Value;

use crate::support::scheduled_backups::{cli, files, info, logged, schedule, wait_for_failure};
use crate::support::telemetry::value_of;

/// The key counts of the verified archives, oldest first.
fn verified_keys(directory: &Path) -> Vec<u64> {
    let list = cli(directory, "backup --list .").success();
    let rows = list.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
    rows.filter(|row| row[1] == "verified").map(|row| row[2].parse().unwrap()).collect()
}

#[test]
fn retention_keeps_foreign_files_and_the_archives_from_before_a_loss() {
    let shared = temp_dir();
    let place = shared.path();
    let node = TestNode::start_with(|command| {
        schedule(command, "1s", place);
        command.env("HYPERCACHE_BACKUP_KEEP", "1");
    });
    assert_eq!(node.query("MSET a 1 b 2 c 3"), "OK");
    node.cli(&["backup", &format!("{}/node-1-monday.hcb", place.display())]).success();
    fs::write(place.join("notes.txt"), "").unwrap();
    wait_until("the archive has the keys", || verified_keys(place) == [3]);
    assert_eq!(node.query("FLUSHALL"), "OK");
    wait_until("an empty archive has replaced another", || {
        logged(&node, "finished")
            .iter()
            .any(|it| it["hypercache.backup.held"] == 1 && it["hypercache.backup.deleted"] == 1)
    });
    wait_until("only two archives are left", || verified_keys(place) == [3, 0]);

    node.cli(&["restore", &place.to_string_lossy(), "--latest"]).success();
    assert_eq!(node.query("GET c"), "3");
    wait_until("rotation has resumed", || verified_keys(place) == [3]);
    assert!(["node-1-monday.hcb", "notes.txt"].iter().all(|name| files(place).contains(*name)));
    assert!(cli(place, "restore . --verify-only").failure().contains("use --latest"));
    assert_eq!(logged(&node, "failed"), [] as [Value; 0]);
}

#[test]
fn a_restart_neither_repeats_a_backup_nor_forgets_it_and_another_node_leaves_it_alone() {
    let (home, shared) = (temp_dir(), temp_dir());
    let place = shared.path().join("created");
    let configure = |command: &mut Command| {
        schedule(command, "366d", &place);
        command.env("HYPERCACHE_BACKUP_KEEP", "1");
    };
    let mut node = TestNode::start_in(&home, configure);
    wait_until("the first backup has run", || logged(&node, "finished").len() == 1);
    let (first, time) = (files(&place), info(&mut node.client(), "last_success_time"));
    node.stop();

    let node = TestNode::start_in(&home, configure);
    assert_eq!(info(&mut node.client(), "last_success_time"), time);
    let page = node.metrics();
    assert_eq!(value_of(&page, "hypercache_backup_last_success_timestamp_seconds").to_string(), time);
    assert!(value_of(&page, "hypercache_backup_age_limit_seconds") > 366.0 * 86_400.0);
    // This node has the same name, but another data directory.
    let other = TestNode::start_with(configure);
    wait_until("the other node has run its backup", || logged(&other, "finished").len() == 1);
    assert!(files(&place).is_superset(&first) && files(&place).len() == 4, "{:?}", files(&place));
    assert_eq!(logged(&node, "started").len(), 1);
}

#[test]
fn a_failing_destination_is_reported_until_it_works() {
    let shared = temp_dir();
    let (parent, place) = (shared.path().join("parent"), shared.path().join("parent/archives"));
    fs::write(&parent, "").unwrap();
    let node = TestNode::start_with(|command| {
        schedule(command, "1s", &place);
        command.env("HYPERCACHE_BACKUP_NAME", "shop");
    });
    wait_for_failure(&node, "parent/archives: Not a directory");
    let mut client = node.client();
    wait_until("INFO has the error", || info(&mut client, "last_error").contains("Not a directory"));
    assert_eq!(info(&mut client, "last_success_time"), "0");
    wait_until("the age grows", || value_of(&node.metrics(), "hypercache_backup_age_seconds") >= 1.0);
    wait_until("DIAGNOSE reports it", || node.get("/api/diagnose").text().contains("backup-failing"));

    // A directory in place of an interrupted archive cannot be deleted, even by root.
    fs::remove_file(&parent).unwrap();
    fs::create_dir_all(place.join("shop-20260101T000000Z.hcb")).unwrap();
    fs::write(place.join("shop-20260101T000000Z.hcb.pending"), "").unwrap();
    wait_until("backups work", || info(&mut client, "last_status") == "ok");
    wait_until("the cleanup has failed", || !logged(&node, "cleanup-failed").is_empty());
    wait_until("the finding has ended", || !node.get("/api/diagnose").text().contains("backup-failing"));
}

#[test]
fn a_bucket_needs_credentials_and_a_stalled_one_does_not_hold_up_a_shutdown() {
    let (home, server) = (temp_dir(), TcpListener::bind("127.0.0.1:0").unwrap());
    server.set_nonblocking(true).unwrap();
    let endpoint = format!("http://{}", server.local_addr().unwrap());
    let mut listing = hypercache(home.path());
    listing.args(["backup", "--list", "s3://bucket"]).env("AWS_ENDPOINT_URL", &endpoint);
    assert!(Outcome::of(&mut listing).failure().contains("the S3 credentials are missing"));
    let mut node = TestNode::start_in(&home, |command| {
        schedule(command, "1s", "s3://bucket/prefix");
        command.env("AWS_ENDPOINT_URL", &endpoint).env("HYPERCACHE_BACKUP_S3_TIMEOUT", "1h");
        command.env("HYPERCACHE_BACKUP_S3_ACCESS_KEY_ID_FILE", "id");
        command.env("HYPERCACHE_BACKUP_S3_SECRET_ACCESS_KEY", "hunter2");
    });
    wait_for_failure(&node, "backup.s3.access_key_id_file: id cannot be read");
    assert!(server.accept().is_err(), "a request was sent without credentials");

    fs::write(home.path().join("id"), "someone\n").unwrap();
    let (mut connection, _) = wait_for("the node connects", || server.accept().ok());
    let mut request = [0; 12];
    connection.set_nonblocking(false).and_then(|()| connection.read_exact(&mut request)).unwrap();
    assert_eq!(&request, b"GET /bucket?");
    let settings = node.query("CONFIG GET hypercache.backup.*");
    assert!(settings.contains("s3://bucket/prefix") && !settings.contains("hunter2"), "{settings}");
    node.stop();
    assert_eq!(logged(&node, "interrupted")[0]["event.reason"], "the node is stopping");
}
