//! The `TEXT` option, and the subcommands that print the same lines.

use hypercache_resp::frame::Frame;
use hypercache_test_support::{TestNode, text, wait_until};
use serde_json::json;

#[track_caller]
pub fn lines(reply: &Frame) -> Vec<String> {
    let Frame::Array(lines) = reply else { panic!("{reply:?}") };
    assert!(lines.iter().all(|line| matches!(line, Frame::Simple(_))), "{reply:?}");
    lines.iter().map(text).collect()
}

/// The lines of a command over RESP2, RESP3 and `/api/command`, and those of a subcommand.
pub fn pages(node: &TestNode, command: &str, subcommand: &str) -> Vec<String> {
    let (mut client, words) = (node.client(), Vec::from_iter(command.split(' ').chain(["TEXT"])));
    let resp2 = lines(&client.command_when_served(&words));
    client.run("HELLO 3");
    let resp3 = lines(&client.command_when_served(&words));
    let response = node.request("POST", "/api/command").json(&json!(words).to_string()).send().json();
    let http: Vec<String> = serde_json::from_value(response["result"].clone()).unwrap();
    let cli = node.cli(&Vec::from_iter(subcommand.split(' ')));
    assert!(matches!(cli.code, Some(0 | 3)), "{}", cli.text());
    [resp2, resp3, http].map(|lines| lines.join("\n")).into_iter().chain([cli.stdout]).collect()
}

pub fn check_reports(nodes: &[&TestNode]) {
    let mut client = nodes[0].client();
    client.text_when_served("CLIENT SETNAME billing");
    for line in
        ["SET bill:1 x EX 360000", "SET bill:2 x", "DEL bill:2", "RPUSH queue:mail a b c", "LPOP queue:mail"]
    {
        client.text_when_served(line);
    }
    for node in nodes {
        for (command, subcommand, part) in [
            ("WHY bill:1", "why bill:1", "\"bill:1\" exists and expires in 4 d 4 h.\n"),
            ("WHY bill:2", "why bill:2 --store 0", " by billing at 127.0.0.1:"),
            ("PREFIXES BY writes", "prefixes --by writes", "\nPATTERN  "),
            ("QUEUES COUNT 1", "queues --count 1", "queue:mail has a backlog of 2 entries"),
            ("CLIENT COSTS BY NAME", "clients --by name", "\nbilling  "),
            ("DIAGNOSE", "diagnose", " found"),
            ("DIAGNOSE SINCE 1h", "diagnose --since 1h", "\nPeriod: "),
            ("DIAGNOSE COMPARE", "diagnose --compare", "\nBaseline: "),
        ] {
            wait_until(&format!("{command} TEXT has {part}"), || {
                pages(node, command, subcommand).iter().all(|page| page.contains(part))
            });
        }
        let mut client = node.client();
        client.run("MULTI");
        client.run("WHY bill:2 text");
        let Frame::Array(replies) = client.run("EXEC") else { panic!("the transaction failed") };
        assert!(lines(&replies[0])[0].starts_with("\"bill:2\" was deleted "), "{replies:?}");
    }
}
