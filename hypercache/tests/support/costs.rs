//! `PREFIXES`, `CLIENT COSTS` and `DIAGNOSE`. `cluster::views` runs the same checks in a cluster.

use hypercache_resp::frame::Frame;
use hypercache_test_support::{Client, TestNode, text, wait_for, wait_until, wire};
use serde_json::{Value, json};

use crate::support::counting::Metrics;

pub fn get(node: &TestNode, path: &str) -> Value {
    node.get(path).json()
}

/// A reply's strings and numbers, separated by spaces.
pub fn words(reply: &Frame) -> String {
    match reply {
        Frame::Array(items) => items.iter().map(words).collect::<Vec<_>>().join(" "),
        other => text(other),
    }
}

/// The row of a report whose field has this value.
pub fn find(node: &TestNode, path: &str, list: &str, (field, value): (&str, &str)) -> Option<Value> {
    get(node, path)[list].as_array().unwrap().iter().find(|row| row[field] == value).cloned()
}

pub fn prefix(node: &TestNode, pattern: &str) -> Value {
    find(node, "/api/prefixes", "prefixes", ("prefix", pattern)).unwrap_or_else(|| panic!("no {pattern}"))
}

pub fn pipeline(client: &mut Client, lines: impl Iterator<Item = String>) {
    super::client_rules::pipeline(client, &Vec::from_iter(lines));
}

#[track_caller]
pub fn assert_has(row: &Value, expected: &Value) {
    for (field, value) in expected.as_object().unwrap() {
        assert_eq!(&row[field], value, "{field} in {row}");
    }
}

pub fn metric(nodes: &[&TestNode], name: &str, labels: &[&str]) -> f64 {
    nodes.iter().map(|node| Metrics::of(node).sum(name, labels)).sum()
}

/// Sends traffic to the first node, and checks that the last one reports it exactly.
pub fn check_prefixes(nodes: &[&TestNode]) {
    let (mut client, reporter) = (nodes[0].client(), nodes.last().unwrap());
    pipeline(&mut client, (0..200).map(|n| format!("SET user:{n}:profile {}", "x".repeat(400))));
    pipeline(&mut client, (0..100).map(|n| format!("SET page/{n} x{}", if n < 75 { " EX 900" } else { "" })));
    pipeline(&mut client, (0..10).map(|n| format!("DEL page/{n}")));
    pipeline(&mut client, (0..120).map(|n| format!("MGET user:{n}:profile page/{n}")));
    let page = json!({
        "keys": 90, "reads": 120, "writes": 110, "hits": 90, "misses": 30, "hit_ratio": 0.75, "no_ttl_ratio": 0.2778,
        "misses_by_reason": { "never_seen": 20, "deleted": 10, "expired": 0, "evicted": 0 },
    });
    wait_until("the census has the keys", || prefix(reporter, "page/*")["keys"] == 90);
    assert_has(&prefix(reporter, "page/*"), &page);
    let users = prefix(reporter, "user:*:profile");
    assert_has(
        &users,
        &json!({ "keys": 200, "reads": 120, "writes": 200, "hit_ratio": 1.0, "no_ttl_ratio": 1.0 }),
    );
    assert!(users["errors"].as_object().unwrap().values().all(|error| *error == 0.0), "{users}");
    assert!((80_000..200_000).contains(&users["memory_bytes"].as_u64().unwrap()), "{users}");
    assert!(users["transferred_bytes"].as_u64() > Some(80_000) && users["cpu_seconds"].as_f64() > Some(0.0));
    let memory = metric(nodes, "prefix_memory_bytes", &["user:*:profile"]);
    assert!((memory - users["memory_bytes"].as_f64().unwrap()).abs() <= 3.0, "{memory} and {users}");
    assert_eq!(metric(nodes, "prefix_misses_total", &["page/*", "deleted"]), 10.0);
    let top = words(&client.run("PREFIXES STORE default BY misses COUNT 1"));
    assert!(top.contains("prefix page/* keys 90 memory-bytes") && !top.contains("user:"), "{top}");
}

