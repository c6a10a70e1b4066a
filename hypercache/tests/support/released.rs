//! The releases in `tests/released`, and the replies that their data must give.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use flate2::read::GzDecoder;
use hypercache_resp::frame::Frame;
use hypercache_test_support::{Cluster, ClusterBuilder, TestNode, text};
use serde_json::{Value, json};
use tempfile::TempDir;

pub const CLUSTER_SECRET: &str = "the secret of the demo";

/// The first start reads the release's files. The second reads what this build wrote over them.
pub const STARTS: [&str; 2] = ["first start", "restart"];

pub fn releases() -> Vec<PathBuf> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released");
    let entries = fs::read_dir(root).unwrap().map(|entry| entry.unwrap().path());
    let releases: Vec<PathBuf> = entries.filter(|path| path.is_dir()).collect();
    assert!(!releases.is_empty(), "tests/released has no release");
    releases
}

/// The directory of a release, by its commit.
pub fn release(commit: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released").join(commit)
}

pub fn read_json(file: &Path) -> Value {
    serde_json::from_slice(&fs::read(file).unwrap()).unwrap()
}

pub fn unpack(archive: &Path) -> Arc<TempDir> {
    let directory = tempfile::tempdir().unwrap();
    tar::Archive::new(GzDecoder::new(fs::File::open(archive).unwrap())).unpack(directory.path()).unwrap();
    Arc::new(directory)
}

/// A reply in the notation of the fixtures. An error becomes an object, which no fixture reply equals.
pub fn to_json(frame: &Frame) -> Value {
    match frame {
        Frame::Simple(bytes) | Frame::Bulk(bytes) => {
            Value::String(bytes.iter().copied().map(char::from).collect())
        }
        Frame::Integer(number) => json!(number),
        Frame::Null => Value::Null,
        Frame::Array(frames) => frames.iter().map(to_json).collect(),
        other => json!({ "unexpected": text(other) }),
    }
}

pub fn latin1(word: &Value) -> Vec<u8> {
    word.as_str().unwrap().chars().map(|character| u8::try_from(character).unwrap()).collect()
}

/// Sends each command of `file` once and compares the reply.
pub fn assert_replies(node: &TestNode, file: &Path, context: &str) {
    let cases = read_json(file);
    let cases = cases.as_array().unwrap();
    assert!(!cases.is_empty(), "{} has no commands", file.display());
    let mut client = node.client();
    let mut differences = Vec::new();
    for case in cases {
        let command: Vec<Vec<u8>> = case["command"].as_array().unwrap().iter().map(latin1).collect();
        let reply = to_json(&client.command_when_served(&command));
        if reply != case["reply"] {
            differences.push(format!("{}: expected {}, got {reply}", case["command"], case["reply"]));
        }
    }
    assert!(differences.is_empty(), "{}, {context}:\n{}", file.display(), differences.join("\n"));
}

/// Nodes that have not started, on the directories in `<name>.tar.gz`.
pub fn nodes_of(release: &Path, name: &str, options: ClusterBuilder) -> Cluster {
    let unpacked = unpack(&release.join(format!("{name}.tar.gz")));
    let cluster = options.persistence("aof+snapshot").secret(CLUSTER_SECRET).build();
    for index in 0..cluster.size() {
        fs::rename(unpacked.path().join("data").join(Cluster::name(index)), cluster.data_dir(index)).unwrap();
    }
    cluster
}

/// Checks `<name>.json` through each node, before and after a restart.
pub fn assert_data_loads(release: &Path, name: &str, options: ClusterBuilder) {
    let mut cluster = nodes_of(release, name, options);
    for start in STARTS {
        cluster.start_all();
        cluster.wait_until_settled();
        for (index, node) in cluster.running().enumerate() {
            assert_replies(
                node,
                &release.join(format!("{name}.json")),
                &format!("{start}, {}", Cluster::name(index)),
            );
        }
        cluster.running().for_each(|node| assert_eq!(node.client().text("SAVE"), "OK"));
        cluster.stop_all();
        assert!(!cluster[0].events().iter().any(|event| event == "history-failed"), "{}", release.display());
    }
}

/// The releases that have a file which the first release lacks.
pub fn releases_with(file: &str) -> Vec<PathBuf> {
    let releases: Vec<_> = releases().into_iter().filter(|release| release.join(file).exists()).collect();
    assert!(!releases.is_empty(), "no release has {file}");
    releases
}

/// The release, the name and the options of every stored cluster.
pub fn stored_clusters() -> Vec<(PathBuf, &'static str, ClusterBuilder)> {
    let sharded = releases().into_iter().map(|release| (release, "cluster", Cluster::builder().factor(2)));
    let unsharded = releases_with("unsharded.tar.gz").into_iter();
    let unsharded =
        unsharded.map(|release| (release, "unsharded", Cluster::builder().factor(3).sharded(false)));
    sharded.chain(unsharded).collect()
}
