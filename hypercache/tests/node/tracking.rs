//! Client-side caching over real connections.

use hypercache_resp::frame::Frame;
use hypercache_test_support::{Client, TestNode, text, wait_until, wire};

use crate::support::tracking::{shown, tracker};

fn next_push(client: &mut Client) -> String {
    let message = client.reply();
    assert!(matches!(message, Frame::Push(_)), "no message: {message:?}");
    shown(&message)
}

#[test]
fn a_key_that_was_read_is_invalidated_once() {
    let node = TestNode::start();
    let (mut reader, mut writer) = (tracker(&node, ""), node.client());
    writer.run("MSET a 1 b 2");
    reader.run("GET a");
    reader.run("MGET b none");
    for (line, invalidation) in
        [("SET a 2", "invalidate a"), ("DEL b", "invalidate b"), ("SET none 1", "invalidate none")]
    {
        writer.run(line);
        writer.run(line);
        assert_eq!(next_push(&mut reader), invalidation);
    }
    writer.run("SET a 5");
    assert_eq!(reader.text("PING"), "PONG", "no further invalidation arrives");
    // A write alone does not track the key.
    reader.run("SET a 6");
    writer.run("SET a 7");
    reader.run("GET a");
    writer.run("FLUSHALL");
    assert_eq!(next_push(&mut reader), "invalidate (nil)");
    assert_eq!(reader.text("CLIENT TRACKING OFF"), "OK");
    reader.run("GET a");
    writer.run("SET a 8");
    assert_eq!(reader.text("PING"), "PONG");
    assert!(writer.text("INFO stats").contains("tracking_total_keys:0"));
}

#[test]
fn a_clients_own_write_is_invalidated_after_the_reply() {
    let node = TestNode::start();
    let mut client = tracker(&node, "");
    client.run("SET a 1");
    client.send([wire(&["GET", "a"]), wire(&["INCR", "a"]), wire(&["GET", "a"])].concat());
    assert_eq!(text(&client.reply()), "1");
    assert_eq!(text(&client.reply()), "2");
    assert_eq!(next_push(&mut client), "invalidate a");
    assert_eq!(text(&client.reply()), "2");
    client.run("MULTI");
    ["INCR a", "GET a", "FLUSHDB", "GET a", "SET a 5"].iter().for_each(|line| drop(client.run(line)));
    let Frame::Array(replies) = client.run("EXEC") else { panic!("no array") };
    assert_eq!(replies.len(), 5);
    assert_eq!(next_push(&mut client), "invalidate a");
    assert_eq!(next_push(&mut client), "invalidate (nil)");
    assert_eq!(next_push(&mut client), "invalidate a");
    client.send([wire(&["CLIENT", "REPLY", "OFF"]), wire(&["GET", "a"]), wire(&["DEL", "a"])].concat());
    assert_eq!(next_push(&mut client), "invalidate a");
    assert_eq!(client.text("CLIENT REPLY ON"), "OK");
}

#[test]
fn a_blocked_client_gets_its_invalidation_after_its_reply() {
    let node = TestNode::start();
    let (mut waiting, mut other) = (tracker(&node, ""), node.client());
    other.run("RPUSH to a");
    waiting.run("LRANGE to 0 -1");
    waiting.send(wire(&["BLMOVE", "from", "to", "LEFT", "LEFT", "0"]));
    wait_until("the client is blocked", || other.text("INFO clients").contains("blocked_clients:1"));
    other.run("RPUSH from x");
    assert_eq!(text(&waiting.reply()), "x");
    assert_eq!(next_push(&mut waiting), "invalidate to");
    // A blocked client still receives invalidations for other clients' writes.
    waiting.run("GET k");
    waiting.send(wire(&["BLPOP", "from", "0"]));
    wait_until("the client is blocked", || other.text("INFO clients").contains("blocked_clients:1"));
    other.run("SET k 1");
    assert_eq!(next_push(&mut waiting), "invalidate k");
    other.run("RPUSH from y");
    assert_eq!(shown(&waiting.reply()), "from y");
}

#[test]
fn expired_keys_are_invalidated() {
    let node = TestNode::start();
    let mut reader = tracker(&node, "");
    // Time stands still in a transaction, so the key is read before it expires.
    ["MULTI", "SET a 1 PX 20", "GET a"].iter().for_each(|line| drop(reader.run(line)));
    assert_eq!(shown(&reader.run("EXEC")), "OK 1");
    assert_eq!(next_push(&mut reader), "invalidate a");
    let mut all = tracker(&node, "BCAST NOLOOP");
    all.run("SET b 1 PX 20");
    assert_eq!(next_push(&mut all), "invalidate b");
}

