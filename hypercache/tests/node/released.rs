//! The data of every release in `tests/released` loads, and the interface of the latest one still exists.

use std::collections::BTreeSet;
use std::process::Command;

use hypercache_telemetry::catalogue::CATALOGUE;
use hypercache_test_support::{Cluster, Outcome, TestNode, hypercache, program, temp_dir};
use serde_json::Value;

use crate::support::released::{
    assert_data_loads, assert_replies, nodes_of, read_json, release, releases, releases_with,
    stored_clusters, to_json,
};

const LATEST: &str = "ed2112c";

#[test]
fn standalone_data_loads() {
    for release in releases() {
        assert_data_loads(&release, "standalone", Cluster::builder().standalone());
    }
}

/// `tests/cluster` also reads through the other nodes, and after a restart.
#[test]
fn cluster_data_loads() {
    for (release, name, options) in stored_clusters() {
        let mut cluster = nodes_of(&release, name, options);
        cluster.start_all();
        cluster.wait_until_in_sync();
        assert_replies(&cluster[0], &release.join(format!("{name}.json")), "first start");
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
    let file = release(LATEST).join("config.yaml");
    let output = Command::new(program()).env_clear().arg("check-config").arg(file).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

/// Asserts that `exists` holds for each name in one section of `interface.json`.
fn assert_nothing_removed(section: &str, mut exists: impl FnMut(&str) -> bool) {
    let interface = read_json(&release(LATEST).join("interface.json"));
    let names = interface[section].as_array().unwrap();
    assert!(!names.is_empty(), "{LATEST} lists no {section}");
    let removed: Vec<&str> =
        names.iter().map(|name| name.as_str().unwrap()).filter(|name| !exists(name)).collect();
    assert!(removed.is_empty(), "{section} of {LATEST} no longer exist: {removed:#?}");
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
