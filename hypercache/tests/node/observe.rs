//! `MONITOR`, the slow log, the latency monitor and client buffer limits.

use std::time::Duration;

use hypercache_test_support::{Client, TestNode, text, wait_for, wait_until, wire};

use crate::support::observe::info;

/// Polls `CLIENT LIST` until a line satisfies `wanted`.
fn listed(client: &mut Client, what: &str, wanted: impl Fn(&str) -> bool) -> String {
    wait_for(what, || client.text("CLIENT LIST").lines().find(|line| wanted(line)).map(str::to_owned))
}

/// A numeric field of a `CLIENT LIST` line.
fn number(line: &str, field: &str) -> u64 {
    let value = line.split(' ').find_map(|part| part.strip_prefix(field)?.strip_prefix('='));
    value.and_then(|value| value.parse().ok()).unwrap_or_else(|| panic!("{field} is not in {line}"))
}

#[test]
fn a_monitor_sees_other_clients_commands_without_secrets() {
    let node = TestNode::start();
    let (mut monitor, mut other) = (node.client(), node.client());
    assert_eq!(monitor.text("MONITOR"), "OK");
    listed(&mut other, "a monitor is listed", |line| line.contains(" flags=O "));
    other.send(
        [
            wire(&["SET", "a", "x\r\ny"]),
            wire(&["NONSENSE"]),
            wire(&["GET"]),
            wire(&["AUTH", "s3cret"]),
            wire(&["CONFIG", "GET", "port"]),
            wire(&["MULTI"]),
            wire(&["SELECT", "99"]),
            wire(&["GET", "a"]),
            wire(&["EXEC"]),
        ]
        .concat(),
    );
    (0..9).for_each(|_| drop(other.reply()));
    let seen: Vec<String> = (0..6)
        .map(|_| {
            let line = text(&monitor.reply());
            let (time, rest) = line.split_once(" [0 127.0.0.1:").unwrap_or_else(|| panic!("{line}"));
            assert!(time.split_once('.').is_some_and(|(_, micros)| micros.len() == 6), "{line}");
            rest.split_once("] ").unwrap().1.to_owned()
        })
        .collect();
    let wanted = [
        r#""SET" "a" "x\r\ny""#,
        r#""AUTH" "(redacted)""#,
        r#""MULTI""#,
        r#""SELECT" "99""#,
        r#""GET" "a""#,
        r#""EXEC""#,
    ];
    assert_eq!(seen, wanted, "admin and rejected commands are hidden");
    assert_eq!(monitor.text("GET a"), "ERR Replica can't interact with the keyspace");
    assert_eq!(monitor.text("RESET"), "RESET");
    assert_eq!(other.text("SET b 1"), "OK");
    assert_eq!(monitor.text("GET b"), "1", "RESET ends MONITOR");
}

#[test]
fn a_client_over_its_output_limit_is_disconnected_and_counted() {
    let node = TestNode::start();
    let (mut admin, mut lazy, mut subscriber) = (node.client(), node.client(), node.client());
    assert_eq!(
        text(&admin.command(&[
            "CONFIG",
            "SET",
            "client-output-buffer-limit",
            "pubsub 1mb 0 0 normal 4mb 0 0"
        ])),
        "OK"
    );
    assert_eq!(admin.text("SETRANGE big 33554431 x"), "33554432");
    lazy.run("CLIENT SETNAME lazy");
    lazy.send(wire(&["GET", "big"]));
    wait_until("the slow reader is disconnected", || !admin.text("CLIENT LIST").contains("name=lazy"));
    subscriber.run("SUBSCRIBE news");
    let payload = "x".repeat(100_000);
    wait_until("the subscriber is gone", || {
        admin.command(&["PUBLISH", "news", &payload]);
        !admin.text("CLIENT LIST").contains(" flags=P ")
    });
    assert_eq!(info(&mut admin, "client_output_buffer_limit_disconnections"), "2");
}