/// Checks that the last node reports the roles and writers of commands and scripts that the first one has received.
pub fn check_roles(nodes: &[&TestNode]) {
    let (mut client, reporter) = (nodes[0].client(), nodes.last().unwrap());
    assert_eq!(client.text("CLIENT SETNAME shop"), "OK");
    let lock = "local key = KEYS[1] .. ':held' redis.call('SET', key, 'me', 'NX', 'PX', 5000) redis.call('DEL', key)";
    for number in 0..30 {
        client.command(&["EVAL", lock, "1", &format!("{{seat:{number}}}")]);
        assert_eq!(client.text(&format!("HSET invoice:{number} total 5")), "1");
    }
    let writers = json!([{ "client": "shop", "host": "127.0.0.1", "share": 1.0 }]);
    assert_has(&prefix(reporter, "{seat:*}:held"), &json!({ "role": "lock", "writers": writers }));
    assert_has(
        &prefix(reporter, "invoice:*"),
        &json!({ "role": "durable", "role_pinned": false, "writers": writers }),
    );
    assert_eq!(client.text("CONFIG SET prefix-roles inv*=cache"), "OK");
    wait_until("the role is pinned", || prefix(reporter, "invoice:*")["role"] == "cache");
    assert_eq!(prefix(reporter, "invoice:*")["role_pinned"], true);
}

/// Checks that a client's commands count once, wherever they run and after it has left.
pub fn check_clients(nodes: &[&TestNode]) {
    let (name, reporter) = (r#"bill"ing\{x}"#, nodes.last().unwrap());
    let lines = |n| [format!("SET bill:{n} x"), format!("LPUSH bill:{n} x"), format!("GET bill:{n}")];
    for node in nodes {
        let mut client = node.client();
        pipeline(
            &mut client,
            [format!("CLIENT SETNAME {name}"), "CLIENT SETINFO LIB-NAME lib".to_owned()].into_iter(),
        );
        pipeline(&mut client, (0..20).flat_map(lines));
    }
    let count = nodes.len();
    let row = wait_for("all commands are counted", || {
        find(reporter, "/api/clients", "clients", ("name", name)).filter(|row| row["commands"] == 62 * count)
    });
    assert_has(&row, &json!({ "user": "default", "library": "lib", "errors": 20 * count }));
    assert!(row["received_bytes"].as_u64() > Some(1800) && row["cpu_seconds"].as_f64() > Some(0.0), "{row}");
    let library = find(reporter, "/api/clients?by=library", "clients", ("library", "lib")).unwrap();
    assert_has(&library, &json!({ "name": null, "commands": 62 * count }));
    assert_eq!(metric(nodes, "client_errors_total", &[r#"bill\"ing\\{x}"#, "lib"]), 20.0 * count as f64);
    nodes[0].get("/api/cache/over-http");
    assert!(find(reporter, "/api/clients", "clients", ("library", "http")).is_some());
}

pub fn diagnose(node: &TestNode) -> (String, Option<i32>) {
    let outcome = node.cli(&["diagnose"]);
    (outcome.stdout, outcome.code)
}

/// Plants the incidents that need no sustained load. `scripts/test.sh diagnosis-drill` plants all of them.
pub fn check_findings(nodes: &[&TestNode]) {
    let (mut client, reporter) = (nodes[0].client(), nodes.last().unwrap());
    let finding = |kind| find(reporter, "/api/diagnose", "findings", ("kind", kind));
    assert_eq!((finding("big-value"), finding("stampede")), (None, None));
    assert_eq!(text(&client.command(&["SET", "report:\u{1b}[2J", &"x".repeat(16 << 20)])), "OK");
    assert_eq!(wait_for("the big value is found", || finding("big-value"))["culprit"], r"report:\x1b[2J");

    let mut herd: Vec<_> = (0..40).map(|_| nodes[0].client()).collect();
    // Connections are set up before the burst, whose misses must be close in time.
    herd.iter_mut().for_each(|client| assert_eq!(client.text("PING"), "PONG"));
    assert_eq!(client.text("SET front:page old PX 1"), "OK");
    wait_until("the key has expired", || client.text("GET front:page") == "(nil)");
    herd.iter_mut().for_each(|client| client.send(wire(&["GET", "front:page"])));
    herd.iter_mut().for_each(|client| assert_eq!(text(&client.reply()), "(nil)"));
    assert_eq!(client.text("SET front:page new"), "OK");
    assert_has(
        &wait_for("the stampede is found", || finding("stampede")),
        &json!({ "culprit": "front:page" }),
    );
    let (page, status) = diagnose(reporter);
    assert!(page.contains("\n[warning] ") && page.contains("stampede: front:page (store default)"), "{page}");
    assert_eq!(status, Some(3));
}
