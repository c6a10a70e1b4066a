//! RESP on the wire.

use hypercache_test_support::{Client, TestNode, text, wait_until, wire};

#[test]
fn resp2_resp3_and_inline_commands_work() {
    let node = TestNode::start();
    let mut client = node.client();
    client.send("SET greeting \"hello world\"\r\nGET greeting\n\r\n*1\r\n$4\r\nPING\r\n");
    let replies: Vec<_> = (0..3).map(|_| text(&client.reply())).collect();
    assert_eq!(replies, ["OK", "hello world", "PONG"]);
    client.send(wire(&["GET", "nothing"]));
    client.send(wire(&["HELLO", "3"]));
    client.send(wire(&["GET", "nothing"]));
    client.send(wire(&["CONFIG", "GET", "maxclients"]));
    assert_eq!(text(&client.reply()), "(nil)");
    let hello = format!("{:?}", client.reply());
    for field in ["server", "version", "proto", "id", "mode", "role", "modules"] {
        assert!(hello.contains(field), "{hello}");
    }
    assert_eq!(text(&client.reply()), "(nil)");
    assert!(matches!(client.reply(), hypercache_resp::frame::Frame::Map(_)));
    assert_eq!(client.text("HELLO 4"), "NOPROTO unsupported protocol version");
    assert_eq!(client.text("RESET"), "RESET");
    assert_eq!(client.text("QUIT"), "OK");
    assert!(client.has_ended());
}

#[test]
fn a_pipeline_may_be_split_anywhere() {
    let node = TestNode::start();
    let (mut client, mut observer) = (node.client(), node.client());
    let id = client.text("CLIENT ID");
    let mut waiting = || {
        let line = observer.text(&format!("CLIENT LIST ID {id}"));
        let length =
            line.split_whitespace().find_map(|field| field.strip_prefix("qbuf=")).unwrap().to_owned();
        length.parse::<usize>().unwrap()
    };
    let commands = [wire(&["SET", "a", "1"]), wire(&["APPEND", "a", "23"]), wire(&["GET", "a"])];
    let batch = commands.concat();
    for cut in 1..batch.len() {
        client.send(&batch[..cut]);
        let mut left = cut;
        let complete = commands
            .iter()
            .take_while(|command| {
                left >= command.len() && {
                    left -= command.len();
                    true
                }
            })
            .count();
        // Wait until the node has read the first piece, or it could read both together.
        wait_until("the first piece has been read", || waiting() == left);
        let mut replies: Vec<_> = (0..complete).map(|_| text(&client.reply())).collect();
        client.send(&batch[cut..]);
        replies.extend((complete..3).map(|_| text(&client.reply())));
        assert_eq!(replies, ["OK", "3", "123"], "cut at {cut}");
    }
}

#[test]
fn a_protocol_error_gets_the_redis_message_and_closes_the_connection() {
    let node = TestNode::start();
    let cases: [(&[u8], &str); 5] = [
        (b"*x\r\n", "ERR Protocol error: invalid multibulk length"),
        (b"*1048577\r\n", "ERR Protocol error: invalid multibulk length"),
        (b"*1\r\nfoo\r\n", "ERR Protocol error: expected '$', got 'f'"),
        (b"*1\r\n$-2\r\n", "ERR Protocol error: invalid bulk length"),
        (b"set \"a\r\n", "ERR Protocol error: unbalanced quotes in request"),
    ];
    for (bytes, error) in cases {
        let mut client = node.client();
        // Earlier commands get their replies first.
        client.send([&wire(&["PING"])[..], bytes].concat());
        assert_eq!(text(&client.reply()), "PONG");
        assert_eq!(text(&client.reply()), error);
        assert!(client.has_ended(), "{error}");
    }
    let mut client = node.client();
    client.try_send(&vec![b'a'; 70_000]);
    assert_eq!(text(&client.reply()), "ERR Protocol error: too big inline request");
    assert_eq!(node.client().text("PING"), "PONG");
}

#[test]
fn replies_can_be_switched_off_and_skipped() {
    let node = TestNode::start();
    let mut client = node.client();
    client.send(
        [wire(&["CLIENT", "REPLY", "OFF"]), wire(&["SET", "a", "1"]), wire(&["CLIENT", "REPLY", "ON"])]
            .concat(),
    );
    assert_eq!(text(&client.reply()), "OK");
    client.send([wire(&["CLIENT", "REPLY", "SKIP"]), wire(&["SET", "a", "2"]), wire(&["GET", "a"])].concat());
    assert_eq!(text(&client.reply()), "2");
}

#[test]
fn a_half_closed_connection_still_gets_its_replies() {
    let node = TestNode::start();
    let mut client = node.client();
    client.send([wire(&["SET", "a", "1"]), wire(&["GET", "a"])].concat());
    client.finish();
    assert_eq!((text(&client.reply()), text(&client.reply())), ("OK".to_owned(), "1".to_owned()));
    assert!(client.has_ended());
}

#[test]
fn big_values_survive_a_round_trip() {
    let node = TestNode::start();
    let mut client: Client = node.client();
    let value: Vec<u8> = (0..64 << 20).map(|n: u32| (n.wrapping_mul(2_654_435_761) >> 24) as u8).collect();
    assert_eq!(text(&client.command(&[&b"SET"[..], b"big", &value])), "OK");
    let hypercache_resp::frame::Frame::Bulk(back) = client.run("GET big") else { panic!("no bulk string") };
    assert!(back == value, "64 MiB came back changed");
}

#[test]
fn http_closes_the_connection_and_nothing_after_it_runs() {
    let node = TestNode::start();
    let mut observer = node.client();
    assert_eq!(observer.text("SET /k v"), "OK");
    let starts = [
        "POST / HTTP/1.1\r\nContent-Type: text/plain\r\n\r\n",
        "post\r\n",
        "hOsT: localhost:8080\r\n",
        "GET /k HTTP/1.1\r\n",
        "DEL /k HTTP/1.1\r\n",
        "OPTIONS /it's HTTP/1.0\r\n",
        "*2\r\n$4\r\nPOST\r\n$1\r\n/\r\n",
        "*1\r\n$5\r\nhost:\r\n",
    ];
    for start in starts {
        let mut client = node.client();
        client.send(format!("PING\r\n{start}FLUSHALL\r\n"));
        assert_eq!(text(&client.reply()), "PONG");
        assert_eq!(client.try_reply(), None, "{start}");
        assert_eq!(observer.text("GET /k"), "v", "{start}");
    }
    wait_until("each connection is logged", || {
        let is_warning = |line: &&serde_json::Value| {
            line["event.action"] == "cross-protocol-blocked" && line["log.level"] == "WARN"
        };
        node.lines("node").iter().filter(is_warning).count() == starts.len()
    });
    observer.send("SET POST Host:\r\nGET POST\r\n");
    assert_eq!([text(&observer.reply()), text(&observer.reply())], ["OK", "Host:"]);
    assert_eq!(observer.text("SET /k HTTP/1.1"), "OK", "an array is never a request line");
}

#[test]
fn commands_inside_a_tls_handshake_do_not_run() {
    let node = TestNode::start();
    let mut client = node.client();
    client.send(b"\x16\x03\x01\x02\x00\x01\r\nSET k v\r\n");
    assert!(text(&client.reply()).contains("TLS handshake"));
    assert!(client.has_ended());
    assert_eq!(node.client().text("EXISTS k"), "0");
}
