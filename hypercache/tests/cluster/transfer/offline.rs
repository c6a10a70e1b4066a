//! The offline tools on the data directories of cluster members.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use hypercache_test_support::{Cluster, TestNode, temp_dir};

use crate::support::cluster::transfer::data::{assert_same, image};
use crate::support::cluster::transfer::{fails, succeeds, url};

/// The contents of every file except the lock.
fn fingerprint(path: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    if path.is_file() {
        return [(path.to_owned(), std::fs::read(path).unwrap())].into();
    }
    let children = std::fs::read_dir(path).unwrap().map(|entry| entry.unwrap().path());
    children.filter(|child| !child.ends_with("node.lock")).flat_map(|child| fingerprint(&child)).collect()
}

/// Exports a stopped node and returns the keys of the file.
fn exported(directory: &Path) -> crate::support::cluster::transfer::data::Image {
    succeeds(directory, "export node.rdb --data-dir data");
    let node = TestNode::start();
    succeeds(directory, &format!("import node.rdb {}", url(&node)));
    image(&mut node.client(), &[0, 1])
}

#[test]
fn export_and_repair_keep_every_key_of_a_member_and_import_is_refused() {
    let mut cluster =
        Cluster::builder().factor(3).persistence("aof_only").yaml("cluster: {partitions: 8}").start();
    let mut client = cluster[0].client();
    // Every WAL then has a flush of each partition, and must not lose or revive keys when it is replayed.
    crate::support::cluster::transfer::data::fill_common(&mut client, 0, 1);
    crate::support::cluster::transfer::data::run(&mut client, &["FLUSHALL"]);
    crate::support::cluster::transfer::data::fill_common(&mut client, 0, 2);
    crate::support::cluster::transfer::data::fill_common(&mut client, 1, 3);
    let expected = image(&mut client, &[0, 1]);
    cluster.kill_all();
    for directory in (0..3).map(|index| cluster.directory(index)) {
        let before = fingerprint(&directory.join("data"));
        assert_same(&exported(directory), &expected);
        fails(directory, "import node.rdb --data-dir data --persistence aof_only", "--url");
        assert!(
            !before.is_empty() && fingerprint(&directory.join("data")) == before,
            "the directory has changed"
        );
    }
    let damaged = cluster.directory(0);
    std::fs::write(damaged.join("data/manifest.copy.json"), "damaged").unwrap();
    succeeds(damaged, "log repair --data-dir data --yes");
    assert_same(&exported(damaged), &expected);
}

#[test]
fn an_export_that_lacks_keys_fails_unless_that_is_allowed() {
    let work = temp_dir();
    let mut node = TestNode::start_in(&work, |command| {
        command.args(["--persistence", "aof_only", "--data-dir", "data"]);
    });
    crate::support::cluster::transfer::data::run(&mut node.client(), &["SET a 1", "BF.ADD filter a"]);
    succeeds(work.path(), &format!("backup all.hcb {}", url(&node)));
    let check = |origin: &str| {
        fails(work.path(), &format!("export out.rdb {origin}"), "skipped: key \"filter\"");
        assert!(
            succeeds(work.path(), &format!("export out.rdb {origin} --allow-partial")).contains("1 keys")
        );
    };
    check(&url(&node));
    check("--archive all.hcb");
    node.stop();
    check("--data-dir data");
}