#[test]
fn changes_are_broadcast_by_prefix() {
    let node = TestNode::start();
    let mut some = tracker(&node, "BCAST PREFIX a: PREFIX b:");
    let mut quiet = tracker(&node, "BCAST NOLOOP");
    let mut writer = node.client();
    writer.run("MSET b:1 1 a:1 1 c:1 1 a:2 1");
    assert_eq!(next_push(&mut some), "invalidate a:1 a:2");
    assert_eq!(next_push(&mut some), "invalidate b:1");
    assert_eq!(next_push(&mut quiet), "invalidate a:1 a:2 b:1 c:1");
    writer.run("MULTI");
    ["INCR a:1", "INCR a:1", "INCR a:2"].iter().for_each(|line| drop(writer.run(line)));
    writer.run("EXEC");
    assert_eq!(next_push(&mut some), "invalidate a:1 a:2");
    assert_eq!(next_push(&mut quiet), "invalidate a:1 a:2");
    quiet.run("SET a:1 1");
    assert_eq!(quiet.text("PING"), "PONG");
    assert_eq!(next_push(&mut some), "invalidate a:1");
    for (options, error) in [
        ("BCAST PREFIX a", "ERR Prefix 'a' overlaps with an existing prefix 'a:'."),
        ("BCAST PREFIX x PREFIX y PREFIX yz", "ERR Prefix 'y' overlaps with another provided prefix 'yz'."),
    ] {
        assert!(some.text(&format!("CLIENT TRACKING ON {options}")).starts_with(error));
    }
    assert_eq!(some.text("CLIENT TRACKING ON BCAST PREFIX c:"), "OK");
    let Frame::Map(facts) = some.run("CLIENT TRACKINGINFO") else { panic!("no map") };
    let facts: Vec<_> = facts.iter().map(|(name, fact)| format!("{} {}", text(name), shown(fact))).collect();
    assert_eq!(facts, ["flags on bcast", "redirect 0", "prefixes a: b: c:"]);
    writer.run("SET c:1 2");
    assert_eq!(next_push(&mut some), "invalidate c:1");
    assert!(writer.text("INFO stats").contains("tracking_total_prefixes:4"));
    drop((some, quiet));
    wait_until("both clients are removed", || writer.text("INFO clients").contains("tracking_clients:0"));
    assert!(writer.text("INFO stats").contains("tracking_total_prefixes:0"));
}

#[test]
fn messages_can_be_redirected() {
    let node = TestNode::start();
    let (mut target, mut reader, mut writer) = (node.client(), node.client(), node.client());
    let id = target.text("CLIENT ID");
    target.run("SUBSCRIBE __redis__:invalidate");
    assert_eq!(reader.text(&format!("CLIENT TRACKING ON REDIRECT {id}")), "OK");
    assert_eq!(reader.text("CLIENT GETREDIR"), id);
    reader.run("GET a");
    writer.run("SET a 1");
    assert_eq!(shown(&target.reply()), "message __redis__:invalidate a");
    let list = writer.text("CLIENT LIST");
    assert!(list.contains(&format!("redir={id} ")) && list.contains(" flags=t "), "{list}");
    // Redirect to a RESP3 client that has never subscribed.
    let mut silent = node.client();
    silent.run("HELLO 3");
    let silent_id = silent.text("CLIENT ID");
    reader.run("HELLO 3");
    assert_eq!(reader.text(&format!("CLIENT TRACKING ON REDIRECT {silent_id}")), "OK");
    reader.run("GET a");
    writer.run("SET a 2");
    assert_eq!(next_push(&mut silent), "invalidate a");
    reader.run("GET a");
    silent.run("QUIT");
    wait_until("the target is gone", || writer.text(&format!("CLIENT LIST ID {silent_id}")).is_empty());
    writer.run("SET a 3");
    assert_eq!(next_push(&mut reader), format!("tracking-redir-broken {silent_id}"));
    assert!(writer.text("CLIENT LIST").contains(" flags=tR "));
    assert_eq!(reader.text("RESET"), "RESET");
    assert_eq!(reader.text("CLIENT GETREDIR"), "-1");
}

#[test]
fn optin_and_optout_select_the_tracked_keys() {
    let node = TestNode::start();
    let mut writer = node.client();
    let mut opt_in = tracker(&node, "OPTIN");
    opt_in.run("GET a");
    assert_eq!(opt_in.text("CLIENT CACHING YES"), "OK");
    opt_in.run("GET b");
    opt_in.run("GET c");
    writer.run("MSET a 1 b 1 c 1");
    assert_eq!(next_push(&mut opt_in), "invalidate b");
    assert_eq!(opt_in.text("CLIENT CACHING YES"), "OK");
    opt_in.run("MULTI");
    opt_in.run("GET a");
    opt_in.run("GET c");
    opt_in.run("EXEC");
    opt_in.run("GET b");
    writer.run("MSET a 1 b 1 c 1");
    assert_eq!(next_push(&mut opt_in), "invalidate a");
    assert_eq!(next_push(&mut opt_in), "invalidate c");
    assert_eq!(opt_in.text("PING"), "PONG");
    let mut opt_out = tracker(&node, "OPTOUT");
    assert_eq!(opt_out.text("CLIENT CACHING NO"), "OK");
    opt_out.run("GET a");
    opt_out.run("GET b");
    writer.run("MSET a 1 b 1");
    assert_eq!(next_push(&mut opt_out), "invalidate b");
    for (client, line, error) in [
        (
            &mut opt_out,
            "CLIENT CACHING YES",
            "ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode.",
        ),
        (
            &mut opt_in,
            "CLIENT CACHING NO",
            "ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode.",
        ),
    ] {
        assert_eq!(client.text(line), error);
    }
    assert!(opt_in.text("CLIENT TRACKING ON OPTOUT").starts_with("ERR You can't switch OPTIN/OPTOUT mode"));
    assert!(opt_in.text("CLIENT TRACKING ON BCAST").starts_with("ERR You can't switch BCAST mode on/off"));
    assert_eq!(
        writer.text("CLIENT TRACKING ON REDIRECT 999"),
        "ERR The client ID you want redirect to does not exist"
    );
}

#[test]
fn the_tracking_table_stays_within_its_limit() {
    let node = TestNode::start();
    let (mut reader, mut writer) = (tracker(&node, ""), node.client());
    assert_eq!(writer.text("CONFIG SET tracking-table-max-keys 2"), "OK");
    reader.send(wire(&["MGET", "a", "b", "c"]));
    reader.reply();
    assert!(next_push(&mut reader).starts_with("invalidate "));
    assert!(writer.text("INFO stats").contains("tracking_total_keys:2"));
    writer.run("CONFIG SET tracking-table-max-keys 1");
    assert!(next_push(&mut reader).starts_with("invalidate "));
    assert!(writer.text("INFO stats").contains("tracking_total_items:1"));
}
