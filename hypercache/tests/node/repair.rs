//! `hypercache log` on what a real node has left.

use std::path::Path;
use std::path::PathBuf;
use std::process::Command;

use hypercache_test_support::TestNode;
use hypercache_test_support::node_command;
use hypercache_test_support::program;

fn log(data: &Path, task: &[&str]) -> (i32, String) {
    let mut command = Command::new(program());
    let output = command.env_clear().arg("log").args(task).arg("--data-dir").arg(data).output().unwrap();
    let told = [output.stdout, output.stderr].concat();
    (output.status.code().unwrap(), String::from_utf8(told).unwrap())
}

fn start(data: &Path) -> TestNode {
    TestNode::start_with(|command| {
        command.args(["--persistence", "aof_only", "--fsync", "always", "--data-dir"]).arg(data);
    })
}

/// The only file of the log that has these bytes.
fn file_with(folder: &Path, bytes: &[u8]) -> Option<PathBuf> {
    std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).find_map(|path| {
        if path.is_dir() {
            return file_with(&path, bytes);
        }
        let has = std::fs::read(&path).unwrap().windows(bytes.len()).any(|part| part == bytes);
        has.then_some(path)
    })
}

#[test]
fn a_damaged_log_is_told_shown_and_repaired() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    assert_eq!(log(&data, &["verify"]).0, 2, "there is nothing yet");
    assert!(!data.exists(), "looking makes no folder");
    let node = start(&data);
    let mut client = node.client();
    for key in ["first", "second", "third"] {
        assert_eq!(client.text(&format!("SET {key} 1")), "OK");
    }
    // While it runs it may be read and not repaired.
    let (code, told) = log(&data, &["verify"]);
    assert!(
        code == 0 && told.contains("3 writes: records 1 to 3") && told.contains("no corruption found"),
        "{told}"
    );
    let (code, told) = log(&data, &["repair", "--yes"]);
    assert!(code == 2 && told.contains("another node uses this data directory"), "{told}");
    let (code, told) = log(&data, &["dump", "--key", "s*"]);
    assert!(
        code == 0 && told.ends_with(" default \"SET\" \"second\" \"1\"\n") && told.lines().count() == 1,
        "{told}"
    );
    drop(node);

    let segment = file_with(&data.join("log"), b"second").unwrap();
    let mut bytes = std::fs::read(&segment).unwrap();
    let at = bytes.windows(6).position(|part| part == b"second").unwrap();
    bytes[at] ^= 1;
    std::fs::write(&segment, &bytes).unwrap();
    let refused =
        node_command(folder.path()).args(["--persistence", "aof_only", "--data-dir", "data"]).output();
    assert!(String::from_utf8(refused.unwrap().stderr).unwrap().contains("is corrupt at byte"));
    let (code, told) = log(&data, &["verify"]);
    assert!(code == 1 && told.contains("CORRUPT") && told.contains("1 corrupt region"), "{told}");
    let (code, told) = log(&data, &["dump"]);
    assert!(code == 1 && told.contains("\"first\"") && told.contains("\"third\""), "{told}");
    let (code, told) = log(&data, &["repair"]);
    assert!(code == 1 && told.contains("WILL BE LOST: the writes in record 2\n"), "{told}");
    assert_eq!(std::fs::read(&segment).unwrap(), bytes, "nothing is changed without --yes");
    let (code, told) = log(&data, &["repair", "--yes"]);
    assert!(code == 0 && told.contains("discarded: ") && told.contains("2 keys"), "{told}");
    assert_eq!(log(&data, &["verify"]).0, 0);
    let node = start(&data);
    assert_eq!(node.client().text("EXISTS first second third"), "2");
    drop(node);
    assert_eq!(log(&data, &["repair"]).0, 0, "there is nothing left to repair");
}
