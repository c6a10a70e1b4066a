//! The offline tools on the data directories of cluster members.

use rustix::process::Signal;

use super::*;

/// The contents of every file except the lock.
fn fingerprint(directory: &Path) -> Vec<u8> {
    let script = "find data -type f ! -name node.lock | sort | xargs sha256sum";
    Command::new("sh").args(["-ec", script]).current_dir(directory).output().unwrap().stdout
}

/// Exports a stopped node and returns the keys of the file.
fn exported(directory: &Path) -> data::Image {
    succeeds(directory, "export node.rdb --data-dir data");
    let node = TestNode::start();
    succeeds(directory, &format!("import node.rdb {}", url(&node)));
    image(&mut node.client(), &[0, 1])
}

#[test]
fn export_and_repair_keep_every_key_of_a_member_and_import_is_refused() {
    let directories = [folder(), folder(), folder()];
    let configuration = "{cluster: {replication_factor: 3, partitions: 8}, persistence: {mode: aof_only}}";
    let mut nodes = start_cluster(&Plan::new(3), &directories, configuration);
    let mut client = nodes[0].client();
    // Every WAL then has a flush of each partition, and must not lose or revive keys when it is replayed.
    data::fill_common(&mut client, 0, 1);
    data::run(&mut client, &["FLUSHALL"]);
    data::fill_common(&mut client, 0, 2);
    data::fill_common(&mut client, 1, 3);
    let expected = image(&mut client, &[0, 1]);
    nodes.iter().for_each(|node| node.signal(Signal::KILL));
    assert!(nodes.iter_mut().all(|node| !node.ended().success()));
    for directory in &directories {
        let before = fingerprint(directory.path());
        assert_same(&exported(directory.path()), &expected);
        fails(directory.path(), "import node.rdb --data-dir data --persistence aof_only", "--url");
        assert!(!before.is_empty() && fingerprint(directory.path()) == before, "the directory has changed");
    }
    let damaged = directories[0].path();
    std::fs::write(damaged.join("data/manifest.copy.json"), "damaged").unwrap();
    succeeds(damaged, "log repair --data-dir data --yes");
    assert_same(&exported(damaged), &expected);
}

#[test]
fn an_export_that_lacks_keys_fails_unless_that_is_allowed() {
    let work = folder();
    let mut node = TestNode::start_in(&work, |command| {
        command.args(["--persistence", "aof_only", "--data-dir", "data"]);
    });
    data::run(&mut node.client(), &["SET a 1", "BF.ADD filter a"]);
    succeeds(work.path(), &format!("backup all.hcb {}", url(&node)));
    let check = |origin: &str| {
        fails(work.path(), &format!("export out.rdb {origin}"), "skipped: key \"filter\"");
        assert!(
            succeeds(work.path(), &format!("export out.rdb {origin} --allow-partial")).contains("1 keys")
        );
    };
    check(&url(&node));
    check("--archive all.hcb");
    node.signal(Signal::TERM);
    node.ended();
    check("--data-dir data");
}
