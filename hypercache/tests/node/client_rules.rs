//! Temporary client rules, over RESP and HTTP, on a standalone node and in a cluster.

use std::time::Instant;

use hypercache_test_support::{
    Client, Cluster, STABLE_LEADERS, TestNode, temp_dir, text, wait_for, wait_until, wire,
};
use serde_json::{Value, json};

use crate::telemetry_support::{Collector, attribute, value_of};

const REFUSAL: &str = "NOPERM this command is refused by the temporary rule 'r'";

fn named(node: &TestNode, name: &str) -> Client {
    let mut client = node.client();
    assert_eq!(client.text_when_served(&format!("CLIENT SETNAME {name}")), "OK");
    client
}

fn rules(node: &TestNode) -> Vec<Value> {
    node.get("/api/rules").json()["rules"].as_array().unwrap().clone()
}

fn count(node: &TestNode, field: &str) -> u64 {
    rules(node)[0][field].as_u64().unwrap()
}

fn pipeline(client: &mut Client, lines: &[&str]) -> Vec<String> {
    client.send(lines.iter().flat_map(|line| wire(&line.split(' ').collect::<Vec<_>>())).collect::<Vec<_>>());
    lines.iter().map(|_| text(&client.reply())).collect()
}

/// Sets a rule through the first node, and checks that every node refuses commands without running part of a
/// transaction.
fn check_denial(nodes: &[&TestNode]) {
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
fn check_limits(nodes: &[&TestNode]) {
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

#[test]
fn rules_refuse_and_delay_on_a_standalone_node() {
    let node = TestNode::start();
    check_denial(&[&node]);
    check_limits(&[&node]);
}

#[test]
fn rules_hold_on_every_node_and_survive_a_failover_and_a_restart() {
    let mut cluster =
        Cluster::builder().factor(3).sharded(false).persistence("aof").yaml(STABLE_LEADERS).start();
    let leader = cluster.leader_of("default", 0);
    let nodes: Vec<_> = (0..3).map(|offset| &cluster[(leader + offset) % 3]).collect();
    check_denial(&nodes);
    check_limits(&nodes);
    let other = (leader + 1) % 3;
    cluster[other].query("RULE SET old COMMANDS dbsize DENY FOR 1h");
    cluster.fail_over(leader);
    let mut admin = cluster[other].client();
    admin.text_when_served("RULE SET r COMMANDS keys DENY FOR 1h");
    assert_eq!(admin.text_when_served("RULE DEL old"), "1");
    // The node that was down learns of both changes before it serves a command.
    cluster.start(leader);
    assert_eq!(cluster[leader].client().text_when_served("KEYS *"), REFUSAL);
    cluster.stop_all();
    cluster.start_all();
    for node in cluster.running() {
        assert_eq!(node.client().text_when_served("KEYS *"), REFUSAL);
        assert!(node.client().text_when_served("DBSIZE").parse::<u32>().is_ok());
    }
}

#[test]
fn a_standalone_node_without_persistence_keeps_its_rules_until_they_end() {
    let directory = temp_dir();
    let start = || TestNode::start_in(&directory, |_| {});
    let mut node = start();
    for rule in ["r COMMANDS keys DENY FOR 1h", "deleted COMMANDS get DENY FOR 1h"] {
        node.query(&format!("RULE SET {rule}"));
    }
    assert_eq!(node.query("RULE DEL deleted"), "1");
    let until = count(&node, "until");
    node.kill();
    let mut node = start();
    assert_eq!(
        (node.query("KEYS *").as_str(), rules(&node).len(), count(&node, "until")),
        (REFUSAL, 1, until)
    );
    node.query("RULE SET r COMMANDS keys DENY FOR 1");
    assert_eq!(node.wait_for_event("rule-expired")["hypercache.rule.name"], "r");
    assert_eq!((node.query("KEYS *").as_str(), rules(&node).len()), ("", 0));

    node.kill();
    let file = directory.path().join("data/node-1/client-rules.json");
    assert!(file.exists());
    std::fs::write(&file, "[{").unwrap();
    let node = start();
    node.wait_for_event("rule-load-failed");
    std::fs::create_dir(file.with_extension("json.new")).unwrap();
    let reply = node.query("RULE SET r COMMANDS keys DENY FOR 1h");
    assert!(reply.starts_with("ERR the change is in force, but a restart would undo it"), "{reply}");
    assert_eq!(node.query("KEYS *"), REFUSAL);
}

#[test]
fn an_invalid_or_broad_rule_changes_nothing() {
    let node = TestNode::start();
    let mut client = node.client();
    for (rule, error) in [
        ("r RATE 1 FOR 1h", "would match every command of every client"),
        ("r NAME * RATE 1 FOR 1h", "NAME would match every client"),
        ("r NAME ?** RATE 1 FOR 1h", "NAME would match every client"),
        ("r HOST 0.0.0.0/0 RATE 1 FOR 1h", "HOST would match every client"),
        ("r HOST 10.0.0.1:6379 RATE 1 FOR 1h", "HOST must be an IP address"),
        ("r USER default DENY FOR 1h", "DENY needs COMMANDS or PREFIX"),
        ("r USER nobody RATE 1 FOR 1h", "USER names no existing user"),
        ("r COMMANDS key DENY FOR 1h", "unknown command 'key'"),
        ("r COMMANDS get, DENY FOR 1h", "unknown command ''"),
        ("r COMMANDS get set DENY FOR 1h", "syntax error at 'SET'"),
        ("r COMMANDS multi DENY FOR 1h", "no rule applies to 'multi'"),
        ("r COMMANDS rule|del DENY FOR 1h", "no rule applies to 'rule|del'"),
        ("r COMMANDS keys PREFIX a DENY FOR 1h", "'keys' has no keys"),
        ("r PREFIX user:* DENY FOR 1h", "omit the final *"),
        ("r PREFIX a PREFIX b DENY FOR 1h", "PREFIX is given twice"),
        ("r PREFIX a FOR 1h", "exactly one of DENY, RATE and CPU"),
        ("r PREFIX a DENY RATE 1 FOR 1h", "exactly one of DENY, RATE and CPU"),
        ("r PREFIX a RATE 0 FOR 1h", "RATE must be between"),
        ("r PREFIX a RATE inf FOR 1h", "RATE must be"),
        ("r PREFIX a RATE fast FOR 1h", "RATE must be a number"),
        ("r PREFIX a CPU 101% FOR 1h", "CPU must be between"),
        ("r PREFIX a DENY", "needs a duration"),
        ("r PREFIX a DENY FOR", "FOR needs a value"),
        ("r PREFIX a DENY FOR 0", "between one second and seven days"),
        ("r PREFIX a DENY FOR 18446744073709551615", "between one second and seven days"),
        ("a/b PREFIX a DENY FOR 1h", "the name of a rule"),
    ] {
        let reply = client.text(&format!("RULE SET {rule}"));
        assert!(reply.starts_with("ERR ") && reply.contains(error), "{rule}: {reply}");
    }
    for body in
        [json!({ "action": "rate", "prefix": "a", "seconds": 9 }), json!({ "action": "deny", "seconds": 9 })]
    {
        assert_eq!(node.request("PUT", "/api/rules/r").json(&body.to_string()).send().status, 400, "{body}");
    }
    client.query("ACL SETUSER tenant on >secret +@all ~own:*;ACL SETUSER app on >secret +@all -@admin ~*");
    for user in ["tenant", "app"] {
        for command in ["SET r PREFIX own: DENY FOR 1h", "LIST", "DEL r"] {
            assert!(
                node.query(&format!("AUTH {user} secret;RULE {command}")).starts_with("NOPERM"),
                "{user} {command}"
            );
        }
        assert_eq!(node.request("GET", "/api/rules").basic_auth(user, "secret").send().status, 403);
    }
    assert_eq!(client.query("RULE LIST TEXT"), "No rule is in force.");
    let replies = Vec::from_iter(
        (0..65).map(|number| client.text(&format!("RULE SET r{number} PREFIX a DENY FOR 1h"))),
    );
    assert!(
        !replies[63].starts_with("ERR") && replies[64].starts_with("ERR 64 rules exist already"),
        "{replies:?}"
    );
}

#[test]
fn a_rule_spares_replication_monitoring_and_background_jobs() {
    let node = TestNode::start();
    let mut client = node.client();
    client.query("SET job:1 v;SET job:2 v");
    client.text("RULE SET r HOST 127.0.0.1 COMMANDS del,unlink,scan,dump,dbsize,info,get DENY FOR 1h");
    let statuses =
        ["/metrics", "/stats", "/api/cache/job:1"].map(|path| node.request("GET", path).send().status);
    assert_eq!(statuses, [200, 200, 403]);
    client.text("BULK DELETE MATCH job:*");
    wait_until("the job has deleted the keys", || client.text("EXISTS job:1 job:2") == "0");
    client.text("RULE SET r HOST 127.0.0.1 RATE 0.1 FOR 1h");
    let mut replica = node.client();
    assert_eq!(
        pipeline(&mut replica, &["PING", "REPLCONF capa eof", "SELECT 0", "CLIENT SETNAME a"]),
        ["PONG", "OK", "OK", "OK"]
    );
    assert!(replica.text("PSYNC ? -1").starts_with("FULLRESYNC"));
    client.run("DIAGNOSE");
    assert_eq!([count(&node, "matched"), count(&node, "connections")], [0, 1]);
}

#[test]
fn a_rule_is_audited_and_has_metrics_logs_and_spans() {
    let collector = Collector::start();
    let node = TestNode::start_with(|command| {
        command.args(["--otlp-endpoint", &collector.endpoint(), "--command-log", "all"]);
        command.env("HYPERCACHE_TRACING_MODE", "all");
    });
    let mut client = node.client();
    client.text("RULE SET r PREFIX card:4111 DENY FOR 1h");
    client.text("RULE SET slow COMMANDS strlen RATE 0.1 FOR 1h");
    assert_eq!(client.text("GET card:4111"), REFUSAL);
    wait_until("a command is delayed", || client.text("STRLEN k") == "0" && rules(&node)[1]["delayed"] != 0);
    let set = node.wait_for_event("rule-set");
    assert!(set["user.name"] == "default" && !set.to_string().contains("4111"), "{set}");
    let page = node.metrics();
    assert_eq!(
        value_of(&page, r#"hypercache_client_rule_refused_total{rule="r",action="deny",dry_run="false"}"#),
        1.0
    );
    let delay = r#"hypercache_client_rule_delay_seconds_total{rule="slow",action="rate",dry_run="false"}"#;
    assert!(value_of(&page, delay) > 0.0);
    let spans = wait_for("the spans have arrived", || {
        Some(collector.spans()).filter(|spans| spans.iter().any(|span| span.name == "rule.wait"))
    });
    let wait = spans.iter().find(|span| span.name == "rule.wait").unwrap();
    wait_until("both commands name their rules", || {
        let spans = collector.spans();
        let delayed = spans.iter().find(|span| span.span_id == wait.parent_span_id);
        let refused = spans.iter().find(|span| span.name == "GET");
        [delayed, refused].map(|span| span.map(|span| attribute(span, "hypercache.rule.name")))
            == [Some("slow".to_owned()), Some("r".to_owned())]
    });
    let table = client.query("RULE LIST TEXT");
    assert!(table.starts_with("2 rules are in force.") && table.contains("PREFIX card:4111"), "{table}");
    client.text("RULE DEL r");
    node.wait_for_event("rule-deleted");
    node.wait_for_event("rule-applied");
}

#[test]
fn a_consumer_that_leaves_while_it_is_delayed_takes_no_job() {
    let node = TestNode::start();
    let (mut admin, mut worker) = (node.client(), named(&node, "worker"));
    assert_eq!(admin.text("RPUSH jobs first"), "1");
    admin.text("RULE SET r NAME worker RATE 0.1 FOR 1h");
    assert_eq!(worker.text("GET k"), "(nil)");
    // The node finds the commands and the end of the input together.
    node.freeze();
    worker.send([wire(&["SET", "k", "v"]), wire(&["BLPOP", "jobs", "0"])].concat());
    drop(worker);
    node.resume();
    wait_until("the worker has left", || count(&node, "connections") == 0);
    assert_eq!([admin.text("GET k"), admin.text("LLEN jobs")], ["v", "1"]);
}

#[test]
fn rules_work_on_a_full_node() {
    let node = TestNode::start();
    let mut client = node.client();
    client.query("CONFIG SET maxmemory 2mb maxmemory-policy noeviction value-compression no");
    let value = "v".repeat(10_000);
    let refusal =
        (0..).map(|number| client.text(&format!("SET k{number} {value}"))).find(|reply| reply != "OK");
    assert!(refusal.unwrap().starts_with("OOM"));
    assert_eq!(client.text("RULE SET r PREFIX k DENY FOR 1h"), "1");
    assert_eq!([client.text("SET k0 v"), client.text("DEL k0 k1 k2")], [REFUSAL, "3"]);
    assert_eq!((count(&node, "refused"), client.text("RULE DEL r").as_str()), (1, "1"));
    assert_eq!(client.text("SET k0 v"), "OK");
}
