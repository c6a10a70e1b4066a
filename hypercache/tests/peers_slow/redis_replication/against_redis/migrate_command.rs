//! `MIGRATE`.

use hypercache_test_support::{Client, REDIS_7, Redis, TestNode, text, wait_until, wire};

use crate::support::import::run_all;
use crate::support::redis_replication::start_cluster;

/// The replies of both servers to a series of migrations, with `""` for an empty argument.
fn replies(mut from: Client) -> Vec<String> {
    let server = Redis::start(REDIS_7, &["--requirepass", "pw"]);
    let (mut target, migrate) = (server.client(), format!("MIGRATE 127.0.0.1 {}", server.address.port()));
    run_all(&mut target, &["AUTH pw", "SELECT 3", "SET taken old"]);
    run_all(
        &mut from,
        &["SELECT 2", "SET a 1 EX 1000", "SADD b x", "XADD c 1-1 f v", "MSET taken new d 4 e 5"],
    );
    let mut replies = Vec::new();
    for rest in [
        "missing 3 9000 AUTH pw",
        "a 3 9000 AUTH pw",
        "\"\" 3 9000 COPY AUTH2 default pw KEYS b missing c",
        "\"\" 3 9000 AUTH pw KEYS d taken e",
        "taken 3 9000 REPLACE AUTH pw",
        "b 3 9000 KEYS c",
        "b 3 9000 AUTH",
        "b x 9000",
        "b 3 9000 AUTH wrong",
    ] {
        let line = format!("{migrate} {rest}");
        replies.push(text(
            &from.command(&line.split(' ').map(|word| word.trim_matches('"')).collect::<Vec<_>>()),
        ));
        for client in [&mut from, &mut target] {
            replies.extend(["MGET a d e taken", "SMEMBERS b", "XRANGE c - +"].map(|line| client.text(line)));
        }
    }
    assert!((1..=1000).contains(&target.text("TTL a").parse().unwrap()));
    target.send("SHUTDOWN NOSAVE\r\n");
    assert!(target.has_ended());
    assert!(from.text(&format!("{migrate} b 3 9000")).starts_with("IOERR"));
    assert_eq!(from.text("EXISTS b"), "1");
    replies
}

#[test]
fn migrate_does_what_redis_does() {
    let (redis, node, cluster) = (Redis::start(REDIS_7, &[]), TestNode::start(), start_cluster(true));
    let expected = replies(redis.client());
    assert_eq!(replies(node.client()), expected);
    assert_eq!(replies(cluster[0].client()), expected);
}

#[test]
fn a_write_during_the_transfer_is_not_lost() {
    let (server, node) = (Redis::start(REDIS_7, &[]), TestNode::start());
    let (mut client, mut writer, mut target) = (node.client(), node.client(), server.client());
    run_all(&mut client, &["SET k old"]);
    run_all(&mut target, &["CLIENT PAUSE 60000 WRITE"]);
    client.send(wire(&["MIGRATE", "127.0.0.1", &server.address.port().to_string(), "k", "0", "60000"]));
    wait_until("RESTORE waits", || target.text("INFO clients").contains("blocked_clients:1"));
    run_all(&mut writer, &["SET k new"]);
    run_all(&mut target, &["CLIENT UNPAUSE"]);
    assert_eq!([text(&client.reply()), target.text("GET k"), client.text("EXISTS k")], ["OK", "new", "0"]);
}
