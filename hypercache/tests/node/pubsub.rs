//! Pub/Sub over real connections.

use hypercache_resp::frame::Frame;
use hypercache_test_support::{Client, TestNode, text, wait_for, wait_until, wire};

/// The elements of a message or confirmation.
fn words(frame: &Frame) -> Vec<String> {
    let (Frame::Array(parts) | Frame::Push(parts)) = frame else { panic!("no message: {frame:?}") };
    parts.iter().map(text).collect()
}

fn receive(client: &mut Client) -> Vec<String> {
    words(&client.reply())
}

#[test]
fn messages_reach_channels_and_patterns_in_both_protocols() {
    let node = TestNode::start();
    for hello in ["HELLO 2", "HELLO 3"] {
        let (mut subscriber, mut publisher) = (node.client(), node.client());
        subscriber.run(hello);
        subscriber.send(
            [
                wire(&["SUBSCRIBE", "news", "sport"]),
                wire(&["PSUBSCRIBE", "n*"]),
                wire(&["SSUBSCRIBE", "news"]),
            ]
            .concat(),
        );
        assert_eq!(receive(&mut subscriber), ["subscribe", "news", "1"]);
        assert_eq!(receive(&mut subscriber), ["subscribe", "sport", "2"]);
        assert_eq!(receive(&mut subscriber), ["psubscribe", "n*", "3"]);
        assert_eq!(receive(&mut subscriber), ["ssubscribe", "news", "1"]);
        assert_eq!(publisher.text("PUBLISH news hello"), "2");
        assert_eq!(receive(&mut subscriber), ["message", "news", "hello"]);
        assert_eq!(receive(&mut subscriber), ["pmessage", "n*", "news", "hello"]);
        assert_eq!(publisher.text("SPUBLISH news shard"), "1");
        let shard = subscriber.reply();
        assert_eq!(words(&shard), ["smessage", "news", "shard"]);
        assert_eq!(matches!(shard, Frame::Push(_)), hello == "HELLO 3");
        assert_eq!(publisher.text("PUBLISH other hello"), "0");
        assert_eq!(words(&publisher.run("PUBSUB CHANNELS n*")), ["news"]);
        assert_eq!(words(&publisher.run("PUBSUB NUMSUB news none")), ["news", "1", "none", "0"]);
        assert_eq!(publisher.text("PUBSUB NUMPAT"), "1");
        subscriber.send(wire(&["UNSUBSCRIBE"]));
        let mut left: Vec<_> = (0..2).map(|_| receive(&mut subscriber)).collect();
        left.sort();
        assert_eq!(left, [["unsubscribe", "news", "2"], ["unsubscribe", "sport", "1"]]);
        drop(subscriber);
        wait_until("the subscriptions are removed", || publisher.text("PUBSUB NUMPAT") == "0");
    }
}

#[test]
fn a_resp2_subscriber_may_run_only_subscription_commands() {
    let node = TestNode::start();
    let mut subscriber = node.client();
    subscriber.run("SUBSCRIBE c");
    assert!(subscriber.text("GET a").starts_with("ERR Can't execute 'get': only (P|S)SUBSCRIBE"));
    assert_eq!(run_words(&mut subscriber, "PING"), ["pong", ""]);
    assert_eq!(run_words(&mut subscriber, "PING hi"), ["pong", "hi"]);
    assert_eq!(subscriber.text("RESET"), "RESET");
    assert_eq!(subscriber.text("GET a"), "(nil)");
    // RESP3 distinguishes messages from replies.
    subscriber.run("HELLO 3");
    subscriber.run("SUBSCRIBE c");
    assert_eq!(subscriber.text("SET a 1"), "OK");
}

fn run_words(client: &mut Client, line: &str) -> Vec<String> {
    words(&client.run(line))
}

#[test]
fn messages_arrive_until_the_unsubscribe_and_not_after_it() {
    let node = TestNode::start();
    let (mut subscriber, mut publisher) = (node.client(), node.client());
    subscriber.run("SUBSCRIBE c");
    let sent = 2000;
    publisher.send((0..sent).flat_map(|n| wire(&["PUBLISH", "c", &n.to_string()])).collect::<Vec<_>>());
    (0..sent).for_each(|_| assert_eq!(text(&publisher.reply()), "1"));
    subscriber.send(wire(&["UNSUBSCRIBE", "c"]));
    for n in 0..sent {
        assert_eq!(receive(&mut subscriber), ["message", "c", &n.to_string()]);
    }
    assert_eq!(receive(&mut subscriber), ["unsubscribe", "c", "0"]);
    assert_eq!(publisher.text("PUBLISH c late"), "0");
    assert_eq!(subscriber.text("PING"), "PONG");
}

#[test]
fn a_subscriber_that_does_not_read_is_disconnected_and_counted() {
    let node = TestNode::start();
    let (mut stalled, mut publisher) = (node.client(), node.client());
    stalled.run("SUBSCRIBE c");
    let payload = "x".repeat(1 << 20);
    wait_until("the subscriber is disconnected", || {
        text(&publisher.command(&["PUBLISH", "c", &payload])) == "0"
    });
    let closed = "hypercache_connections_closed_total{proto=\"resp\",reason=\"output_limit\"} 1";
    let metrics = wait_for("the disconnection is counted", || {
        Some(node.metrics()).filter(|page| page.contains(closed))
    });
    let delivered =
        metrics.lines().find(|line| line.contains("pubsub_messages_total{direction=\"delivered\"}")).unwrap();
    assert!(!delivered.ends_with(" 0"), "{delivered}");
}

#[test]
fn messages_are_delivered_while_replies_are_off() {
    let node = TestNode::start();
    let mut client = node.client();
    client.send([wire(&["CLIENT", "REPLY", "OFF"]), wire(&["SUBSCRIBE", "a"])].concat());
    assert_eq!(words(&client.reply()), ["subscribe", "a", "1"]);
    assert_eq!(node.client().text("PUBLISH a hello"), "1");
    assert_eq!(words(&client.reply()), ["message", "a", "hello"]);
}

#[test]
fn messages_wait_until_a_transaction_has_replied() {
    let node = TestNode::start();
    let (mut subscriber, mut publisher) = (node.client(), node.client());
    subscriber.run("HELLO 3");
    subscriber.run("SUBSCRIBE a b");
    subscriber.reply();
    for line in ["MULTI", "PUBLISH a one", "UNSUBSCRIBE b", "ECHO end"] {
        subscriber.run(line);
    }
    let Frame::Array(replies) = subscriber.run("EXEC") else { panic!("no array") };
    assert_eq!((replies.len(), text(&replies[0]), text(&replies[2])), (3, "1".to_owned(), "end".to_owned()));
    assert_eq!(receive(&mut subscriber), ["message", "a", "one"]);
    assert_eq!(publisher.text("PUBLISH b late"), "0");
}
