//! No key, value or password reaches the telemetry, a file that others can read, or a stranger.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use hypercache_fixtures::certificates::{Authority, Files};
use hypercache_test_support::{Cluster, TestNode, node_command, temp_dir, wait_until};
use serde_json::json;
use tempfile::TempDir;

/// A directory and everything below it.
fn tree(path: &Path) -> Vec<PathBuf> {
    let below = fs::read_dir(path).into_iter().flatten().flat_map(|entry| tree(&entry.unwrap().path()));
    below.chain([path.to_owned()]).collect()
}

fn mode(path: &Path) -> u32 {
    path.metadata().unwrap().permissions().mode() & 0o777
}

fn start(directory: &Arc<TempDir>, yaml: &str) -> TestNode {
    fs::write(directory.path().join("node.yaml"), yaml).unwrap();
    TestNode::start_in(directory, |command| _ = command.args(["--config", "node.yaml", "--data-dir", "data"]))
}

/// The logins among `candidates` that succeed.
fn logins(node: &TestNode, candidates: &str) -> String {
    let succeeds = |login: &&str| node.client().text(&format!("AUTH {}", login.replace(':', " "))) == "OK";
    Vec::from_iter(candidates.split(' ').filter(succeeds)).join(" ")
}

#[test]
fn data_files_are_private_also_those_of_an_older_release() {
    let directory = temp_dir();
    let data = directory.path().join("data");
    let run = || {
        let mut node = start(&directory, "persistence: {mode: aof+snapshot}");
        assert_eq!(node.client().text_when_served("SET k v"), "OK");
        assert_eq!(node.query("ACL SETUSER app on >secret;SAVE"), "OK");
        node.stop();
        Vec::from_iter(tree(&data).into_iter().filter(|path| mode(path) & 0o077 != 0))
    };
    assert_eq!(run(), [] as [PathBuf; 0]);
    let is_old = |path: &PathBuf| !path.to_string_lossy().contains("history");
    fs::write(data.join("notes"), "the operator's").unwrap();
    for path in tree(&data).into_iter().filter(is_old) {
        fs::set_permissions(&path, fs::Permissions::from_mode(mode(&path) | 0o044)).unwrap();
    }
    assert_eq!(run(), [data.join("notes"), data.clone()]);
}

#[test]
fn health_shows_a_stranger_only_the_status() {
    let node = TestNode::configured("security: {requirepass: right}\nstores: [{name: default}, {name: own}]");
    assert_eq!(node.query("AUTH right;ACL SETUSER tenant on >right db=own"), "OK");
    let health = |user, password| node.request("GET", "/health").basic_auth(user, password).send().success();
    assert_eq!(node.get("/health").success().json(), json!({"status": "ok"}));
    assert_eq!(health("default", "wrong").json(), json!({"status": "ok"}));
    assert_eq!(health("default", "right").json()["stores"], json!(["default", "own"]));
    assert_eq!(health("tenant", "right").json()["stores"], json!(["own"]));
    assert_eq!(node.get("/health/leader").success().json(), json!({"status": "leader"}));
}

#[test]
fn wrong_logins_limit_only_their_user() {
    let node = TestNode::configured("security: {requirepass: right, max_auth_failures: 1}");
    assert_eq!(node.query("AUTH right;ACL SETUSER app on >right;ACL SETUSER other on >right"), "OK");
    // `/health` is no way around the limit.
    node.request("GET", "/health").basic_auth("app", "guess").send();
    assert_eq!(logins(&node, "nobody:guess app:right other:right right"), "other:right right");
}

