//! Temporary client rules, over RESP and HTTP, on a standalone node and in a cluster.

use std::time::Instant;

use hypercache_test_support::{Client, TestNode, text, wait_until, wire};
use serde_json::{Value, json};

pub const REFUSAL: &str = "NOPERM this command is refused by the temporary rule 'r'";

pub fn named(node: &TestNode, name: &str) -> Client {
    let mut client = node.client();
    assert_eq!(client.text_when_served(&format!("CLIENT SETNAME {name}")), "OK");
    client
}

pub fn rules(node: &TestNode) -> Vec<Value> {
    node.get("/api/rules").json()["rules"].as_array().unwrap().clone()
}

pub fn count(node: &TestNode, field: &str) -> u64 {
    rules(node)[0][field].as_u64().unwrap()
}

pub fn pipeline(client: &mut Client, lines: &[impl AsRef<str>]) -> Vec<String> {
    client.send(Vec::from_iter(lines.iter().flat_map(|it| wire(&Vec::from_iter(it.as_ref().split(' '))))));
    lines.iter().map(|_| text(&client.reply())).collect()
}

/// Sets a rule through the first node, and checks that every node refuses commands without running part of a
/// transaction.
pub fn check_denial(nodes: &[&TestNode]) {
    let (mut admin, mut clients) =
        (nodes[0].client(), Vec::from_iter(nodes.iter().map(|node| named(node, "batch-1"))));
    assert_eq!(admin.text_when_served("SET {t}:bad:1 v"), "OK");
    assert_eq!(admin.text("RULE SET r NAME batch-* PREFIX {t}:bad: DENY FOR 1h"), nodes.len().to_string());
    for client in &mut clients {
        assert_eq!(client.text("GET {t}:bad:1"), REFUSAL);
        let replies = pipeline(client, &["MULTI", "INCR {t}:good", "INCR {t}:bad:2", "EXEC", "GET {t}:good"]);
        assert_eq!([&replies[2], &replies[3][..9], &replies[4]], [REFUSAL, "EXECABORT", "(nil)"]);
        let script = "redis.call('incr',KEYS[1]);return(redis.call('get','{t}:bad:1'))";
        assert_eq!(client.text(&format!("EVAL {script} 2 {{t}}:good {{t}}:bad:1")), REFUSAL);
        assert_eq!(
            client.text(&format!("EVAL {script} 1 {{t}}:other")),
            "v",
            "a script that has started finishes"
        );
    }
    assert_eq!(admin.text("GET {t}:bad:1"), "v");
    assert_eq!(clients[0].text("DEL {t}:bad:1"), "1");
    let reporter = nodes[nodes.len() - 1];
    assert_eq!(count(reporter, "refused"), 3 * nodes.len() as u64);

    // A transaction that was queued before the rule runs whole.
    let client = clients.last_mut().unwrap();
    assert_eq!(pipeline(client, &["MULTI", "SET {t}:a 1", "SET {t}:b 1"]), ["OK", "QUEUED", "QUEUED"]);
    let body =
        json!({ "commands": ["SET", "scan"], "host": "127.0.0.0/8", "action": "deny", "seconds": 600 });
    reporter.request("PUT", "/api/rules/r").json(&body.to_string()).send().success();
    assert_eq!(client.query("EXEC"), "OK\nOK");
    for node in nodes {
        let put = node.request("PUT", "/api/cache/k").json(r#"{"value":"v"}"#).send();
        assert!(put.status == 403 && put.text().contains("rule 'r'"), "{}", put.text());
        assert_eq!(node.client().text("SET k v"), REFUSAL);
    }
    assert_eq!(reporter.request("DELETE", "/api/rules/r").send().json(), json!({ "removed": true }));
    assert_eq!([admin.text("SET k v"), admin.text("RULE DEL r")], ["OK", "0"]);
}

/// Limits a client of the last node. Only lower bounds of time are checked, which hold under any load.
pub fn check_limits(nodes: &[&TestNode]) {
    let node = nodes[nodes.len() - 1];
    let (mut admin, mut limited) = (nodes[0].client(), named(node, "batch-1"));
    admin.text("RULE SET r NAME batch-1 RATE 20 FOR 1h");
    let began = Instant::now();
    (1..=12).for_each(|number| assert_eq!(limited.text("INCR counter"), number.to_string()));
    assert!(began.elapsed().as_millis() >= 450, "{:?}", began.elapsed());
    assert_eq!(admin.text("INCR counter"), "13");
    assert_eq!([count(node, "matched"), count(node, "refused"), count(node, "over_limit")], [12, 0, 0]);

    // Each command of a long pipeline runs once and in order, even though that exceeds the rate limit.
    admin.text("RULE SET r NAME batch-1 RATE 0.1 FOR 1h");
    let replies = pipeline(&mut limited, &["INCR counter"; 200]);
    assert_eq!(replies, Vec::from_iter((14..214).map(|number: u32| number.to_string())));
    assert!(count(node, "matched") == 200 && count(node, "over_limit") > 190, "{:?}", rules(node));

    // The execution time counts also if the command is forwarded, and for HTTP.
    admin.text("RULE SET r COMMANDS eval,sort CPU 0.1 FOR 1h");
    let spin = ["EVAL", "for i = 1, 3000000 do end return 1", "1", "counter"];
    wait_until("the script is delayed", || {
        text(&limited.command(&spin)) == "1" && count(node, "delayed") > 0
    });
    wait_until("a request over HTTP is delayed", || {
        limited.command(&spin);
        let before = count(node, "delayed");
        node.request("POST", "/api/command").json(r#"["SORT", "nothing"]"#).send().success();
        count(node, "delayed") > before
    });
    assert_eq!(admin.text("RULE DEL r"), "1");
}

/// Reads the findings, and sets, lists and deletes a rule, over RESP and HTTP.
pub fn check_operator(node: &TestNode) {
    let mut admin = node.client();
    assert!(admin.query("DIAGNOSE").starts_with("status"));
    node.get("/api/diagnose").success();
    admin.text("RULE SET r SCRIPT first DENY FOR 1h");
    assert_eq!(rules(node)[0]["script"], "first");
    assert_eq!(node.request("DELETE", "/api/rules/r").send().json(), json!({ "removed": true }));
    let body = json!({ "script": "second", "action": "deny", "seconds": 600 });
    node.request("PUT", "/api/rules/r").json(&body.to_string()).send().success();
    assert!(admin.query("RULE LIST TEXT").contains("SCRIPT second"));
    assert_eq!(admin.text("RULE DEL r"), "1");
}

/// Operates every node during a pause and during an endless script, and stops that script from being called again.
pub fn check_while_busy(nodes: &[&TestNode]) {
    const ENDLESS: &str = "redis.call('keys', '*') while true do end";
    let (mut admin, mut caller) = (nodes[nodes.len() - 1].client(), nodes[0].client());
    for held in ["WRITE", "ALL"] {
        nodes.iter().for_each(|node| assert_eq!(node.query(&format!("CLIENT PAUSE 600000 {held}")), "OK"));
        nodes.iter().copied().for_each(check_operator);
        nodes.iter().for_each(|node| assert_eq!(node.query("CLIENT UNPAUSE"), "OK"));
    }
    assert_eq!(admin.text("CONFIG SET busy-reply-threshold 10"), "OK");
    let digest = text(&admin.command(&["SCRIPT", "LOAD", ENDLESS]));
    caller.send(wire(&["EVAL", ENDLESS, "0"]));
    wait_until("the script is overdue", || admin.text("PING").starts_with("BUSY"));
    nodes.iter().copied().for_each(check_operator);
    admin.text(&format!("RULE SET r SCRIPT {digest} DENY FOR 1h"));
    assert_eq!(admin.text("SCRIPT KILL"), "OK");
    assert!(text(&caller.reply()).contains("killed"));
    assert_eq!(
        [caller.text(&format!("EVALSHA {digest} 0")), text(&caller.command(&["EVAL", ENDLESS, "0"]))],
        [REFUSAL; 2]
    );
    assert_eq!([caller.text("EVAL return(7) 0"), admin.text("RULE DEL r")], ["7", "1"]);
}
