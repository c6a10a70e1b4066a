//! What tools ask to learn what a server is. The rows follow the sources of RedisInsight, which Redis for VS Code embeds,
//! StackExchange.Redis 2 and 3, and `redis_exporter`.

use hypercache_resp::frame::Frame;
use hypercache_test_support::{Client, Cluster, REDIS_8, Redis, STABLE_LEADERS, TestNode, text};

/// A command, a part of its reply, and whether a user without `@dangerous` is refused. An error begins with `-`.
const ROWS: &[(&str, &str, bool)] = &[
    // Any other reply to one of these makes the server a Sentinel or a Redis Cluster.
    ("SENTINEL MASTERS", "-ERR unknown command", false),
    ("CLUSTER INFO", NO_CLUSTER, false),
    ("CLUSTER NODES", NO_CLUSTER, false),
    // The mode, the role, the version and the modules. `HELLO` and `COMMAND INFO` are the fallbacks.
    ("INFO server", "redis_mode:standalone", true),
    ("INFO server", "redis_version:8.8.", true),
    ("INFO replication", "role:master", true),
    ("INFO all", "cluster_enabled:0", true),
    ("MODULE LIST", " ver ", true),
    ("HELLO", "server redis version 8.8.", false),
    ("HELLO", "mode standalone role master modules name ", false),
    ("COMMAND INFO ts.info graph.delete", "(nil) (nil)", false),
    // The databases. Without `CONFIG`, the last one that has keys gives their number.
    ("CONFIG GET databases", "databases 16", true),
    ("SELECT 3", "OK", false),
    ("SET key value", "OK", false),
    ("INFO keyspace", "db3:keys=1,", true),
    ("CONFIG GET timeout", "timeout 0", true),
    ("CONFIG GET slave-read-only", "slave-read-only yes", true),
    // The first screens.
    ("INFO", "instantaneous_input_kbps:", true),
    ("SCAN 0 MATCH * COUNT 10000 TYPE string", " key", false),
    ("SCAN 0 MATCH * COUNT 10000 TYPE TSDB-TYPE", "0", false),
    ("CONFIG GET slowlog*", "slowlog-max-len 128", true),
    ("CONFIG GET hash-max-ziplist-entries", "hash-max-ziplist-entries 512", true),
];
const NO_CLUSTER: &str = "-ERR This instance has cluster support disabled";

fn show(frame: &Frame) -> String {
    match frame {
        Frame::Array(items) => Vec::from_iter(items.iter().map(show)).join(" "),
        Frame::Map(pairs) => {
            Vec::from_iter(pairs.iter().flat_map(|(key, value)| [show(key), show(value)])).join(" ")
        }
        Frame::Error(_) => format!("-{}", text(frame)),
        other => text(other),
    }
}

fn check(mut client: Client) {
    assert_eq!(client.text("ACL SETUSER app on nopass ~* +@all -@dangerous"), "OK");
    for (protocol, user) in [(2, "default"), (3, "default"), (2, "app"), (3, "app")] {
        client.run(&format!("HELLO {protocol} AUTH {user} any"));
        for &(line, expected, is_dangerous) in ROWS {
            let expected = if is_dangerous && user == "app" { "-NOPERM" } else { expected };
            let reply = show(&client.command_when_served(&Vec::from_iter(line.split(' '))));
            let is_same_kind = reply.starts_with('-') == expected.starts_with('-');
            assert!(is_same_kind && reply.contains(expected), "RESP{protocol}, {user}, {line}: {reply}");
        }
    }
}

#[test]
fn tools_see_a_single_redis() {
    let redis = Redis::start(REDIS_8, &[]);
    check(redis.client());
    let node = TestNode::start();
    check(node.client());
    let cluster = Cluster::builder().factor(3).sharded(false).yaml(STABLE_LEADERS).start();
    check(cluster[(cluster.leader_of("default", 0) + 1) % 3].client());
}
