//! `QUEUES`, and the findings about queues, streams and locks.

use hypercache_test_support::{Client, TestNode, text, wait_for, wait_until, wire};
use serde_json::{Value, json};

use crate::support::costs::words;
use crate::support::counting::Metrics;

pub fn queues(node: &TestNode) -> Vec<Value> {
    node.get("/api/queues").json()["queues"].as_array().unwrap().clone()
}

pub fn queue(node: &TestNode, key: &str) -> Option<Value> {
    queues(node).into_iter().find(|queue| queue["key"] == key)
}

#[track_caller]
pub fn assert_has(row: &Value, expected: &Value) {
    for (field, value) in expected.as_object().unwrap() {
        assert_eq!(&row[field], value, "{field} in {row}");
    }
}

/// Runs commands that are separated by `; `.
pub fn run(client: &mut Client, commands: &str) {
    for command in commands.split("; ") {
        let reply = words(&client.run(command));
        assert!(!reply.starts_with("ERR") && !reply.starts_with("NOGROUP"), "{command}: {reply}");
    }
}

pub fn named(node: &TestNode, name: &str) -> Client {
    let mut client = node.client();
    run(&mut client, &format!("CLIENT SETNAME {name}"));
    client
}

/// Sends traffic to the first node, and checks that the last one reports it.
pub fn check_queues(nodes: &[&TestNode]) {
    let (mut producer, mut worker) = (nodes[0].client(), named(nodes[0], "worker"));
    let reporter = nodes.last().unwrap();
    worker.send(wire(&["BLPOP", "emails", "0"]));
    wait_until("the worker waits", || queue(reporter, "emails").is_some_and(|it| it["consumers"] == 1));
    run(&mut producer, "RPUSH emails a");
    assert_eq!(words(&worker.reply()), "emails a");
    run(&mut producer, "LPUSH {b}:wait 1 2 3 4 5; ZADD {b}:marker 0 0; ZADD {b}:completed 1 0");
    run(&mut producer, "LPUSH capped a; LTRIM capped 0 9; ZADD scores 1 a; XADD log MAXLEN 9 * a b");
    run(&mut producer, "XGROUP CREATE orders billing $ MKSTREAM; XADD orders * a 1; XADD orders * a 2");
    let script = "return redis.call('RPOPLPUSH', '{b}:wait', '{b}:active')";
    assert_eq!(text(&worker.command(&["EVAL", script, "1", "{b}:meta"])), "1");
    run(&mut worker, "BZPOPMIN {b}:marker 1; MULTI; RPOP {b}:wait 2; EXEC");
    run(&mut worker, "XREADGROUP GROUP billing ada COUNT 1 STREAMS orders >");
    let found = wait_for("all queues are listed", || Some(queues(reporter)).filter(|it| it.len() >= 4));
    let mut keys: Vec<_> = found.iter().map(|queue| queue["key"].as_str().unwrap()).collect();
    keys.sort_unstable();
    assert_eq!(keys, ["emails", "orders", "{b}:active", "{b}:wait"]);
    for (key, expected) in [
        ("emails", json!({ "type": "list", "depth": 0, "role": "work" })),
        ("{b}:wait", json!({ "depth": 2, "backlog": 2, "groups": [] })),
        ("orders", json!({ "type": "stream", "depth": 2, "backlog": 1 })),
    ] {
        let row = found.iter().find(|queue| queue["key"] == key).unwrap();
        assert_has(row, &expected);
        let consumer = row["last_consumer"].as_str().unwrap();
        assert!(consumer.starts_with("127.0.0.1:") && consumer.ends_with(" (worker)"), "{row}");
    }
    let group = &queue(reporter, "orders").unwrap()["groups"][0];
    assert_has(group, &json!({ "name": "billing", "lag": 1, "pending": 1, "consumers": 1, "lost": 0 }));
    let label = found[0]["label"].as_str().unwrap();
    let metric = |name: &str| nodes.iter().map(|node| Metrics::of(node).sum(name, &[label])).sum::<f64>();
    let totals = ["depth", "added_total", "consumed_total"].map(|it| metric(&format!("queue_{it}")));
    assert_eq!(totals, [2.0, 5.0, 3.0]);
    assert_eq!(label, "{b}:wait");
    let reply = words(&reporter.client().run("QUEUES STORE default COUNT 1"));
    assert!(reply.starts_with("queues store default key {b}:wait ") && !reply.contains("orders"), "{reply}");
}
