//! Misbehaving clients affect only their own connections.

use hypercache_command::spec::{Flags, Run};
use hypercache_command::table::table;
use hypercache_resp::frame::Frame;
use hypercache_test_support::{Client, TestNode, text, wait_until, wire};
use rustix::process::{Resource, Rlimit};

use crate::support::telemetry::value_of;

/// The client's line in `CLIENT LIST`. Empty once it has disconnected.
fn listed(observer: &mut Client, id: &str) -> String {
    observer.text(&format!("CLIENT LIST ID {id}"))
}

#[test]
#[cfg(target_os = "linux")]
fn a_declared_length_allocates_nothing_until_the_bytes_arrive() {
    let node = TestNode::start();
    let before = node.resident_bytes();
    let begun = "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$536870912\r\nsome of it";
    let unread = format!(" qbuf={} ", begun.len());
    let clients: Vec<_> = (0..50)
        .map(|_| {
            let mut client = node.client();
            client.send(begun);
            client
        })
        .collect();
    let mut observer = node.client();
    wait_until("all of it has been read", || {
        let list = observer.text("CLIENT LIST");
        list.lines().filter(|line| line.contains(&unread)).count() == clients.len()
    });
    let grown = node.resident_bytes().saturating_sub(before);
    assert!(grown < 64 << 20, "{} MiB for bytes that were never sent", grown >> 20);
}

#[test]
fn argument_limits_follow_the_configuration() {
    let node = TestNode::configured("network: { max_bulk_bytes: 1MB, max_arguments: 16 }\n");
    let mut client = node.client();
    assert_eq!(text(&client.command(&["SET", "k", &"v".repeat(1 << 20)])), "OK");
    let length = "ERR Protocol error: invalid bulk length";
    let count = "ERR Protocol error: invalid multibulk length";
    let too_big_count = "ERR Protocol error: too big mbulk count string";
    let too_big_length = "ERR Protocol error: too big bulk count string";
    let digits = "1".repeat(64 << 10);
    for (bytes, error) in [
        (format!("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n${}\r\n", (1 << 20) + 1), length),
        ("*1\r\n$99999999999999999999\r\n".to_owned(), length),
        ("*17\r\n".to_owned(), count),
        ("*99999999999999999999\r\n".to_owned(), count),
        (format!("*{digits}"), too_big_count),
        (format!("*1\r\n${digits}"), too_big_length),
    ] {
        let mut client = node.client();
        client.send(&bytes);
        let reply = text(&client.reply());
        assert_eq!(reply, error, "{}", &bytes[..bytes.len().min(50)]);
        assert!(client.has_ended());
    }
    // An empty array is not a command and gets no reply.
    client.send("*0\r\n*-1\r\n\r\n");
    assert_eq!(client.text("STRLEN k"), (1 << 20).to_string());
}

#[test]
fn an_unauthenticated_client_can_only_authenticate() {
    let node = TestNode::start_with(|command| {
        command.env("HYPERCACHE_REQUIREPASS", "s3cret");
    });
    let mut client = node.client();
    let closed = table().all().iter().filter(|command| {
        !command.spec.flags.has(Flags::NO_AUTH) && !matches!(command.spec.run, Run::Container | Run::Unknown)
    });
    let mut checked = 0;
    for command in closed {
        let mut parts: Vec<&str> = command.name.split('|').collect();
        while !command.spec.takes(parts.len()) {
            parts.push("1");
        }
        assert_eq!(text(&client.command(&parts)), "NOAUTH Authentication required.", "{}", command.name);
        checked += 1;
    }
    assert!(checked > 100, "{checked} commands");
    let arguments = vec!["x"; 11];
    client.send(wire(&arguments));
    assert_eq!(text(&client.reply()), "ERR Protocol error: unauthenticated multibulk length");
    assert!(client.has_ended());
    let mut client = node.client();
    assert!(client.text("HELLO 3").starts_with("NOAUTH HELLO must be called with the client already"));
    assert!(client.text("HELLO 3 AUTH default wrong").starts_with("WRONGPASS"));
    assert!(matches!(client.run("HELLO 3 AUTH default s3cret SETNAME me"), Frame::Map(_)));
    assert_eq!(client.text("CLIENT GETNAME"), "me");
    assert_eq!(client.text("RESET"), "RESET");
    assert_eq!(client.text("GET a"), "NOAUTH Authentication required.");
}

#[test]
fn queued_transactions_are_limited_in_size() {
    let node = TestNode::configured("network: { max_query_buffer: 2MB, max_bulk_bytes: 1MB }\n");
    let mut client = node.client();
    let value = "v".repeat(500_000);
    assert_eq!(client.text("MULTI"), "OK");
    let set = wire(&["SET", "k", &value]);
    let mut replies_seen: Vec<_> = (0..10)
        .map(|_| {
            client.send(&set);
            text(&client.reply())
        })
        .collect();
    // Once the transaction is aborted, its commands are no longer stored.
    replies_seen.dedup();
    assert_eq!(replies_seen, ["QUEUED", "ERR too many bytes in one transaction", "QUEUED"]);
    assert_eq!(client.text("EXEC"), "EXECABORT Transaction discarded because of previous errors.");
    assert_eq!(client.text("EXISTS k"), "0");
    assert_eq!(client.text("MULTI"), "OK");
    client.send(&set);
    assert_eq!(text(&client.reply()), "QUEUED");
    assert!(matches!(client.run("EXEC"), Frame::Array(replies) if text(&replies[0]) == "OK"));
}

