//! The all-clear covers the settings, and what is carried over survives a restart.

use std::net::SocketAddr;
use std::process::Command;

use hypercache_fixtures::certificates::Authority;
use hypercache_test_support::{
    Cluster, Outcome, Port, REDIS_7, Redis, RedisKind, TestNode, program, temp_dir, wait_until,
};

use super::expect;
use crate::support::import::run_all;
use crate::support::redis_replication::info;
use crate::support::redis_replication::migrate_tool::migrate;

const APP: &str = "ACL SETUSER app on >app-secret ~app:* +@read +@write (%R~shared:* +get)";
const PASSWORD: &str = "CONFIG SET requirepass root-secret";
const CACHE: &str = "CONFIG SET maxmemory 64mb maxmemory-policy allkeys-lru notify-keyspace-events Ex";
const AOF: &str = "CONFIG SET appendonly yes appendfsync always";
/// With this command, the source also starts with save points.
const SAVE: &str = "SAVE";

/// A source with one key after these commands, and its URL.
fn source_after(kind: RedisKind, commands: &[&str]) -> (Redis, String) {
    let source =
        Redis::start(kind, if commands.contains(&SAVE) { &["--save", "900 1 60 1000"] } else { &[] });
    run_all(&mut source.client(), &[&["SET app:key 1"], commands].concat());
    let login = if commands.contains(&PASSWORD) { ":root-secret@" } else { "" };
    let url = format!("{login}{}", source.address);
    (source, url)
}

/// As `migrate`. Also checks that the output has no password or hash.
fn run(from: &str, to: SocketAddr, flags: &str) -> (i32, String) {
    let (code, output) = migrate(from, to, &Vec::from_iter(flags.split_whitespace()));
    let has_hash = output.split(|c: char| !c.is_ascii_hexdigit()).any(|word| word.len() >= 64);
    assert!(!output.contains("-secret") && !has_hash, "{output}");
    (code, output)
}

/// Checks what the application of a source with these commands relies on.
fn assert_serves(node: &TestNode, commands: &[&str]) {
    let mut client = node.client();
    if commands.contains(&PASSWORD) {
        assert!(client.text_when_served("GET app:key").starts_with("NOAUTH"));
        assert_eq!(client.text_when_served("AUTH root-secret"), "OK");
    }
    wait_until("the data is loaded", || client.text("GET app:key") == "1");
    for (command, name, value) in [
        (CACHE, "maxmemory", "67108864"),
        (CACHE, "maxmemory-policy", "allkeys-lru"),
        (CACHE, "notify-keyspace-events", "xE"),
        (AOF, "appendonly", "yes"),
        (AOF, "appendfsync", "always"),
        (SAVE, "save", "60 1"),
    ] {
        if commands.contains(&command) {
            assert_eq!(client.query(&format!("CONFIG GET {name}")), format!("{name}\n{value}"));
        }
    }
    if commands.contains(&APP) {
        assert_eq!(client.query("AUTH app app-secret;GET shared:key"), "");
        assert_eq!(client.text_when_served("SET app:new 1"), "OK");
        assert!(client.text("SET shared:key 1").starts_with("NOPERM"));
    }
}

/// Carries the settings over to a standalone node, and restarts the node after the cut-over.
fn standalone(kind: RedisKind, commands: &[&str], losses: &str) {
    let ((_source, from), directory) = (source_after(kind, commands), temp_dir());
    let mut node = TestNode::start_in(&directory, |_| {});
    expect(run(&from, node.resp, ""), 1, &format!("the switch would lose {losses};"));
    let (code, output) = run(&from, node.resp, "--carry-over all --strict --cut-over");
    assert!(code == 0 && output.contains("safe to switch") && !output.contains("fix: add"), "{output}");
    assert_serves(&node, commands);
    if commands.contains(&SAVE) {
        node.stop();
    } else {
        node.kill();
    }
    assert_serves(&TestNode::start_in(&directory, |_| {}), commands);
}

/// A source with users, an AOF, eviction and notifications.
pub fn with_everything(kind: RedisKind) {
    standalone(kind, &[APP, CACHE, AOF, PASSWORD], "access and durability");
}

#[test]
fn a_standalone_node_retains_each_combination() {
    with_everything(REDIS_7);
    standalone(REDIS_7, &[APP, CACHE, SAVE], "access and durability");
}

#[test]
fn a_cluster_retains_what_is_carried_over() {
    let commands = [APP, CACHE, AOF, PASSWORD];
    let ((_source, from), mut cluster) = (source_after(REDIS_7, &commands), Cluster::builder().start());
    expect(run(&from, cluster[1].resp, "--cut-over"), 1, "would lose access and durability");
    expect(run(&from, cluster[1].resp, "--carry-over all --cut-over"), 0, "safe to switch");
    cluster.kill_all();
    (0..3).for_each(|index| cluster.start(index));
    wait_until("the users are confirmed", || {
        cluster.running().all(|node| node.query("AUTH root-secret") == "OK")
    });
    cluster.running().for_each(|node| assert_serves(node, &commands));
}

