//! `hypercache log` on the data directory of a real node.

use std::path::{Path, PathBuf};
use std::process::Command;

use hypercache_test_support::{Outcome, TestNode, node_command, program, wait_until};

fn log(data: &Path, task: &[&str]) -> (i32, String) {
    let mut command = Command::new(program());
    let output = command.env_clear().arg("log").args(task).arg("--data-dir").arg(data).output().unwrap();
    let printed = [output.stdout, output.stderr].concat();
    (output.status.code().unwrap(), String::from_utf8(printed).unwrap())
}

fn start(data: &Path) -> TestNode {
    TestNode::start_with(|command| {
        command.args(["--persistence", "aof_only", "--fsync", "always", "--data-dir"]).arg(data);
    })
}

/// Finds the WAL file that contains these bytes.
fn file_with(directory: &Path, bytes: &[u8]) -> Option<PathBuf> {
    std::fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()).find_map(|path| {
        if path.is_dir() {
            return file_with(&path, bytes);
        }
        let has = std::fs::read(&path).unwrap().windows(bytes.len()).any(|part| part == bytes);
        has.then_some(path)
    })
}

#[test]
fn a_corrupt_wal_is_reported_dumped_and_repaired() {
    let directory = tempfile::tempdir().unwrap();
    let data = directory.path().join("data");
    assert_eq!(log(&data, &["verify"]).0, 2, "there is nothing yet");
    assert!(!data.exists(), "verify creates no directory");
    let node = start(&data);
    let mut client = node.client();
    for key in ["first", "second", "third"] {
        assert_eq!(client.text(&format!("SET {key} 1")), "OK");
    }
    // A running node's WAL can be read but not repaired.
    let (code, report) = log(&data, &["verify"]);
    assert!(
        code == 0 && report.contains("3 writes: records 1 to 3") && report.contains("no corruption found"),
        "{report}"
    );
    let (code, report) = log(&data, &["repair", "--yes"]);
    assert!(code == 2 && report.contains("another node uses this data directory"), "{report}");
    let (code, report) = log(&data, &["dump", "--key", "s*"]);
    assert!(
        code == 0 && report.ends_with(" default \"SET\" \"second\" \"1\"\n") && report.lines().count() == 1,
        "{report}"
    );
    drop(node);

    let segment = file_with(&data.join("log"), b"second").unwrap();
    let mut bytes = std::fs::read(&segment).unwrap();
    let at = bytes.windows(6).position(|part| part == b"second").unwrap();
    bytes[at] ^= 1;
    std::fs::write(&segment, &bytes).unwrap();
    let refused =
        node_command(directory.path()).args(["--persistence", "aof_only", "--data-dir", "data"]).output();
    assert!(String::from_utf8(refused.unwrap().stderr).unwrap().contains("is corrupt at byte"));
    let (code, report) = log(&data, &["verify"]);
    assert!(code == 1 && report.contains("CORRUPT") && report.contains("1 corrupt region"), "{report}");
    let (code, report) = log(&data, &["dump"]);
    assert!(code == 1 && report.contains("\"first\"") && report.contains("\"third\""), "{report}");
    let (code, report) = log(&data, &["repair"]);
    assert!(code == 1 && report.contains("WILL BE LOST: the writes in record 2\n"), "{report}");
    assert_eq!(std::fs::read(&segment).unwrap(), bytes, "nothing is changed without --yes");
    let (code, report) = log(&data, &["repair", "--yes"]);
    assert!(code == 0 && report.contains("discarded: ") && report.contains("2 keys"), "{report}");
    assert!(report.ends_with(": no corruption found\n"), "{report}");
    let previous = report.lines().find_map(|line| line.strip_prefix("The previous files are in ")).unwrap();
    assert_eq!(std::fs::read(Path::new(previous).join(segment.strip_prefix(&data).unwrap())).unwrap(), bytes);
    assert_eq!(log(&data, &["verify"]).0, 0);
    let node = start(&data);
    assert_eq!(node.client().text("EXISTS first second third"), "2");
    drop(node);
    assert_eq!(log(&data, &["repair"]).0, 0, "there is nothing left to repair");
}

