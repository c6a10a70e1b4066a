//! The `TEXT` option, and the subcommands that print the same lines.

use hypercache_test_support::TestNode;
use serde_json::Value;

use crate::support::text_replies::{TEAMS, check_reports, check_stores, lines};

#[test]
fn a_node_replies_in_lines() {
    let node = TestNode::start();
    check_reports(&[&node]);
    for (subcommand, field) in
        [("why k", "state"), ("prefixes", "prefixes"), ("queues", "queues"), ("clients", "clients")]
    {
        let outcome = node.cli(&Vec::from_iter(subcommand.split(' ').chain(["--json"])));
        let report: Value = serde_json::from_str(&outcome.stdout).unwrap();
        assert!(outcome.is_success() && !report[field].is_null(), "{report}");
    }
    assert_eq!(node.cli(&["prefixes", "--by", "weight"]).code, Some(2));
    assert_eq!(node.cli(&["why", "k", "--store", "nowhere"]).code, Some(1));
}

#[test]
fn the_table_of_stores_shows_what_clients_did() {
    check_stores(&[&TestNode::configured(TEAMS)]);
    let node = TestNode::configured(&format!("cache: {{ max_memory: 512KB }}\n{TEAMS}"));
    let page = node.cli(&["stores"]).stdout;
    assert!(["scaled down", "budget share ", " KB of 1 MB"].iter().all(|it| page.contains(it)), "{page}");
}

#[test]
fn text_is_an_option_only_as_the_last_word() {
    let node = TestNode::configured("stores:\n  - name: default\n  - name: text\n");
    let mut client = node.client();
    client.run("SET TEXT v");
    for (command, part) in [
        ("WHY TEXT", "Bulk(b\"present\")"),
        ("WHY TEXT TEXT", "exists and has no TTL"),
        ("WHY k JSON", "ERR syntax error"),
        ("WHY k TEXT TEXT", "ERR syntax error"),
        ("PREFIXES STORE text", "Bulk(b\"prefixes\")"),
        ("PREFIXES STORE text TEXT", "No key patterns found."),
        ("QUEUES STORE text", "Bulk(b\"queues\")"),
        ("QUEUES TEXT COUNT 1", "ERR syntax error, TEXT must be the last argument"),
        ("STORE LIST NODE text", "ERR syntax error, try STORE LIST"),
        ("CLIENT COSTS BY text", "ERR BY must be"),
        ("DIAGNOSE NODE text", "ERR no such node"),
        ("DIAGNOSE SINCE text", "ERR since must be"),
        ("DIAGNOSE UNMUTE big-value text", "0"),
    ] {
        let reply = client.text(command);
        assert!(reply.contains(part), "{command}: {reply}");
    }
}

#[test]
fn lines_escape_keys_and_obey_the_acl_rules() {
    let node = TestNode::configured("stores:\n  - name: default\n  - name: second\n");
    let (mut client, key) = (node.client(), b"k\r\n+OK\x1b\xff".as_slice());
    client.run("CLIENT SETNAME billing");
    client.command(&[b"SET", key, b"v"]);
    assert_eq!(
        lines(&client.command(&[b"WHY", key, b"TEXT"]))[0],
        r#""k\r\n+OK\x1b\xff" exists and has no TTL."#
    );
    assert!(node.cli(&["why", "../a b?\n"]).stdout.starts_with(r#""../a b?\n" does not exist"#));

    assert_eq!(client.text("ACL SETUSER app on nopass ~k* db=default +@read +prefixes"), "OK");
    assert_eq!(client.text("AUTH app x"), "OK");
    let page = lines(&client.command(&[b"WHY", key, b"TEXT"])).join("\n");
    assert!(page.contains("created") && !page.contains("billing") && !page.contains("127.0.0.1"), "{page}");
    for command in ["WHY other TEXT", "PREFIXES STORE second TEXT", "QUEUES TEXT", "DIAGNOSE TEXT"] {
        assert!(client.text(command).starts_with("NOPERM"), "{command}");
    }
}
