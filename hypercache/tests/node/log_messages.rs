//! What the log lines of a real node say, and how long they can be.

use hypercache_test_support::{TestNode, wait_for};
use serde_json::Value;

use crate::support::cluster::routine::unsharded;
use crate::support::telemetry::{Collector, attribute};

fn line(node: &TestNode, stream: &str, field: &str, value: &str) -> Value {
    wait_for(value, || node.lines(stream).into_iter().find(|line| line[field] == value))
}

fn message(line: &Value) -> &str {
    line["message"].as_str().unwrap()
}

#[test]
fn a_message_names_its_subject_and_no_key_or_value() {
    let node = TestNode::configured("telemetry:\n  log:\n    command_log: all\n");
    let mut client = node.client();
    for command in
        ["CLIENT SETNAME check\"out", "STORE CREATE sessions", "SELECT sessions", "SET secret secret"]
    {
        client.command(&Vec::from_iter(command.split(' ')));
    }
    assert!(client.text("LPUSH secret secret").starts_with("WRONGTYPE"));
    node.get("/api/cache/secret");

    let created = line(&node, "audit", "event.action", "store-created");
    assert_eq!(message(&created), "Store sessions was created by user default");
    let set = line(&node, "command", "db.operation.name", "SET");
    let took = message(&set).strip_prefix("SET by check\"out took ").unwrap();
    let (number, unit) = took.strip_suffix(" in store sessions").unwrap().split_once(' ').unwrap();
    let unit_ns = [("us", 1e3), ("ms", 1e6), ("s", 1e9)].into_iter().find(|it| it.0 == unit).unwrap().1;
    let ratio = number.parse::<f64>().unwrap() * unit_ns / set["event.duration"].as_f64().unwrap();
    assert!((0.9..1.1).contains(&ratio), "{set}");
    assert_eq!(
        message(&line(&node, "command", "db.operation.name", "LPUSH")),
        "LPUSH by check\"out failed in store sessions: WRONGTYPE Operation against a key holding the wrong kind of value"
    );
    let request = line(&node, "command", "url.path", "/api/cache/{key}");
    let text = message(&request);
    assert!(
        text.starts_with("GET /api/cache/{key} by 127.0.0.1:") && text.contains(" returned 404 in "),
        "{text}"
    );
    for line in ["node", "audit", "command"].into_iter().flat_map(|stream| node.lines(stream)) {
        assert!(!message(&line).contains("secret"), "{line}");
    }
}

#[test]
fn long_text_from_a_client_is_cut_in_lines_and_spans() {
    let collector = Collector::start();
    let node = TestNode::start_with(|command| {
        command.env("OTEL_EXPORTER_OTLP_ENDPOINT", collector.endpoint());
    });
    let (user, text) = ("u".repeat(40_001), "t".repeat(50_000));
    let mut client = node.client();
    client.command(&["ACL", "SETUSER", &user, "on", ">password", "+@all", "~*"]);
    client.command(&["AUTH", &user, "password"]);
    client.command(&["EVAL", "redis.log(redis.LOG_WARNING, ARGV[1])", "0", &text]);
    client.command(&["FCALL", &text, "0"]);

    let cut = &user[..1024];
    assert_eq!(line(&node, "audit", "event.action", "user-changed")["user.target.name"], cut);
    assert_eq!(line(&node, "node", "event.action", "script-warned")["hypercache.script.text"], text[..1024]);
    assert_eq!(line(&node, "command", "db.operation.name", "FCALL")["user.name"], cut);
    for line in ["node", "audit", "command"].into_iter().flat_map(|stream| node.lines(stream)) {
        assert!(line.to_string().len() < 5000 && message(&line).len() <= 512, "{line}");
    }
    let span =
        wait_for("the span has arrived", || collector.spans().into_iter().find(|it| it.name == "FCALL"));
    assert_eq!(attribute(&span, "user.name"), cut);
    assert!(span.attributes.iter().all(|it| attribute(&span, &it.key).len() <= 1024), "{span:?}");
}

#[test]
fn a_refused_request_is_no_error_of_any_node() {
    let mut cluster = unsharded("disabled").start();
    for node in cluster.running() {
        wait_for("the index is refused", || {
            let reply = node.client().try_text("FT.CREATE products SCHEMA name TAG");
            reply.filter(|reply| reply.contains("already exists"))
        });
        wait_for("the flush is refused", || {
            node.client().try_text("FLUSHDB SOON").filter(|reply| reply.contains("syntax error"))
        });
    }
    let logs = Vec::from_iter(cluster.running().map(|node| node.log("node")));
    cluster.stop_all();
    for log in logs {
        let text = std::fs::read_to_string(log).unwrap();
        assert!(text.contains("node-stopped"), "{text}");
        // A busy machine can cause other errors.
        assert!(!text.contains("already exists") && !text.contains("syntax error"), "{text}");
    }
}

#[test]
fn an_error_shows_no_key_or_value_of_its_command() {
    let node = TestNode::configured("telemetry:\n  log:\n    command_log: all\n");
    let mut client = node.client();
    let commands: [&[&str]; 6] = [
        &["XREADGROUP", "GROUP", "g", "c", "STREAMS", "o'secret", ">"],
        &["XINFO", "CONSUMERS", "a' secret", "b` secret"],
        &["NOSUCH", "it's", "secret"],
        &["EVAL", "return redis.error_reply('no such user ' .. KEYS[1])", "1", "secret"],
        &["EVAL", "return redis.error_reply(string.upper(ARGV[1]) .. ' is wrong')", "0", "secret"],
        &["EVAL_RO", "error(ARGV[1])", "0", "secret"],
    ];
    for command in commands {
        client.command(command);
    }
    let failed = wait_for("every error is logged", || {
        let lines = node.lines("command").into_iter().filter(|line| line["event.outcome"] == "failure");
        Some(Vec::from_iter(lines)).filter(|lines| lines.len() == commands.len())
    });
    for line in failed {
        assert!(
            !line.to_string().to_lowercase().contains("secret") && !message(&line).contains("  "),
            "{line}"
        );
    }
}
