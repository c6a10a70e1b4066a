//! A replica gets what it can load. Otherwise it is refused with one error, and its retries cost no full sync.

use std::io::Write as _;

use hypercache_resp::frame::Frame;
use hypercache_test_support::{Port, TestNode, text, wait_until};

use crate::support::import::run_all;
use crate::support::redis_replication::hostile::{Mock, commands, full_sync};
use crate::support::redis_replication::way_back::follow;
use crate::support::redis_replication::{catch_up, info};

#[test]
fn a_node_replicates_messages_stores_and_definitions() {
    let (node, other) = (TestNode::start(), TestNode::start());
    let (mut replica, mut subscriber) = (other.client(), other.client());
    let fill = |name: &str| {
        let lines = format!(
            "STORE CREATE {name}; SELECT {name}; FT.CREATE i ON JSON SCHEMA $.n AS n NUMERIC; JSON.SET d $ {{\"n\":1}}; \
             BF.ADD f a; SET t 1 EX 900"
        );
        run_all(&mut node.client(), &Vec::from_iter(lines.split("; ")));
    };
    fill("synced");
    run_all(&mut replica, &["FT.CREATE own SCHEMA t TEXT", "CONFIG SET notify-keyspace-events KA"]);
    run_all(&mut subscriber, &["PSUBSCRIBE *", "SSUBSCRIBE s"]);
    let mut primary = follow(&mut replica, &node);
    run_all(
        &mut primary,
        &["PUBLISH c 1", "SPUBLISH s 2", "MULTI", "SET k 1", "PUBLISH c 3", "DEL k", "EXEC"],
    );
    primary.command(&["EVAL", "redis.call('SET', 'k', 1) redis.call('PUBLISH', 'c', 4)", "0"]);
    for expected in ["1", "2", "set", "3", "del", "set", "4"] {
        let Frame::Array(message) = subscriber.reply() else { panic!("no message") };
        assert_eq!(text(message.last().unwrap()), expected);
    }
    fill("streamed");
    catch_up(&mut replica, &mut primary);
    assert_eq!(replica.query("FT._LIST"), "");
    for name in ["synced", "streamed"] {
        assert_eq!(replica.query(&format!("SELECT {name}; BF.EXISTS f a")), "1");
        wait_until("the index is built", || replica.query("FT.SEARCH i * NOCONTENT") == "1\nd");
        let why = replica.query("WHY t TEXT");
        assert!(why.contains(&format!("created (copied from {}), TTL 1", node.resp)), "{why}");
        assert!(why.ends_with(" min") && !why.contains(" d ago"), "{why}");
    }
    run_all(&mut primary, &["STORE DROP streamed", "SELECT synced", "FT.DROPINDEX i"]);
    assert_eq!(primary.text("WAIT 1 0"), "1");
    assert_eq!(replica.query("SELECT synced; FT._LIST"), "");
    assert!(replica.text("SELECT streamed").starts_with("ERR"));
    assert!(replica.text("WAIT 0 0").starts_with("ERR WAIT cannot be used with replica instances"));
    assert_eq!(info(&mut primary, "sync_full"), "1");
}

#[test]
fn an_expired_field_is_hidden_until_the_primary_decides() {
    let node = TestNode::start();
    let mut client = node.client();
    let (mut link, _) = Mock::followed_by(&mut client).accept();
    let lines = ["HSET h a 1 b 2", "HPEXPIREAT h 1700000000000 FIELDS 1 a", "SADD s h"];
    link.write_all(&[full_sync(), commands(&lines)].concat()).unwrap();
    wait_until("the stream is applied", || client.text("EXISTS s") == "1");
    for (line, expected) in [
        ("HGET h a", "HGET h none"),
        ("HMGET h a b", "HMGET h none b"),
        ("HEXISTS h a", "HEXISTS h none"),
        ("HSTRLEN h a", "HSTRLEN h none"),
        ("HTTL h FIELDS 1 a", "HTTL h FIELDS 1 none"),
        ("HSCAN h 0", "HSCAN h 0 MATCH b"),
        ("HVALS h", "HMGET h b"),
        ("SORT_RO s BY nosort GET *->a", "HMGET h none"),
    ] {
        assert_eq!(client.run(line), client.run(expected), "{line}");
    }
    assert_eq!(client.query("HGETALL h"), "b\n2");
    link.write_all(&commands(&["HPERSIST h FIELDS 1 a"])).unwrap();
    wait_until("the field is back", || client.text("HGET h a") == "1");
}

#[test]
fn a_replica_that_never_loads_the_file_backs_off() {
    let (node, port) = (TestNode::start(), Port::reserve());
    wait_until("the replica is refused", || {
        let mut replica = node.client();
        run_all(&mut replica, &[&format!("REPLCONF listening-port {}", port.number())]);
        replica.text("PSYNC ? -1").starts_with("NOMASTERLINK the replica has disconnected without loading")
    });
    assert!(info(&mut node.client(), "refused_replica0").contains("without loading"));
}
