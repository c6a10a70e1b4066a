//! The configuration files of the specification pass `check-config` and start nodes that behave as they say.

use std::path::{Path, PathBuf};

use hypercache_test_support::{FREE_PORTS, Outcome, TestNode, hypercache};

fn fixture(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/spec").join(name)
}

fn start(directory: &Path, name: &str) -> TestNode {
    TestNode::spawn(hypercache(directory).arg("--config").arg(fixture(name)).args(FREE_PORTS))
}

/// Asserts that `STORE INFO` reports these `field=value` pairs.
#[track_caller]
fn assert_store(node: &TestNode, store: &str, expected: &str) {
    let info = node.query(&format!("STORE INFO {store}"));
    let lines: Vec<&str> = info.lines().collect();
    for (field, value) in expected.split(' ').map(|pair| pair.split_once('=').unwrap()) {
        assert!(
            lines.windows(2).any(|pair| pair == [field, value]),
            "{store}: {field}={value} is not in {lines:?}"
        );
    }
}

/// Writes a key to each database, kills the node and restarts it. Returns which of the keys survived.
fn survivors<const N: usize>(directory: &Path, name: &str, node: TestNode) -> [bool; N] {
    for database in 0..N {
        assert_eq!(node.query(&format!("SELECT {database}; SET key value")), "OK");
    }
    drop(node);
    let node = start(directory, name);
    std::array::from_fn(|database| node.query(&format!("SELECT {database}; GET key")) == "value")
}

#[test]
fn check_config_accepts_each_file() {
    for (name, stores) in [
        ("node.yaml", "1 store: default"),
        ("stores.yaml", "4 stores: default, user_sessions, page_cache, temporary_data"),
        ("store-persistence.yaml", "4 stores: default, critical_data, session_cache, temporary_cache"),
    ] {
        let summary = Outcome::of(hypercache(&fixture("")).args(["check-config", name])).text();
        let expected =
            format!("{name}: ok (node node-1, RESP 127.0.0.1:8080, HTTP 127.0.0.1:9080, {stores})\n");
        assert!(summary.starts_with(&expected), "{summary}");
    }
}

#[test]
fn node_yaml_sets_the_limit_the_ttl_and_persistence() {
    let directory = tempfile::tempdir().unwrap();
    let node = start(directory.path(), "node.yaml");
    assert_store(&node, "default", "eviction=session persistence=aof+snapshot snapshot-interval-ms=300000");
    assert_eq!(node.query("CONFIG GET maxmemory"), "maxmemory\n1073741824");
    assert_eq!(node.query("SET fresh value"), "OK");
    let ttl: u32 = node.query("TTL fresh").parse().unwrap();
    assert!((3500..=3600).contains(&ttl), "{ttl}");
    assert_eq!(node.query("STORE CREATE later"), "16");
    assert_store(&node, "later", "eviction=session default-ttl-ms=3600000 persistence=aof+snapshot");
    assert_eq!(survivors(directory.path(), "node.yaml", node), [true]);
    assert!(directory.path().join("data/node-1/manifest.json").exists());
}

#[test]
fn stores_yaml_creates_its_stores_in_order() {
    let directory = tempfile::tempdir().unwrap();
    let node = start(directory.path(), "stores.yaml");
    assert_store(
        &node,
        "user_sessions",
        "index=1 eviction=session filter-rate=0.01 persistence=aof+snapshot",
    );
    assert_store(&node, "page_cache", "index=2 eviction=lru filter-rate= persistence=aof_only");
    assert_store(&node, "temporary_data", "index=3 eviction=lfu filter-rate=0.01 persistence=disabled");
    assert_eq!(survivors(directory.path(), "stores.yaml", node), [false, true, true, false]);
}

#[test]
fn a_standalone_node_warns_once_about_replication_factors() {
    let directory = tempfile::tempdir().unwrap();
    let Outcome { stdout: log, stderr: errors, .. } = start(directory.path(), "stores.yaml").stop();
    assert_eq!(errors.matches("warning: ").count(), 1, "{errors}");
    for text in [log, errors] {
        let warnings = text.lines().filter(|line| line.contains("takes effect only in a cluster"));
        assert_eq!(warnings.count(), 1, "{text}");
    }
}

#[test]
fn store_persistence_yaml_sets_the_durability_of_each_store() {
    let directory = tempfile::tempdir().unwrap();
    let node = start(directory.path(), "store-persistence.yaml");
    let critical =
        "persistence=aof+snapshot fsync=always snapshot-interval-ms=60000 batch-size=1 compression=none";
    assert_store(&node, "critical_data", critical);
    assert_store(&node, "session_cache", "persistence=aof_only fsync=periodic compression=lz4");
    assert_store(&node, "temporary_cache", "persistence=disabled");
    assert_eq!(survivors(directory.path(), "store-persistence.yaml", node), [false, true, true, false]);
}