#[test]
fn a_client_may_write_a_large_pipeline_before_it_reads() {
    let node = TestNode::start();
    let (mut client, mut admin, value) = (node.client(), node.client(), "v".repeat(1 << 20));
    assert_eq!(client.text(&format!("SET a {value}")), "OK");
    let pipeline = [wire(&["GET", "a"]).repeat(30), wire(&["APPEND", "b", &value]).repeat(30)].concat();
    client.send(&pipeline);
    assert!((0..30).all(|_| text(&client.reply()) == value));
    assert!((1..=30).all(|count| text(&client.reply()) == (count << 20).to_string()));

    assert_eq!(admin.text("CONFIG SET proto-max-bulk-len 2mb client-query-buffer-limit 2mb"), "OK");
    // The sockets of `client` have grown their buffers.
    assert!(!node.client().try_send(&pipeline));
    assert!(admin.text("INFO stats").contains("client_query_buffer_limit_disconnections:1"));
}

#[test]
fn a_client_that_does_not_read_can_be_killed() {
    let node = TestNode::start();
    let (mut admin, mut victim) = (node.client(), node.client());
    let id = victim.text("CLIENT ID");
    victim.command(&["SET", "big", &"x".repeat(8 << 20)]);
    victim.send((0..20).flat_map(|_| wire(&["GET", "big"])).collect::<Vec<_>>());
    wait_until("the replies are on their way", || listed(&mut admin, &id).contains("cmd=get"));
    assert_eq!(admin.text(&format!("CLIENT KILL ID {id}")), "1");
    wait_until("its connection is closed", || {
        let killed = "hypercache_connections_closed_total{proto=\"resp\",reason=\"killed\"} 1";
        node.metrics().contains(killed)
    });
    assert_eq!(admin.text("PING"), "PONG");
}

#[test]
fn a_reset_connection_leaves_no_state_behind() {
    let node = TestNode::start();
    let mut observer = node.client();
    observer.command(&["SET", "big", &"x".repeat(8 << 20)]);
    let mut gone = Vec::new();
    for waiting in
        ["", "*2\r\n$3\r\nGET\r\n$3\r\nbi", "SUBSCRIBE c\r\n", "MULTI\r\nSET a 1\r\n", "WATCH big\r\n"]
    {
        let mut client = node.client();
        gone.push(client.text("CLIENT ID"));
        client.send(waiting);
        client.reset();
    }
    let mut client = node.client();
    gone.push(client.text("CLIENT ID"));
    client.send((0..20).flat_map(|_| wire(&["GET", "big"])).collect::<Vec<_>>());
    client.reset();
    for id in gone {
        wait_until("the client is gone", || listed(&mut observer, &id).is_empty());
    }
    assert_eq!(observer.text("PUBLISH c m"), "0");
    assert_eq!(observer.text("EXISTS a"), "0");
    wait_until("all disconnects are counted", || {
        let page = node.metrics();
        value_of(&page, "hypercache_connections{proto=\"resp\"}") == 1.0
    });
}

#[test]
#[cfg(target_os = "linux")]
fn existing_clients_are_served_while_descriptors_are_exhausted() {
    let node = TestNode::start();
    let mut inside = node.client();
    assert_eq!(inside.text("PING"), "PONG");
    wait_until("the log file is open", || node.log("node").exists());
    let few = Rlimit { current: Some(48), maximum: Some(48) };
    rustix::process::prlimit(Some(node.pid()), Resource::Nofile, few).unwrap();
    let outside: Vec<_> = (0..64).map(|_| node.client()).collect();
    wait_until("accept fails", || {
        let failed = |line: &serde_json::Value| line["event.action"] == "connection-accept-failed";
        node.lines("node").iter().any(failed)
    });
    assert_eq!(inside.text("PING"), "PONG");
    drop(outside);
    assert_eq!(node.client().text("PING"), "PONG");
}

#[test]
fn a_pause_of_all_commands_blocks_reads_and_expires() {
    let node = TestNode::start();
    let (mut admin, mut reader) = (node.client(), node.client());
    assert_eq!(admin.text("CLIENT PAUSE 600000 ALL"), "OK");
    let id = reader.text("CLIENT ID");
    // Connection commands still run. A read, and everything after it, waits.
    reader.send([wire(&["PING"]), wire(&["GET", "a"]), wire(&["PING"])].concat());
    assert_eq!(text(&reader.reply()), "PONG");
    let held = wire(&["GET", "a"]).len() + wire(&["PING"]).len();
    wait_until("the read is paused", || listed(&mut admin, &id).contains(&format!(" qbuf={held} ")));
    assert_eq!(admin.text("CLIENT UNPAUSE"), "OK");
    assert_eq!((text(&reader.reply()), text(&reader.reply())), ("(nil)".to_owned(), "PONG".to_owned()));
    assert_eq!(admin.text("CLIENT PAUSE 50"), "OK");
    assert_eq!(reader.text("GET a"), "(nil)");
}

#[test]
fn a_browser_needs_an_allowed_host_name_and_a_program_does_not() {
    let node = TestNode::configured("security: { allowed_hosts: [cache.test] }\n");
    assert_eq!(node.client().text("SET k secret"), "OK");
    let read = |headers: &[(&str, &str)]| {
        let request = node.request("GET", "/api/cache/k");
        headers.iter().fold(request, |request, (name, value)| request.header(name, value)).send().json()
    };
    let problem = read(&[("Host", "page.test"), ("Origin", "http://page.test")]);
    assert_eq!(problem["status"], 403);
    assert!(problem["detail"].as_str().unwrap().contains("security.allowed_hosts"), "{problem}");
    assert_eq!(read(&[("Host", "cache.test"), ("Origin", "http://cache.test")])["value"], "secret");
    assert_eq!(read(&[("Host", "page.test")])["value"], "secret");
    wait_until("the request is logged", || {
        node.lines("node").iter().any(|line| line["event.action"] == "request-blocked")
    });
}
