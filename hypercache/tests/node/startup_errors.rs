//! Fatal start-up errors name what is wrong and say what to do.

use std::fs;
use std::path::Path;

use hypercache_fixtures::certificates::Authority;
use hypercache_test_support::{TestNode, node_command};

#[track_caller]
fn assert_refused(directory: &Path, flags: &str, [subject, advice]: [&str; 2]) {
    let started = TestNode::try_spawn(node_command(directory).args(flags.split(' ')));
    let Err(error) = started else { panic!("the node starts with {flags}") };
    assert!(error.contains(subject) && error.contains(advice), "{flags}: {error}");
}

#[test]
fn files_that_the_operator_names() {
    let authority = Authority::new();
    let directory = authority.directory();
    drop((authority.sign(&["a"]), authority.sign(&["b"])));
    fs::create_dir(directory.join("mounted")).unwrap();
    fs::write(directory.join("prose"), "some words\n").unwrap();
    for (flags, expected) in [
        ("--config absent.yaml", ["absent.yaml", "check the path"]),
        ("--config mounted", ["mounted", "name a file"]),
        ("--requirepass-file absent", ["absent", "check the path"]),
        ("--users-file absent", ["absent", "create the file"]),
        ("--users-file prose", ["prose", "correct this in the ACL file"]),
        ("--tls-cert-file absent --tls-key-file a.key", ["absent", "check the path"]),
        ("--tls-cert-file prose --tls-key-file a.key", ["prose", "take PEM files"]),
        ("--tls-cert-file a.crt --tls-key-file b.key", ["b.key", "its own private key"]),
        ("--data-dir prose/d", ["prose", "choose a writable data directory"]),
        ("--log-format xml", ["--log-format", "auto, json, text"]),
    ] {
        assert_refused(directory, flags, expected);
    }
}

#[test]
fn a_data_directory_that_is_locked_or_unusable() {
    let directory = tempfile::tempdir().unwrap();
    let (directory, flags) = (directory.path(), "--data-dir d --persistence aof+snapshot");
    let mut node = TestNode::spawn(node_command(directory).args(flags.split(' ')));
    assert_eq!(node.query("SET k v"), "OK");
    assert_refused(directory, flags, ["another node", "give each node its own"]);
    assert!(node.stop().is_success());
    let files = fs::read_dir(directory.join("d")).unwrap().map(|entry| entry.unwrap().path());
    let manifests: Vec<_> =
        files.filter(|it| it.file_name().unwrap().to_string_lossy().contains("manifest")).collect();
    manifests.iter().for_each(|file| fs::write(file, "damaged").unwrap());
    assert_refused(directory, flags, ["manifest", "from a backup"]);
    for file in manifests {
        fs::remove_file(&file).unwrap();
        fs::create_dir(&file).unwrap();
    }
    assert_refused(directory, flags, ["manifest", "from a backup"]);
}
