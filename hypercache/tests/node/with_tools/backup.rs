//! The scripts that take a backup of a running node and bring it back.

use std::path::Path;
use std::process::Command;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use hypercache_test_support::TestNode;
use hypercache_test_support::node_command;
use hypercache_test_support::program;
use hypercache_test_support::tool;
use rustix::process::Signal;

/// A node that keeps all below this folder.
fn start(data: &Path) -> TestNode {
    TestNode::start_with(|command| {
        command.args(["--persistence", "aof+snapshot", "--data-dir"]).arg(data);
    })
}

fn stop(mut node: TestNode) {
    node.signal(Signal::TERM);
    assert_eq!(node.wait_for_exit().code(), Some(0));
}

/// Runs a script of the repository from another folder; whether it succeeds, and what it says.
fn script(name: &str, arguments: &[&str], place: &Path) -> (bool, String) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../scripts").join(name);
    for needed in ["bash", "curl", "tar", "gzip"] {
        tool(needed);
    }
    let mut command = Command::new(path);
    command.args(arguments).current_dir(place).env("BINARY", program());
    let output = command.output().unwrap();
    let told = [output.stdout, output.stderr].concat();
    (output.status.success(), String::from_utf8(told).unwrap())
}

#[track_caller]
fn works((is_done, told): (bool, String)) -> String {
    assert!(is_done, "{told}");
    told
}

#[track_caller]
fn refused((is_done, told): (bool, String), reason: &str) {
    assert!(!is_done && told.contains(reason), "{told}");
}

fn back_up(node: &TestNode, output: &str, place: &Path) {
    let url = format!("http://{}", node.http);
    works(script("backup-persistence.sh", &["--url", &url, "--output", output], place));
    let left = std::fs::read_dir(place.join("data/backups")).unwrap().count();
    assert_eq!(left, 0, "the copy is gone when it is packed");
}

fn restore(archive: &str, data: &str, force: bool, place: &Path) -> (bool, String) {
    let force: &[&str] = if force { &["--force"] } else { &[] };
    script("restore-persistence.sh", &[&[archive, "--data-dir", data], force].concat(), place)
}

#[test]
fn a_backup_has_what_was_acknowledged_before_it_and_is_brought_back() {
    let folder = tempfile::tempdir().unwrap();
    let place = folder.path();
    let node = start(&place.join("data"));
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
        back_up(&node, "one.tar.gz", place);
        is_over.store(true, Relaxed);
        works(restore("one.tar.gz", "other", false, place));
        let other = start(&place.join("other"));
        let mut client = other.client();
        assert_eq!((client.text("GET early"), client.text("GET late")), ("1".to_owned(), "1".to_owned()));
        assert!(client.text("GET counter").parse::<u64>().unwrap() >= before);
        assert_eq!(client.text("SET new 1"), "OK");
        refused(restore("one.tar.gz", "other", true, place), "a running node is using other");
        stop(other);
    });
    // A node goes on from a backup as from its own data.
    let other = start(&place.join("other"));
    assert_eq!(other.client().text("GET new"), "1");
    stop(other);
    refused(restore("one.tar.gz", "other", false, place), "other already contains data");
    let dry = ["one.tar.gz", "--data-dir", "other", "--force", "--dry-run"];
    assert!(works(script("restore-persistence.sh", &dry, place)).contains("would be replaced: other/log"));
    works(script("restore-persistence.sh", &["one.tar.gz", "--data-dir", "third", "--dry-run"], place));
    assert!(!place.join("third").exists());
    let other = start(&place.join("other"));
    assert_eq!(other.client().text("GET new"), "1", "it is as it was");
    stop(other);
    works(restore("one.tar.gz", "other", true, place));
    let other = start(&place.join("other"));
    assert_eq!(other.client().text("EXISTS new early"), "1");
}

#[test]
fn a_bad_archive_changes_nothing() {
    let folder = tempfile::tempdir().unwrap();
    let place = folder.path();
    let node = start(&place.join("data"));
    assert_eq!(node.client().text("SET a 1"), "OK");
    back_up(&node, "good.tar.gz", place);
    stop(node);
    let good = std::fs::read(place.join("good.tar.gz")).unwrap();
    let mut damaged = good.clone();
    damaged[good.len() / 2] ^= 1;
    std::fs::write(place.join("damaged.tar.gz"), damaged).unwrap();
    std::fs::write(place.join("cut.tar.gz"), &good[..good.len() / 2]).unwrap();
    std::fs::write(place.join("text.tar.gz"), "something else").unwrap();
    let pack = "mkdir -p x/snapshots && cd x && tar xzf ../good.tar.gz && touch passwd && tar czf ../stranger.tar.gz passwd \
                checksums.sha256 manifest.json && rm passwd manifest.copy.json && tar czf ../short.tar.gz *";
    assert!(Command::new("sh").args(["-ec", pack]).current_dir(place).status().unwrap().success());
    for (archive, reason) in [
        ("damaged.tar.gz", "error:"),
        ("cut.tar.gz", "error:"),
        ("text.tar.gz", "text.tar.gz is not a gzip or zstd archive"),
        ("stranger.tar.gz", "contains passwd"),
        ("short.tar.gz", "error:"),
        ("nowhere.tar.gz", "no such file"),
    ] {
        refused(restore(archive, "data", true, place), reason);
        let left: Vec<_> =
            std::fs::read_dir(place.join("data")).unwrap().map(|one| one.unwrap().file_name()).collect();
        assert!(
            !left.iter().any(|name| name.to_string_lossy().starts_with("restore")),
            "{archive}: {left:?}"
        );
    }
    let node = start(&place.join("data"));
    assert_eq!(node.client().text("GET a"), "1");
}

#[test]
fn a_restore_that_was_interrupted_is_undone() {
    let folder = tempfile::tempdir().unwrap();
    let place = folder.path();
    let node = start(&place.join("data"));
    assert_eq!(node.client().text("SET a 1"), "OK");
    back_up(&node, "one.tar.gz", place);
    stop(node);
    // As far as the script is when half of the old data has given way.
    let script = std::fs::read_to_string(
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../scripts/restore-persistence.sh"),
    );
    let script = script.unwrap();
    let (begin, end) = ("mkdir -- \"$old\"\n", "# The manifest last");
    let from = script.find(begin).unwrap();
    let steps = &script[from..script[from..].find(end).unwrap() + from];
    let word = script.lines().find(|line| line.starts_with("UNDER_WAY=")).unwrap();
    let half = format!(
        "set -e\ndata_dir=data old=data/restore.old data=(manifest.json manifest.copy.json snapshots log functions)\n{word}\n{steps}mkdir data/log"
    );
    assert!(tool("bash").args(["-c", &half]).current_dir(place).status().unwrap().success());
    let started = node_command(place).args(["--persistence", "aof_only", "--data-dir", "data"]).output();
    let told = String::from_utf8(started.unwrap().stderr).unwrap();
    assert!(told.contains("manifest.json") && told.contains("restore the data directory"), "{told}");
    refused(restore("one.tar.gz", "data", false, place), "data already contains data");
    let node = start(&place.join("data"));
    assert_eq!(node.client().text("GET a"), "1");
}
