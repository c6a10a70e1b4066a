//! A long command delays only the clients that need its keys. Each node has one I/O thread and one for forwarded commands.

use super::*;

const MEMBERS: usize = 5000;

async fn with_large_values() -> Group {
    let group = Group::unsharded().await;
    let words = |word: fn(usize) -> String| Vec::from_iter((0..MEMBERS).map(word)).join(" ");
    let (members, pairs) = (words(|it| format!("member:{it}")), words(|it| format!("{it} member:{it}")));
    let fill = format!("SADD set {members}; RPUSH list {members}; ZADD zset {pairs}; HSET hash {pairs}");
    assert_eq!(group.connect(0).await.pipeline(fill).await, [":5000"; 4]);
    group
}

/// Uses other keys, in all shards, through the leader and through another node.
async fn use_other_keys(group: &Group) {
    for node in [0, 1] {
        let mut client = group.connect(node).await;
        for key in 0..64 {
            let lines = format!("SET k{key} 1; MGET k{key} missing; MULTI; INCR k{key}; EXEC");
            assert_eq!(client.pipeline(lines).await, ["+OK", "*2 $1 1 $-1", "+OK", "+QUEUED", "*1 :2"]);
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn other_keys_are_served_during_a_long_command_and_its_own_keys_wait() {
    let group = with_large_values().await;
    // A command, how its reply begins, and a later command with the reply that shows their order.
    let cases = [
        ("SORT list ALPHA LIMIT 0 1", "*1 $8 member:0", "LLEN list", ":5000"),
        ("SORT zset BY k* GET # GET no:* LIMIT 0 1", "*2 $8 member:0 $-1", "ZCARD zset", ":5000"),
        ("SUNION set none", "*5000 ", "SADD none 1", ":1"),
        ("HGETALL hash", "*10000 ", "HDEL hash 0", ":1"),
        ("ZUNIONSTORE union 2 zset set", ":5000", "ZCARD union", ":5000"),
        ("ZREMRANGEBYRANK union 0 -1", ":5000", "EXISTS union", ":0"),
        ("LREM list 0 member:7", ":1", "LLEN list", ":4999"),
        ("MULTI; SDIFFSTORE rest set none; SCARD rest; EXEC", "*2 :5000 :5000", "SPOP rest 0", "*0"),
        ("WATCH owner; MULTI; SINTERSTORE rest set set; EXEC", "*1 :5000", "SET owner 1", "+OK"),
    ];
    for (node, (line, begins, later, later_reply)) in [0, 1].into_iter().cycle().zip(cases) {
        let (mut slow, mut waiting) = (group.connect(node).await, group.connect(0).await);
        let running =
            group.pause(0, if line.contains("MULTI") { Point::InnerCommand } else { Point::Locked });
        let count = slow.write(line).await;
        running.reached().await;
        waiting.write(later).await;
        use_other_keys(&group).await;
        drop(running);
        let reply = slow.read_many(count).await.pop().unwrap();
        assert!(reply.starts_with(begins), "{line}: {reply:.100}");
        assert_eq!(waiting.read().await, later_reply, "{line}");
    }
    group.check_replicas();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_kind_of_request_waits_for_a_lock_without_its_thread() {
    let group = with_large_values().await;
    let (mut slow, running) = (group.connect(0).await, group.pause(0, Point::Locked));
    slow.write("SORT list ALPHA STORE sorted").await;
    running.reached().await;
    let cases = [
        ("LLEN sorted", ":5000"),
        ("EXISTS list sorted", ":2"),
        ("BLPOP list 0", "*2 $4 list "),
        ("WATCH sorted", "+OK"),
        ("MULTI; PING; LLEN sorted; EXEC", "*2 +PONG :5000"),
        ("EVAL return(redis.call('llen',KEYS[1])) 1 sorted", ":5000"),
        ("SCAN 0 MATCH sorted COUNT 100000", "*2 $1 0 *1 $6 sorted"),
        ("KEYS sorted", "*1 $6 sorted"),
    ];
    let mut waiting = Vec::new();
    for (line, reply) in cases {
        let mut client = group.connect(0).await;
        let count = client.write(line).await;
        waiting.push((client, count, line, reply));
    }
    use_other_keys(&group).await;
    drop(running);
    assert_eq!(slow.read().await, ":5000");
    for (mut client, count, line, begins) in waiting {
        let reply = client.read_many(count).await.pop().unwrap();
        assert!(reply.starts_with(begins), "{line}: {reply}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_split_command_that_waits_for_a_lock_keeps_its_place_in_the_pipeline() {
    let group = Group::sharded(1, |_| {}).await;
    let (local, other, remote) = (key_of(0, "a", 0), key_of(0, "b", 0), key_of(1, "c", 0));
    let (mut slow, mut client) = (group.connect(0).await, group.connect(0).await);
    assert_eq!(slow.call(format!("SET {local} {}", "x".repeat(2000))).await, "+OK");
    let running = group.pause(0, Point::Locked);
    slow.write(format!("LCS {local} {local} LEN")).await;
    running.reached().await;
    client
        .write(format!("MSET {local} 1 {other} 1 {remote} 1; MSET {other} 2 {remote} 2; GET {other}"))
        .await;
    group.connect(0).await.until_reply_has(&format!("GET {remote}"), "2").await;
    drop(running);
    assert_eq!(slow.read().await, ":2000");
    assert_eq!(client.read_many(3).await, ["+OK", "+OK", "$1 2"]);
}