fn sorted_files(directory: &Path) -> Vec<PathBuf> {
    let mut paths: Vec<_> =
        std::fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()).collect();
    paths.sort();
    paths
}

fn segments(data: &Path) -> Vec<PathBuf> {
    sorted_files(&sorted_files(&data.join("log"))[0])
}

/// Startup and `log verify` refuse the directory, until `log repair` has run. Returns the keys that are left.
fn refuse_and_repair(directory: &Path, mode: &str, case: &str) -> String {
    let (data, flags) = (directory.join("data"), ["--persistence", mode, "--data-dir"]);
    let (code, report) = log(&data, &["verify"]);
    assert_eq!(code, 1, "{case}: {report}");
    for _ in 0..2 {
        let refusal = Outcome::of(node_command(directory).args(flags).arg(&data)).failure();
        assert!(refusal.contains("--recovery repair"), "{case}: {refusal}");
    }
    let (code, report) = log(&data, &["repair", "--yes"]);
    assert!(code == 0 && log(&data, &["verify"]).0 == 0, "{case}: {report}");
    let node = TestNode::start_with(|command| _ = command.args(flags).arg(&data));
    wait_until("the data is loaded", || !node.query("DBSIZE").contains("LOADING"));
    node.query("DBSIZE")
}

#[test]
fn a_wal_that_is_shorter_than_recorded_is_refused_until_it_is_repaired() {
    /// Damages the WAL. Receives the segments of two runs, and the content of the last segment before its last write.
    type Damage = fn(&[PathBuf], &[u8]);
    let cases: [(&str, bool, Damage, &str); 6] = [
        ("all emptied", true, |all, _| all.iter().for_each(|path| std::fs::write(path, "").unwrap()), "0"),
        ("all removed", true, |all, _| all.iter().for_each(|path| std::fs::remove_file(path).unwrap()), "0"),
        ("cut at a record", true, |all, earlier| std::fs::write(&all[1], earlier).unwrap(), "2"),
        ("last removed", true, |all, _| std::fs::remove_file(&all[1]).unwrap(), "1"),
        ("last removed after a crash", false, |all, _| std::fs::remove_file(&all[1]).unwrap(), "1"),
        ("last emptied after a crash", false, |all, _| std::fs::write(&all[1], "").unwrap(), "1"),
    ];
    for (case, is_stopped, damage, keys) in cases {
        let directory = tempfile::tempdir().unwrap();
        let data = directory.path().join("data");
        let mut node = start(&data);
        assert_eq!(node.client().text_when_served("SET first 1"), "OK");
        node.stop();
        let mut node = start(&data);
        wait_until("the data is loaded", || node.query("SET second 1") == "OK");
        let earlier = std::fs::read(&segments(&data)[1]).unwrap();
        assert_eq!(node.query("SET third 1"), "OK");
        if is_stopped {
            drop(node.stop())
        } else {
            node.kill()
        }
        damage(&segments(&data), &earlier);
        assert_eq!(refuse_and_repair(directory.path(), "aof_only", case), keys, "{case}");
    }
}

#[test]
fn an_older_snapshot_under_a_newer_name_is_refused_until_it_is_repaired() {
    let directory = tempfile::tempdir().unwrap();
    let data = directory.path().join("data");
    let mut node = TestNode::start_with(|command| {
        command.args(["--persistence", "snapshot_only", "--data-dir"]).arg(&data);
    });
    assert_eq!([node.query("SET first 1"), node.query("SAVE")], ["OK"; 2]);
    let older = std::fs::read(&sorted_files(&data.join("snapshots"))[0]).unwrap();
    for request in ["SET second 1", "SAVE", "SAVE"] {
        assert_eq!(node.query(request), "OK");
    }
    node.stop();
    sorted_files(&data.join("snapshots")).iter().for_each(|path| std::fs::write(path, &older).unwrap());
    assert_eq!(refuse_and_repair(directory.path(), "snapshot_only", "an older snapshot"), "1");
}
