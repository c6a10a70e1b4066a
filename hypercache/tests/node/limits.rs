//! Connection and buffer limits, and isolation between clients.

use hypercache_resp::frame::Frame;
use hypercache_test_support::{TestNode, text, wait_for, wait_until, wire};

use crate::support::telemetry::value_of;

#[test]
fn a_client_over_the_connection_limit_is_rejected_until_another_leaves() {
    let node = TestNode::configured("network: { max_connections: 2 }\n");
    let mut first = node.client();
    let mut second = node.client();
    assert_eq!((first.text("PING"), second.text("PING")), ("PONG".to_owned(), "PONG".to_owned()));
    let mut third = node.client();
    assert_eq!(text(&third.reply()), "ERR max number of clients reached");
    assert!(third.has_ended());
    assert_eq!(second.text("QUIT"), "OK");
    wait_until("a client is accepted again", || {
        let mut next = node.client();
        // A rejected connection may close before the send.
        next.try_send(&wire(&["PING"]));
        next.try_reply().map(|reply| text(&reply)).as_deref() == Some("PONG")
    });
    let metrics = node.metrics();
    let refused = value_of(&metrics, "hypercache_connections_rejected_total{reason=\"max_connections\"}");
    assert!(refused >= 1.0, "{refused}");
}

#[test]
fn the_connection_limit_also_applies_to_http() {
    let node = TestNode::start();
    let mut client = node.client();
    assert_eq!(client.text("CONFIG SET maxclients 1"), "OK");
    let idle = std::net::TcpStream::connect(node.http).unwrap();
    wait_until("the first connection fills the limit", || node.get("/health").status == 503);
    assert_eq!(client.text("CONFIG SET maxclients 10"), "OK");
    assert_eq!(node.get("/health").status, 200);
    drop(idle);
}

#[test]
fn idle_clients_are_disconnected() {
    let node = TestNode::configured("network: { idle_timeout: 1s }\n");
    let mut client = node.client();
    assert_eq!(client.text("PING"), "PONG");
    assert!(client.has_ended());
    assert_eq!(node.client().text("CONFIG SET timeout 0"), "OK");
}

#[test]
fn a_request_larger_than_the_query_buffer_ends_its_connection() {
    let node = TestNode::configured("network: { max_query_buffer: 1MB, max_bulk_bytes: 1MB }\n");
    let mut client = node.client();
    let parts: Vec<_> =
        std::iter::once("MSET".to_owned()).chain((0..400).map(|n| format!("{n:0>10000}"))).collect();
    client.try_send(&wire(&parts));
    assert!(client.has_ended());
    assert_eq!(node.client().text("DBSIZE"), "0");
}

#[test]
fn an_unauthenticated_client_may_send_only_small_requests() {
    let node = TestNode::start_with(|command| {
        command.env("HYPERCACHE_REQUIREPASS", "s3cret");
    });
    let mut client = node.client();
    assert_eq!(client.text("GET a"), "NOAUTH Authentication required.");
    assert_eq!(client.text("AUTH wrong"), "WRONGPASS invalid username-password pair or user is disabled.");
    client.send(b"*2\r\n$4\r\nECHO\r\n$20000\r\n");
    assert_eq!(text(&client.reply()), "ERR Protocol error: unauthenticated bulk length");
    let mut client = node.client();
    assert_eq!(client.text("AUTH default s3cret"), "OK");
    assert_eq!(client.text("SET a 1"), "OK");
    assert!(!client.text("CONFIG GET requirepass").contains("s3cret"));
    assert_eq!(node.get("/api/cache/a").status, 401);
    assert!(
        node.request("GET", "/api/cache/a")
            .basic_auth("default", "s3cret")
            .send()
            .text()
            .contains("\"value\":1")
    );
    for stream in ["node", "command", "audit"] {
        let text = std::fs::read_to_string(node.log(stream)).unwrap_or_default();
        assert!(!text.contains("s3cret"), "the {stream} log shows the password");
    }
}

#[test]
#[cfg(target_os = "linux")]
fn short_pipelines_with_large_replies_use_bounded_memory() {
    let node = TestNode::start();
    let mut client = node.client();
    client.command(&["SET", "big", &"x".repeat(1 << 20)]);
    let before = node.resident_bytes();
    let requests = 500;
    client.send((0..requests).flat_map(|_| wire(&["GET", "big"])).collect::<Vec<_>>());
    // While the client reads nothing, other clients are served and memory does not grow.
    for _ in 0..50 {
        assert_eq!(node.client().text("PING"), "PONG");
    }
    let grown = node.resident_bytes().saturating_sub(before);
    assert!(grown < 64 << 20, "{} MiB for unread replies", grown >> 20);
    for _ in 0..requests {
        assert!(matches!(client.reply(), Frame::Bulk(bytes) if bytes.len() == 1 << 20));
    }
}

