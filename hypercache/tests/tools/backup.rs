//! The backup and restore scripts.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use hypercache_test_support::{Port, TestNode, node_command, program, tool};
use rustix::process::Signal;

/// Starts a node with this data directory.
fn start(data: &Path) -> TestNode {
    TestNode::start_with(|command| {
        command.args(["--persistence", "aof+snapshot", "--data-dir"]).arg(data);
    })
}

fn stop(mut node: TestNode) {
    node.signal(Signal::TERM);
    assert_eq!(node.wait_for_exit().code(), Some(0));
}

/// Runs one of the repository's scripts in `workdir`. Returns whether it succeeded, and its output.
fn script(name: &str, arguments: &[&str], workdir: &Path) -> (bool, String) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../scripts").join(name);
    for needed in ["bash", "tar", "gzip"] {
        tool(needed);
    }
    let mut command = Command::new(path);
    command.args(arguments).current_dir(workdir).env("BINARY", program());
    let output = command.output().unwrap();
    let printed = [output.stdout, output.stderr].concat();
    (output.status.success(), String::from_utf8(printed).unwrap())
}

#[track_caller]
fn succeeds((is_success, printed): (bool, String)) -> String {
    assert!(is_success, "{printed}");
    printed
}

#[track_caller]
fn refused((is_success, printed): (bool, String), reason: &str) {
    assert!(!is_success && printed.contains(reason), "{printed}");
}

fn back_up(node: &TestNode, output: &str, workdir: &Path) {
    let url = format!("http://{}", node.http);
    succeeds(script("backup-persistence.sh", &["--url", &url, "--output", output], workdir));
    let left = std::fs::read_dir(workdir.join("data/backups")).unwrap().count();
    assert_eq!(left, 0, "the staged backup is removed after packing");
}

fn restore(archive: &str, data: &str, force: bool, workdir: &Path) -> (bool, String) {
    let force: &[&str] = if force { &["--force"] } else { &[] };
    script("restore-persistence.sh", &[&[archive, "--data-dir", data], force].concat(), workdir)
}

#[test]
fn a_backup_has_every_earlier_acknowledged_write_and_can_be_restored() {
    let directory = tempfile::tempdir().unwrap();
    let workdir = directory.path();
    let node = start(&workdir.join("data"));
    let mut client = node.client();
    assert_eq!(client.text("SET early 1"), "OK");
    node.post("/api/admin/snapshot");
    assert_eq!(client.text("SET late 1"), "OK");
    let is_over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let mut writer = node.client();
        let is_over = &is_over;
        scope.spawn(move || {
            while !is_over.load(Relaxed) {
                writer.text("INCR counter");
            }
        });
        let before: u64 = client.text("INCR counter").parse().unwrap();
        back_up(&node, "one.tar.gz", workdir);
        is_over.store(true, Relaxed);
        succeeds(restore("one.tar.gz", "other", false, workdir));
        let other = start(&workdir.join("other"));
        let mut client = other.client();
        assert_eq!((client.text("GET early"), client.text("GET late")), ("1".to_owned(), "1".to_owned()));
        assert!(client.text("GET counter").parse::<u64>().unwrap() >= before);
        assert_eq!(client.text("SET new 1"), "OK");
        refused(restore("one.tar.gz", "other", true, workdir), "a running node is using other");
        stop(other);
    });
    // A node uses restored data like its own.
    let other = start(&workdir.join("other"));
    assert_eq!(other.client().text("GET new"), "1");
    stop(other);
    refused(restore("one.tar.gz", "other", false, workdir), "other already contains data");
    let dry = ["one.tar.gz", "--data-dir", "other", "--force", "--dry-run"];
    assert!(
        succeeds(script("restore-persistence.sh", &dry, workdir)).contains("would be replaced: other/log")
    );
    succeeds(script("restore-persistence.sh", &["one.tar.gz", "--data-dir", "third", "--dry-run"], workdir));
    assert!(!workdir.join("third").exists());
    let other = start(&workdir.join("other"));
    assert_eq!(other.client().text("GET new"), "1", "a dry run changes nothing");
    stop(other);
    succeeds(restore("one.tar.gz", "other", true, workdir));
    let other = start(&workdir.join("other"));
    assert_eq!(other.client().text("EXISTS new early"), "1");
}

