//! A copy of a node shares its backup destination.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use hypercache_test_support::{TestNode, temp_dir, wait_until};
use tempfile::TempDir;

use crate::support::scheduled_backups::copies::copy;
use crate::support::scheduled_backups::{cli, files, info, logged, schedule};
use crate::support::telemetry::value_of;

const RECORD: &str = "data/scheduled-backups.json";

fn start(home: &Arc<TempDir>, place: &Path, interval: &str, name: &str) -> TestNode {
    let node = TestNode::start_in(home, |command| {
        schedule(command, interval, place);
        command.env("HYPERCACHE_BACKUP_KEEP", "1").env("HYPERCACHE_BACKUP_NAME", name);
        command.args(["--persistence", "aof+snapshot", "--data-dir", "data"]);
    });
    wait_until("the data is loaded", || !node.query("DBSIZE").contains("LOADING"));
    node
}

/// Waits until retention has run after a backup that began after the call.
fn back_up(node: &TestNode) {
    let before = logged(node, "finished").len();
    wait_until("two more backups have run", || logged(node, "finished").len() >= before + 2);
}

/// A stopped node that has backed up one key.
fn original(place: &Path, name: &str) -> Arc<TempDir> {
    let home = temp_dir();
    let mut node = start(&home, place, "1s", name);
    assert_eq!(node.query("SET a 1"), "OK");
    back_up(&node);
    node.stop();
    home
}

fn assert_leaves_archives_alone(home: &Arc<TempDir>, place: &Path, name: &str) {
    let before = files(place);
    let node = start(home, place, "1s", name);
    assert_eq!(node.query("SET b 1"), "OK");
    back_up(&node);
    assert!(files(place).is_superset(&before), "{before:?} {:?}", files(place));
    drop(node);
    assert!(cli(place, "restore . --latest --verify-only").failure().contains("several clusters"));
}

#[test]
fn a_copied_or_restored_directory_starts_its_own_series() {
    for (name, is_restored) in [("", false), ("shop", false), ("shop", true)] {
        let (place, other) = (temp_dir(), temp_dir());
        let home = original(place.path(), name);
        copy(&home.path().join("data"), &other.path().join("data"));
        if is_restored {
            fs::remove_file(other.path().join(RECORD)).unwrap();
        }
        assert_leaves_archives_alone(&other, place.path(), name);
    }
}

/// A block-level snapshot differs from its original only by being out of date.
#[test]
fn a_restart_continues_the_series_and_an_outdated_clone_does_not() {
    let place = temp_dir();
    let home = original(place.path(), "");
    let (snapshot, first) = (fs::read(home.path().join(RECORD)).unwrap(), files(place.path()));
    let mut node = start(&home, place.path(), "1s", "");
    back_up(&node);
    node.stop();
    assert!(files(place.path()).is_disjoint(&first), "{first:?}");
    fs::write(home.path().join(RECORD), snapshot).unwrap();
    assert_leaves_archives_alone(&home, place.path(), "");
}

/// Makes a stopped node look like a block-level clone that starts on another machine.
fn clone_to_another_machine(home: &TempDir, is_renamed: bool) {
    let path = home.path().join(RECORD);
    let mut record: serde_json::Value = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
    record["place"]["mount"] = serde_json::json!(["another boot", 1]);
    if is_renamed {
        record["place"]["host"] = "the-original".into();
    }
    fs::write(path, record.to_string()).unwrap();
}

#[test]
fn a_clone_on_another_host_starts_its_own_series_while_the_original_is_down() {
    for name in ["", "shop"] {
        let place = temp_dir();
        let home = original(place.path(), name);
        clone_to_another_machine(&home, true);
        assert_leaves_archives_alone(&home, place.path(), name);
    }
}

#[test]
fn retention_continues_after_a_move_to_another_machine() {
    let place = temp_dir();
    let (home, before) = (original(place.path(), ""), files(place.path()));
    clone_to_another_machine(&home, false);
    let _node = start(&home, place.path(), "1s", "");
    wait_until("the earlier archives are deleted", || files(place.path()).is_disjoint(&before));
}

#[test]
fn a_clone_that_looks_like_a_reboot_deletes_only_its_own_archives() {
    let place = temp_dir();
    let home = original(place.path(), "");
    // The clone is taken while the original runs.
    let mut node = start(&home, place.path(), "1s", "");
    back_up(&node);
    node.kill();
    clone_to_another_machine(&home, false);
    let archives = || files(place.path()).into_iter().filter(|name| name.ends_with(".hcb"));
    let before: Vec<_> =
        archives().filter(|name| place.path().join(format!("{name}.json")).exists()).collect();
    assert!(!before.is_empty());
    // The second start is that of the clone's own process.
    for _ in 0..2 {
        fs::remove_dir_all(home.path().join("logs")).unwrap();
        let mut node = start(&home, place.path(), "1s", "");
        wait_until("retention has deleted an archive", || {
            logged(&node, "finished").iter().any(|line| line["hypercache.backup.deleted"].as_u64() > Some(0))
        });
        node.stop();
        let after: Vec<_> = archives().collect();
        assert!(before.iter().all(|name| after.contains(name)), "{before:?} {after:?}");
    }
    cli(place.path(), "restore . --latest --verify-only").success();
}

#[test]
fn an_empty_node_with_the_same_name_leaves_the_series_of_a_running_one() {
    let place = temp_dir();
    let node = start(&temp_dir(), place.path(), "366d", "shop");
    wait_until("the first backup has run", || logged(&node, "finished").len() == 1);
    let (before, other) = (files(place.path()), start(&temp_dir(), place.path(), "1s", "shop"));
    back_up(&other);
    assert!(files(place.path()).is_superset(&before), "{:?}", files(place.path()));
}

#[test]
fn a_missing_archive_is_reported_and_replaced() {
    let (place, home) = (temp_dir(), temp_dir());
    let mut node = start(&home, place.path(), "366d", "");
    wait_until("the first backup has run", || logged(&node, "finished").len() == 1);
    let archive = info(&mut node.client(), "last_archive");
    node.stop();
    fs::remove_file(place.path().join(&archive)).unwrap();
    let node = start(&home, place.path(), "366d", "");
    wait_until("the backup is repeated", || logged(&node, "finished").len() == 2);
    let missing = logged(&node, "missing");
    assert!(
        missing.len() == 1 && missing[0]["file.path"].as_str().unwrap().ends_with(&archive),
        "{missing:?}"
    );

    // A running node notices a deleted archive without a restart.
    fs::remove_file(place.path().join(info(&mut node.client(), "last_archive"))).unwrap();
    wait_until("the backup is repeated again", || logged(&node, "finished").len() == 3);
    assert_eq!(info(&mut node.client(), "missing_archives"), "2");
    assert_eq!(value_of(&node.metrics(), "hypercache_backup_missing_archives_total"), 2.0);
    wait_until("DIAGNOSE reports it", || node.get("/api/diagnose").text().contains("is gone"));
}