#[test]
fn a_standalone_node_keeps_its_users_unless_their_configuration_changes() {
    const ALL: &str = "first second set app:one app:two old:one new:one";
    let directory = temp_dir();
    let yaml =
        |password, app| format!("security: {{requirepass: {password}, users: [app on >{app}, old on >one]}}");
    let mut node = start(&directory, &yaml("first", "one"));
    let commands = "AUTH first;CONFIG SET requirepass set;ACL SETUSER new on >one;ACL DELUSER old";
    assert_eq!(node.query(commands), "1");
    for (password, app, expected) in [
        ("first", "one", "set app:one new:one"),
        ("first", "two", "set app:two new:one"),
        ("second", "two", "second app:two new:one"),
        ("first", "two", "first app:two new:one"),
    ] {
        node.kill();
        node = start(&directory, &yaml(password, app));
        assert_eq!(logins(&node, ALL), expected);
    }
    let file = directory.path().join("data/users.json");
    assert!(!fs::read_to_string(&file).unwrap().contains("first"));

    // A change that cannot be persisted has no effect.
    fs::create_dir(directory.path().join("data/users.json.new")).unwrap();
    assert!(node.query("AUTH first;ACL DELUSER new").starts_with("ERR the users cannot be persisted"));
    assert_eq!(logins(&node, "new:one"), "new:one");

    node.kill();
    fs::write(&file, "{").unwrap();
    let refusal =
        TestNode::try_spawn(node_command(directory.path()).args(["--data-dir", "data"])).err().unwrap();
    assert!(refusal.contains("users.json"), "{refusal}");
}

#[test]
fn an_acl_file_needs_acl_save_keeps_its_mode_and_does_not_cancel_a_password() {
    let directory = temp_dir();
    let file = directory.path().join("users.acl");
    fs::write(&file, "").unwrap();
    fs::set_permissions(&file, fs::Permissions::from_mode(0o640)).unwrap();
    let mut node = start(&directory, "security: {users_file: users.acl}");
    assert_eq!(node.query("ACL SETUSER saved on >one;ACL SAVE;ACL SETUSER unsaved on >one"), "OK");
    assert_eq!(mode(&file), 0o640);
    node.kill();
    let node = start(&directory, "security: {users_file: users.acl, requirepass: later}");
    assert!(node.query("GET k").starts_with("NOAUTH"));
    assert_eq!(logins(&node, "later saved:one unsaved:one"), "later saved:one");
}

#[test]
fn a_cluster_node_with_a_password_needs_a_secret() {
    let cluster = Cluster::builder().size(1).secret("").env("HYPERCACHE_REQUIREPASS", "password").build();
    let refusal = TestNode::try_spawn(&mut cluster.command(0)).err().unwrap();
    assert!(refusal.contains("cluster.secret_file"), "{refusal}");
}

#[test]
fn unprintable_characters_are_escaped_in_metrics_and_reports() {
    let node = TestNode::start_with(|command| _ = command.env("HYPERCACHE_LOG_KEYS", "plain"));
    let (mut client, key) = (node.client(), "jobs\x1b[2J\u{9b}\u{202e}");
    wait_until("the queue has a series", || {
        for command in [&["RPUSH", key, "a", "b"][..], &["LPOP", key]].repeat(100) {
            client.command_when_served(command);
        }
        node.metrics().contains("queue=\"jobs")
    });
    let reports = [&["queues"][..], &["queues", "--json"]].map(|arguments| node.cli(arguments).success());
    for text in reports.into_iter().chain([node.metrics()]) {
        assert!(text.contains("jobs\\") && !text.contains(['\x1b', '\u{9b}', '\u{202e}']), "{text}");
    }
}

#[test]
fn a_subcommand_says_to_use_https() {
    let authority = Authority::new();
    let Files { cert, key } = authority.sign(&["127.0.0.1"]);
    let node = TestNode::start_with(|command| {
        command
            .arg("--tls-cert-file")
            .arg(cert)
            .arg("--tls-key-file")
            .arg(key)
            .args(["--tls-require", "all"]);
    });
    for line in [
        "diagnose",
        "prefixes",
        "queues",
        "clients",
        "top --once",
        "healthcheck",
        "cluster status",
        "backup a.hcb",
        "export a.rdb",
        "archive create --single",
    ] {
        let error = node.cli(&Vec::from_iter(line.split(' '))).failure();
        assert!(error.contains("use https://"), "{line}: {error}");
    }
}