#[test]
fn large_values_keep_their_order_among_other_replies() {
    let node = TestNode::start();
    let mut client = node.client();
    let long = |character: &str| character.repeat(300_000);
    for (key, character) in [("a", "a"), ("c", "c")] {
        client.command(&["SET", key, &long(character), "EX", "1000"]);
    }
    client.command(&["SET", "b", "short"]);
    client.command(&["APPEND", "c", "!"]);
    let pipeline = [
        wire(&["MGET", "a", "b", "c"]),
        wire(&["CLIENT", "REPLY", "SKIP"]),
        wire(&["GET", "a"]),
        wire(&["MULTI"]),
        wire(&["GET", "c"]),
        wire(&["GETDEL", "a"]),
        wire(&["EXEC"]),
        wire(&["GET", "a"]),
    ];
    client.send(pipeline.concat());
    let (a, c) = (long("a"), long("c") + "!");
    let all = format!("{a} short {c}");
    let expected = [all.as_str(), "OK", "QUEUED", "QUEUED", &format!("{c} {a}"), "(nil)"];
    for expected in expected {
        let reply = match client.reply() {
            Frame::Array(all) => all.iter().map(text).collect::<Vec<_>>().join(" "),
            other => text(&other),
        };
        assert!(reply == expected, "{} bytes instead of {}", reply.len(), expected.len());
    }
}

#[test]
fn a_write_pause_blocks_writes_but_not_reads() {
    let node = TestNode::start();
    let (mut admin, mut writer, mut reader) = (node.client(), node.client(), node.client());
    assert_eq!(admin.text("CLIENT PAUSE 600000 WRITE"), "OK");
    writer.send(wire(&["SET", "a", "1"]));
    for _ in 0..100 {
        assert_eq!(reader.text("GET a"), "(nil)");
    }
    assert_eq!(admin.text("CLIENT UNPAUSE"), "OK");
    assert_eq!(text(&writer.reply()), "OK");
    assert_eq!(reader.text("GET a"), "1");
}

#[test]
fn a_client_can_be_killed() {
    let node = TestNode::start();
    let (mut admin, mut victim) = (node.client(), node.client());
    let id = victim.text("CLIENT ID");
    assert_eq!(admin.text(&format!("CLIENT KILL ID {id}")), "1");
    assert!(victim.has_ended());
    assert_eq!(admin.text(&format!("CLIENT KILL ID {id}")), "0");
}

#[test]
#[cfg(target_os = "linux")]
fn maxclients_is_capped_by_the_open_file_limit() {
    let node = TestNode::start_with(|command| {
        let mut limited = std::process::Command::new("/bin/sh");
        limited.args(["-c", "ulimit -n 256 && exec \"$0\" \"$@\""]).arg(command.get_program());
        limited.args(command.get_args()).env_clear().env("HYPERCACHE_IO_THREADS", "2");
        limited.current_dir(command.get_current_dir().unwrap());

        *command = limited;
    });
    let mut client = node.client();
    assert!(client.text("CONFIG GET maxclients").contains("182"), "{}", client.text("CONFIG GET maxclients"));
    let warning = wait_for("the warning is logged", || {
        node.lines("node").into_iter().find(|line| line.to_string().contains("network.max_connections"))
    });
    assert!(warning.to_string().contains("the open file limit is 256"), "{warning}");
    wait_until("the descriptor table is preallocated", || {
        let status = std::fs::read_to_string(format!("/proc/{}/status", node.pid())).unwrap();
        let table_size = status.lines().find_map(|line| line.strip_prefix("FDSize:")).unwrap();
        table_size.trim().parse::<u64>().unwrap() >= 256
    });
    let others: Vec<_> = (0..181).map(|_| node.client()).collect();
    wait_until("all clients are connected", || client.text("INFO clients").contains("connected_clients:182"));
    assert_eq!(text(&node.client().reply()), "ERR max number of clients reached");
    assert_eq!(node.get("/health").status, 200);
    drop(others);
}