#[test]
fn a_bad_archive_changes_nothing() {
    let directory = tempfile::tempdir().unwrap();
    let workdir = directory.path();
    let node = start(&workdir.join("data"));
    assert_eq!(node.client().text("SET a 1"), "OK");
    back_up(&node, "good.tar.gz", workdir);
    stop(node);
    let good = std::fs::read(workdir.join("good.tar.gz")).unwrap();
    let mut damaged = good.clone();
    damaged[good.len() / 2] ^= 1;
    std::fs::write(workdir.join("damaged.tar.gz"), damaged).unwrap();
    std::fs::write(workdir.join("cut.tar.gz"), &good[..good.len() / 2]).unwrap();
    std::fs::write(workdir.join("text.tar.gz"), "something else").unwrap();
    let pack = "mkdir -p x/snapshots && cd x && tar xzf ../good.tar.gz && touch passwd && tar czf ../stranger.tar.gz passwd \
                checksums.sha256 manifest.json && rm passwd manifest.copy.json && tar czf ../short.tar.gz *";
    assert!(Command::new("sh").args(["-ec", pack]).current_dir(workdir).status().unwrap().success());
    for (archive, reason) in [
        ("damaged.tar.gz", "error:"),
        ("cut.tar.gz", "error:"),
        ("text.tar.gz", "text.tar.gz is not a gzip or zstd archive"),
        ("stranger.tar.gz", "contains passwd"),
        ("short.tar.gz", "error:"),
        ("nowhere.tar.gz", "no such file"),
    ] {
        refused(restore(archive, "data", true, workdir), reason);
        let left: Vec<_> =
            std::fs::read_dir(workdir.join("data")).unwrap().map(|one| one.unwrap().file_name()).collect();
        assert!(
            !left.iter().any(|name| name.to_string_lossy().starts_with("restore")),
            "{archive}: {left:?}"
        );
    }
    let node = start(&workdir.join("data"));
    assert_eq!(node.client().text("GET a"), "1");
}

#[test]
fn a_restore_that_was_interrupted_is_undone() {
    let directory = tempfile::tempdir().unwrap();
    let workdir = directory.path();
    let node = start(&workdir.join("data"));
    assert_eq!(node.client().text("SET a 1"), "OK");
    back_up(&node, "one.tar.gz", workdir);
    stop(node);
    // What the released scripts leave behind once they have moved the old data aside and part of the new data in.
    let half = "cd data && mkdir restore.old && ls -d manifest* snapshots log >restore.old/parts && cp manifest.json restore.old \
                && echo 'restore-persistence.sh is at work or was interrupted; run it again' >manifest.json \
                && mv manifest.copy.json snapshots log restore.old && mkdir log && touch functions && echo {} >replicaof.json";
    assert!(tool("bash").args(["-c", half]).current_dir(workdir).status().unwrap().success());
    let started = node_command(workdir).args(["--persistence", "aof_only", "--data-dir", "data"]).output();
    let printed = String::from_utf8(started.unwrap().stderr).unwrap();
    assert!(printed.contains("manifest.json") && printed.contains("restore the data directory"), "{printed}");
    refused(restore("one.tar.gz", "data", false, workdir), "data already contains data");
    assert!(!workdir.join("data/functions").exists() && workdir.join("data/replicaof.json").exists());
    let node = start(&workdir.join("data"));
    assert_eq!(node.client().text("GET a"), "1");
}

#[test]
fn links_are_refused_unless_tar_made_them_between_data_files() {
    let directory = tempfile::tempdir().unwrap();
    let workdir = directory.path();
    let node = start(&workdir.join("data"));
    assert_eq!(node.client().text("SET a 1"), "OK");
    node.post("/api/admin/snapshot");
    back_up(&node, "good.tar.zst", workdir);
    back_up(&node, "good.tar.gz", workdir);
    node.post("/api/admin/backup");
    stop(node);
    // The snapshots of linked.tar.gz are hard links to those of the leftover backup. bsdtar pads its output with zeros.
    let pack = "tar czf linked.tar.gz data/backups data/snapshots data/log data/manifest.json \
                && head -c 700 /dev/zero >>linked.tar.gz && ln -s ../nowhere data/functions && tar czf plain.tar.gz data \
                && mkdir x && cd x && tar xzf ../good.tar.gz && ln -s manifest.json functions && tar czf ../soft.tar.gz * \
                && tar czPf ../outside.tar.gz ../x/manifest.json";
    assert!(Command::new("sh").args(["-ec", pack]).current_dir(workdir).status().unwrap().success());
    refused(restore("soft.tar.gz", "other", false, workdir), "not regular files");
    refused(restore("plain.tar.gz", "other", false, workdir), "not regular files");
    refused(restore("outside.tar.gz", "other", false, workdir), "contains ../x/manifest.json");
    for archive in ["linked.tar.gz", "good.tar.zst"] {
        succeeds(restore(archive, "other", true, workdir));
        let other = start(&workdir.join("other"));
        assert_eq!(other.client().text("GETDEL a"), "1", "{archive}");
        stop(other);
    }
}

#[test]
fn an_archive_is_private_and_restored_data_follows_no_primary() {
    let directory = tempfile::tempdir().unwrap();
    let workdir = directory.path();
    let (node, primary) = (start(&workdir.join("data")), Port::reserve());
    assert_eq!(node.client().text(&format!("REPLICAOF 127.0.0.1 {}", primary.number())), "OK");
    back_up(&node, "one.tar.gz", workdir);
    stop(node);
    assert_eq!(workdir.join("one.tar.gz").metadata().unwrap().mode() & 0o777, 0o600);
    succeeds(restore("one.tar.gz", "data", true, workdir));
    assert_eq!(start(&workdir.join("data")).client().text("SET a 1"), "OK");
}