#[test]
fn a_soft_output_limit_applies_after_its_duration() {
    let node = TestNode::start();
    let (mut admin, mut lazy) = (node.client(), node.client());
    let set_limit = |admin: &mut Client, limit: &str| {
        assert_eq!(text(&admin.command(&["CONFIG", "SET", "client-output-buffer-limit", limit])), "OK");
    };
    set_limit(&mut admin, "normal 0 1mb 3600");
    admin.run("SETRANGE big 33554431 x");
    lazy.run("CLIENT SETNAME lazy");
    lazy.send(wire(&["GET", "big"]));
    let line = listed(&mut admin, "the output is buffered", |line| {
        line.contains("name=lazy") && number(line, "omem") > 1 << 20
    });
    assert!(line.contains(" events=rw ") && number(&line, "oll") == 1, "{line}");
    set_limit(&mut admin, "normal 0 1mb 1");
    wait_until("the slow reader is disconnected", || !admin.text("CLIENT LIST").contains("name=lazy"));
    assert_eq!(info(&mut admin, "client_output_buffer_limit_disconnections"), "1");
}

#[test]
fn the_largest_client_is_evicted_over_maxmemory_clients() {
    let node = TestNode::start();
    let (mut admin, mut small, mut large, mut spared) =
        (node.client(), node.client(), node.client(), node.client());
    small.run("CLIENT SETNAME small");
    spared.run("CLIENT SETNAME spared");
    assert_eq!(spared.text("CLIENT NO-EVICT ON"), "OK");
    large.run("CLIENT SETNAME large");
    for (client, megabytes) in [(&mut small, 1), (&mut large, 3), (&mut spared, 5)] {
        client.send(format!("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n${}\r\n", megabytes << 21));
        client.send(vec![b'x'; megabytes << 20]);
    }
    for (name, megabytes) in [("small", 1), ("large", 3), ("spared", 5)] {
        listed(&mut admin, "the input is buffered", |line| {
            line.contains(&format!(" name={name} ")) && number(line, "qbuf") >= megabytes << 20
        });
    }
    let limit = info(&mut admin, "mem_clients_normal").parse::<u64>().unwrap() - (1 << 20);
    assert_eq!(admin.text(&format!("CONFIG SET maxmemory-clients {limit}")), "OK");
    let left = admin.text("CLIENT LIST");
    assert!(
        left.contains("name=small") && left.contains("name=spared") && !left.contains("name=large"),
        "{left}"
    );
    assert!(large.has_ended());
    assert_eq!(info(&mut admin, "evicted_clients"), "1");
    assert_eq!(admin.text("CONFIG SET maxmemory-clients 0"), "OK");
}

#[test]
fn slow_commands_reach_the_slow_log_and_the_latency_monitor() {
    let node = TestNode::start_with(|command| {
        command.args(["--enable-debug-command", "local"]);
    });
    let mut client = node.client();
    client.run("CONFIG SET slowlog-log-slower-than 100000 latency-monitor-threshold 100");
    assert_eq!(client.text("DEBUG SLEEP 0.15"), "OK");
    // A busy machine can make any command slow, so the log may have further entries.
    let log = node.get("/api/slowlog").json()["commands"].take();
    let entries = log.as_array().unwrap();
    assert_eq!(entries.iter().filter(|entry| entry["command"][0] == "DEBUG").count(), 1, "{log}");
    assert!(entries.iter().all(|entry| entry["seconds"].as_f64() >= Some(0.1)), "{log}");
    assert!(client.text("SLOWLOG LEN").parse::<usize>().unwrap() >= entries.len());
    let graph = client.text("LATENCY GRAPH command");
    let high =
        graph.strip_prefix("command - high ").and_then(|rest| rest.split(' ').next()?.parse::<u64>().ok());
    assert!(high.is_some_and(|milliseconds| (150..30_000).contains(&milliseconds)), "{graph}");
    assert!(client.text("LATENCY DOCTOR").contains("SLOWLOG GET"));
    // Expired keys remain while active expiry is off and no client accesses them.
    client.run("DEBUG SET-ACTIVE-EXPIRE 0");
    client.run("SET a 1 PX 1");
    std::thread::sleep(Duration::from_millis(400));
    assert_eq!(client.text("DBSIZE"), "1");
    client.run("DEBUG SET-ACTIVE-EXPIRE 1");
    wait_until("the key is gone", || client.text("DBSIZE") == "0");
}
