//! Point-in-time recovery of a standalone node's stores, search indexes and function libraries.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use hypercache_test_support::{Outcome, TestNode, node_command, temp_dir, wait_until};
use tempfile::TempDir;

use crate::support::point_in_time::{load_function, run, target};

const FLAGS: [&str; 4] = ["--persistence", "aof+snapshot", "--data-dir", "data"];

fn start(home: &Arc<TempDir>, target: Option<&str>) -> TestNode {
    let node = TestNode::start_in(home, |command| {
        command.args(FLAGS).args(target.map(|target| format!("--recover-to={target}")));
    });
    wait_until("the data is loaded", || !node.query("DBSIZE").contains("LOADING"));
    node
}

/// The contents of the data files.
fn files(data_dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut pending: Vec<_> =
        ["manifest.json", "log", "snapshots", "definitions"].iter().map(|name| data_dir.join(name)).collect();
    let mut files = BTreeMap::new();
    while let Some(path) = pending.pop() {
        match fs::read_dir(&path) {
            Ok(entries) => pending.extend(entries.map(|entry| entry.unwrap().path())),
            Err(_) => drop(files.insert(path.clone(), fs::read(path).unwrap())),
        }
    }
    files
}

#[test]
fn dropped_and_swapped_stores_indexes_and_functions_go_back() {
    let home = temp_dir();
    let mut node = start(&home, None);
    run(&node, "SET db 0;FT.CREATE early SCHEMA title TEXT;SELECT 5;SET db 5");
    run(&node, "STORE CREATE pages PERSISTENCE aof+snapshot;SELECT pages;SET saved 1;SAVE;SET logged 2");
    load_function(&node, 1);
    let target = target();
    load_function(&node, 2);
    run(&node, "FT.DROPINDEX early;SWAPDB 0 5;SELECT pages;SET later 3;SELECT 0;STORE DROP pages");
    // Neither a successor with the same name and index, a snapshot nor a restart gets in the way.
    run(&node, "STORE CREATE pages PERSISTENCE aof_only;STORE CREATE late PERSISTENCE aof_only");
    run(&node, "SELECT pages;SET other 4;SAVE");
    node.stop();
    start(&home, None).kill();
    for target in [Some(&*target), None] {
        let mut node = start(&home, target);
        assert_eq!(node.query("SELECT pages;EXISTS saved logged"), "2");
        assert_eq!(node.query("SELECT pages;DBSIZE"), "2");
        assert_eq!([node.query("GET db"), node.query("SELECT 5;GET db")], ["0", "5"]);
        assert_eq!(node.query("FCALL answer 0"), "1");
        assert!(node.query("FT._LIST").contains("early"));
        assert!(node.query("SELECT late").starts_with("ERR"));
        node.kill();
    }
}

#[test]
fn the_last_record_before_a_drop_brings_the_store_back_and_later_functions_go() {
    let home = temp_dir();
    let mut node = start(&home, None);
    run(
        &node,
        "STORE CREATE pages PERSISTENCE aof_only;SELECT pages;SET a 1;SELECT 0;STORE DROP pages;SET b 2",
    );
    load_function(&node, 1);
    node.stop();
    let node = start(&home, Some("record:1"));
    assert_eq!([node.query("SELECT pages;GET a"), node.query("DBSIZE")], ["1", "0"]);
    assert!(node.query("FCALL answer 0").contains("not found"));
}

#[test]
fn a_store_whose_files_are_gone_is_refused_by_name() {
    let home = temp_dir();
    let mut node = start(&home, None);
    run(&node, "SET kept 1;STORE CREATE pages PERSISTENCE aof+snapshot;SELECT pages;SET a 1;SAVE");
    let target = target();
    run(&node, "STORE DROP pages;SAVE;SAVE");
    node.stop();
    let data_dir = home.path().join("data");
    assert_eq!(
        fs::read_dir(data_dir.join("snapshots")).unwrap().count(),
        2,
        "only the default store has files"
    );
    let before = files(&data_dir);
    let error = Outcome::of(node_command(home.path()).args(FLAGS).args(["--recover-to", &target])).failure();
    assert!(error.contains("store pages") && error.contains("No files were changed"), "{error}");
    assert!(files(&data_dir) == before);
    assert_eq!(start(&home, None).query("GET kept"), "1");
}

/// An archive has no definitions, and neither has the directory of an earlier release.
#[test]
fn a_drop_without_a_record_is_reported() {
    for has_record in [true, false] {
        let home = temp_dir();
        let mut node = start(&home, None);
        run(&node, "STORE CREATE pages PERSISTENCE aof_only");
        let target = target();
        run(&node, "STORE DROP pages");
        node.stop();
        if !has_record {
            fs::remove_dir_all(home.path().join("data/definitions")).unwrap();
        }
        let log = start(&home, Some(&target)).stop().stdout;
        assert_eq!(log.contains("the recovery lacks the store"), !has_record, "{log}");
    }
}
