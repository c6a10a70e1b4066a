//! Compatibility with every release in `tests/released`: its data loads, and its interface still exists.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

use flate2::read::GzDecoder;
use hypercache::resp::frame::Frame;
use hypercache::telemetry::catalogue::CATALOGUE;
use hypercache_test_support::{
    Cluster, ClusterBuilder, Outcome, TestNode, hypercache, program, temp_dir, text,
};
use serde_json::{Value, json};
use tempfile::TempDir;

const CLUSTER_SECRET: &str = "the secret of the demo";

/// The first start reads the release's files. The second reads what this build wrote over them.
const STARTS: [&str; 2] = ["first start", "restart"];

fn releases() -> Vec<PathBuf> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released");
    let entries = fs::read_dir(root).unwrap().map(|entry| entry.unwrap().path());
    let releases: Vec<PathBuf> = entries.filter(|path| path.is_dir()).collect();
    assert!(!releases.is_empty(), "tests/released has no release");
    releases
}

fn read_json(file: &Path) -> Value {
    serde_json::from_slice(&fs::read(file).unwrap()).unwrap()
}

fn unpack(archive: &Path) -> Arc<TempDir> {
    let directory = tempfile::tempdir().unwrap();
    tar::Archive::new(GzDecoder::new(fs::File::open(archive).unwrap())).unpack(directory.path()).unwrap();
    Arc::new(directory)
}

/// A reply in the notation of the fixtures. An error becomes an object, which no fixture reply equals.
fn to_json(frame: &Frame) -> Value {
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

fn latin1(word: &Value) -> Vec<u8> {
    word.as_str().unwrap().chars().map(|character| u8::try_from(character).unwrap()).collect()
}

/// Sends each command of `file` once and compares the reply.
fn assert_replies(node: &TestNode, file: &Path, context: &str) {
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

/// Starts nodes on the directories in `<name>.tar.gz`, and checks `<name>.json` through each of them.
fn assert_data_loads(release: &Path, name: &str, options: ClusterBuilder) {
    let unpacked = unpack(&release.join(format!("{name}.tar.gz")));
    let mut cluster = options.persistence("aof+snapshot").secret(CLUSTER_SECRET).build();
    for index in 0..cluster.size() {
        fs::rename(unpacked.path().join("data").join(Cluster::name(index)), cluster.data_dir(index)).unwrap();
    }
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
fn releases_with(file: &str) -> Vec<PathBuf> {
    let releases: Vec<_> = releases().into_iter().filter(|release| release.join(file).exists()).collect();
    assert!(!releases.is_empty(), "no release has {file}");
    releases
}

#[test]
fn standalone_data_loads() {
    for release in releases() {
        assert_data_loads(&release, "standalone", Cluster::builder().standalone());
    }
}

#[test]
fn cluster_data_loads() {
    for release in releases() {
        assert_data_loads(&release, "cluster", Cluster::builder().factor(2));
    }
}

#[test]
fn unsharded_data_loads() {
    for release in releases_with("unsharded.tar.gz") {
        assert_data_loads(&release, "unsharded", Cluster::builder().factor(3).sharded(false));
    }
}

#[test]
fn backup_archive_is_restored() {
    for release in releases_with("standalone.hcb") {
        let node = TestNode::start();
        node.cli(&["restore", release.join("standalone.hcb").to_str().unwrap()]).success();
        assert_replies(&node, &release.join("standalone.json"), "after a restore");
    }
}

#[test]
fn configuration_file_loads() {
    for release in releases() {
        let mut command = Command::new(program());
        let output =
            command.env_clear().arg("check-config").arg(release.join("config.yaml")).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    }
}

/// Asserts that `exists` holds for each name in one section of every `interface.json`.
fn assert_nothing_removed(section: &str, mut exists: impl FnMut(&str) -> bool) {
    let mut checked = BTreeSet::new();
    for release in releases() {
        let interface = read_json(&release.join("interface.json"));
        let names = interface[section].as_array().unwrap();
        assert!(!names.is_empty(), "{} lists no {section}", release.display());
        let names = names.iter().map(|name| name.as_str().unwrap());
        let removed: Vec<&str> =
            names.filter(|name| checked.insert(name.to_string()) && !exists(name)).collect();
        assert!(removed.is_empty(), "{section} of {} no longer exist: {removed:#?}", release.display());
    }
}

#[test]
fn no_command_is_removed() {
    let node = TestNode::start();
    let mut client = node.client();
    let mut exists = |name: &str| to_json(&client.command(&["COMMAND", "INFO", name]))[0][0] == name;
    assert!(!exists("config|unknown"));
    assert_nothing_removed("commands", exists);
}

#[test]
fn no_config_parameter_is_removed() {
    let node = TestNode::start();
    let mut client = node.client();
    let mut exists = |name: &str| to_json(&client.command(&["CONFIG", "GET", name]))[0] == name;
    assert!(!exists("unknown"));
    assert_nothing_removed("config_parameters", exists);
}

#[test]
fn no_route_is_removed() {
    let node = TestNode::start();
    let description: Value = node.get("/api/openapi.json").json();
    // The reply to a method that no route accepts lists the methods that the router has for the path.
    let is_routed = |method: &str, path: &str| {
        let response = node.request("TRACE", &path.replace(['{', '}'], "")).send();
        response
            .header("allow")
            .is_some_and(|methods| methods.split(',').any(|allowed| allowed.trim() == method))
    };
    assert!(!is_routed("GET", "/api/unknown") && !is_routed("DELETE", "/metrics"));
    assert_nothing_removed("routes", |route| {
        let (method, path) = route.split_once(' ').unwrap();
        description["paths"][path][method.to_lowercase()].is_object() && is_routed(method, path)
    });
}

#[test]
fn no_flag_is_removed() {
    let output = Command::new(program()).arg("--help").output().unwrap();
    let help = String::from_utf8(output.stdout).unwrap();
    // Only lines that define a flag count, not descriptions that mention one.
    let definitions = help.lines().filter(|line| line.starts_with("  -") || line.starts_with("      --"));
    let mut flags: BTreeSet<&str> =
        definitions.filter_map(|line| line.split_whitespace().find(|word| word.starts_with("--"))).collect();
    flags.extend(help.lines().filter_map(|line| line.trim().strip_prefix("[alias: ")?.strip_suffix(']')));
    // The help has only examples of the flags of redis-server, such as `--port`.
    let directory = temp_dir();
    let is_accepted = |flag: &str| {
        Outcome::of(hypercache(directory.path()).args(["check-config", flag, "7000"])).is_success()
    };
    assert!(!is_accepted("--unknown"));
    assert_nothing_removed("flags", |flag| flags.contains(flag) || is_accepted(flag));
}

/// `tests/catalogue` checks that nodes export what the catalogue lists.
#[test]
fn no_metric_is_removed() {
    assert_nothing_removed("metrics", |name| CATALOGUE.iter().any(|metric| metric.name == name));
}