#[test]
fn only_a_loss_that_is_named_is_accepted() {
    let (_source, from) = source_after(REDIS_7, &[AOF, PASSWORD]);
    for method in ["--method psync --cut-over", "--method scan"] {
        let (node, flag) = (TestNode::start(), "--accept-loss access,durability");
        for (flags, code, text) in
            [("", 1, flag), ("--accept-loss access", 1, flag), ("--accept-loss all", 2, "invalid")]
        {
            expect(run(&from, node.resp, &format!("{method} {flags}")), code, text);
            assert_eq!([info(&mut node.client(), "role"), node.query("DBSIZE")], ["master", "0"]);
        }
        expect(run(&from, node.resp, &format!("{method} {flag}")), 0, "Accepted loss: access, durability");
        assert_eq!(node.query("SET app:new 1;GET app:key"), "1");
    }
}

#[test]
fn a_source_that_refuses_config_and_acl_is_checked_as_far_as_info_allows() {
    let deny = "ACL SETUSER default -config -acl";
    let (_source, from) = source_after(REDIS_7, &[APP, CACHE, AOF, PASSWORD, deny]);
    let (code, output) = run(&from, TestNode::start().resp, "--method scan --accept-loss access,durability");
    for text in
        ["default has a password", "appendonly is yes", "allkeys-lru", "Not checked: ACL users", "notify-"]
    {
        assert!(code == 0 && output.contains(text), "{text}: {output}");
    }
    let (_source, from) = source_after(REDIS_7, &[deny]);
    let (code, output) = run(&from, TestNode::start().resp, "");
    assert!(
        code == 0 && output.contains("safe to switch") && output.contains("Not checked: ACL users"),
        "{output}"
    );
}

#[test]
fn a_carry_over_does_not_lock_the_command_out() {
    let restricted = ["ACL SETUSER copy on >copy-secret ~* &* +@all -config|set", "ACL SETUSER default off"];
    let ((source, _), node) = (source_after(REDIS_7, &restricted), TestNode::start());
    let from = format!("copy:copy-secret@{}", source.address);
    expect(run(&from, node.resp, "--carry-over users"), 1, "first create another administrator");
    let flags = "--carry-over users --cut-over --accept-loss access";
    expect(run(&from, node.resp, flags), 0, "user default is not carried over");
    assert_eq!(node.query("AUTH copy copy-secret;SET key 1"), "OK");
}

#[test]
fn the_target_keeps_its_own_password() {
    let ((_source, from), directory) = (source_after(REDIS_7, &[CACHE, PASSWORD]), temp_dir());
    std::fs::write(directory.path().join("users.acl"), "user default on >own-secret ~* &* +@all\n").unwrap();
    let node = TestNode::start_in(&directory, |command| _ = command.args(["--aclfile", "users.acl"]));
    let to = format!("redis://:own-secret@{}", node.resp);
    let migration = |flags: &[&str]| {
        Outcome::of(Command::new(program()).args(["migrate", "--from", &from, "--to", &to]).args(flags))
            .text()
    };
    let output = migration(&["--carry-over", "users"]);
    assert!(output.contains("--askpass CONFIG SET notify-keyspace-events xE"), "{output}");
    let output = migration(&["--cut-over"]);
    assert!(output.contains("safe to switch"), "{output}");
    assert_eq!(["own", "root"].map(|it| node.query(&format!("AUTH {it}-secret;GET app:key"))), ["1", "1"]);
}

#[test]
fn an_untrusted_certificate_names_the_option_that_trusts_it() {
    let (authority, other, port) = (Authority::new(), Authority::new(), Port::reserve());
    let (files, number) = (authority.sign(&["localhost"]), port.number().to_string());
    let [ca, cert, key] = [authority.file(), files.cert, files.key].map(|path| path.display().to_string());
    let tls =
        ["--tls-port", &number, "--tls-ca-cert-file", &ca, "--tls-cert-file", &cert, "--tls-key-file", &key];
    let _source = Redis::start(REDIS_7, &tls);
    let node = TestNode::start_with(|command| _ = command.arg("--replicaof-ca-cert-file").arg(other.file()));
    let from = format!("rediss://localhost:{number}");
    let untrusted = "not signed by a trusted CA; give the CA's certificate in";
    expect(
        run(&from, node.resp, &format!("--cacert {}", other.file().display())),
        1,
        &format!("{untrusted} --cacert"),
    );
    let flags = format!("--cacert {ca} --cert {cert} --key {key} --accept-loss encryption");
    expect(run(&from, node.resp, &flags), 1, &format!("{untrusted} the node's --replicaof-ca-cert-file"));
}
