//! Pipelines on an unsharded store: their order, and the round trips that they take.

use hypercache_resp::frame::Frame;
use hypercache_test_support::{Client, Cluster, ClusterBuilder, STABLE_LEADERS, TestNode, text, wire};
use serde_json::json;

use crate::replica_reads::roles;

fn builder() -> ClusterBuilder {
    Cluster::builder().factor(3).sharded(false)
}

/// Sends commands that each end with a semicolon, in one write. Returns their number.
fn send(client: &mut Client, commands: &str) -> usize {
    let encode = |command: &str| wire(&command.split_whitespace().collect::<Vec<_>>());
    let commands: Vec<_> = commands.split_terminator(';').map(encode).collect();
    client.send(commands.concat());
    commands.len()
}

fn pipeline(client: &mut Client, commands: &str) -> Vec<Frame> {
    (0..send(client, commands)).map(|_| client.reply()).collect()
}

/// The number in a reply, or in the reply of a transaction's only command.
fn number(reply: &Frame) -> Option<u64> {
    match reply {
        Frame::Array(replies) => number(replies.first()?),
        Frame::Error(_) => panic!("{reply:?}"),
        _ => text(reply).parse().ok(),
    }
}

fn numbers(client: &mut Client, commands: &str) -> Vec<u64> {
    pipeline(client, commands).iter().filter_map(number).collect()
}

fn batches(node: &TestNode) -> u64 {
    let page = node.metrics();
    let series = page.lines().filter(|line| line.starts_with("hypercache_cluster_forwarded_batches_total"));
    series.map(|line| line.rsplit(' ').next().unwrap().parse::<u64>().unwrap()).sum()
}

#[test]
fn transactions_and_scripts_share_one_forwarded_batch() {
    let cluster = builder().yaml(STABLE_LEADERS).start();
    let node = &cluster[roles(&cluster)[1]];
    let (mut client, before) = (node.client(), batches(node));
    let commands = "MULTI; INCRBY n 1; EXEC; EVAL return(redis.call('incr','n')) 0; INCR n;".repeat(40);
    assert_eq!(numbers(&mut client, &commands), Vec::from_iter(1..=120));
    assert_eq!(batches(node) - before, 1);
    let statistics = node.query("INFO commandstats");
    for command in ["multi", "incrby", "exec"] {
        assert!(statistics.contains(&format!("cmdstat_{command}:calls=40,")), "{statistics}");
    }

    // The leader returns large replies in several answers.
    assert_eq!(client.text("SETRANGE large 600000 x"), "600001");
    let before = batches(node);
    assert_eq!(numbers(&mut client, &"MULTI; INCR m; GET large; EXEC;".repeat(6)), Vec::from_iter(1..=6));
    assert_eq!(batches(node) - before, 3);
}

#[test]
fn an_http_batch_is_forwarded_together() {
    let cluster = builder().yaml(STABLE_LEADERS).start();
    let node = &cluster[roles(&cluster)[1]];
    for count in [10, 100] {
        let items = Vec::from_iter((0..count).map(|at| json!({"key": format!("k{}", at % 5), "value": at})));
        let before = batches(node);
        let put = node.request("POST", "/api/cache/batch/put").json(&json!({"items": items}).to_string());
        assert_eq!((put.send().json()["stored"].as_u64(), batches(node) - before), (Some(count), 1));
        assert_eq!(node.query("GET k4"), (count - 1).to_string());
    }
}

#[test]
fn pipelined_transactions_get_the_replies_of_a_single_server() {
    let (cluster, single) = (builder().yaml(STABLE_LEADERS).start(), TestNode::start());
    let [leader, other, _] = roles(&cluster);
    for commands in [
        "SET a x; INCR a; MULTI; INCR a; INCR b; EXEC; MULTI; EXEC; MULTI; PING; EXEC; GET b;",
        "INCR a; MULTI; INCR a; NONSENSE; EXEC; MULTI; INCR a; DISCARD; EXEC; MULTI; MULTI; INCR a; EXEC; GET a;",
        "INCR a; MULTI; INCR a; SELECT 1; INCR a; EXEC; MULTI; INCR a; EXEC; GET a; SELECT 0; GET a;",
        "WATCH a; INCR a; MULTI; INCR a; EXEC; MULTI; INCR a; EXEC; WATCH a; MULTI; INCR a; EXEC; GET a;",
        "MULTI; INCR a; EXEC; DBSIZE; MULTI; FLUSHDB; EXEC; PUBLISH c m; MULTI; INCR b; KEYS *; EXEC; MGET a b;",
        "MULTI; BLPOP l 0; RPUSH l x y; EXEC; BLPOP l 0; MULTI; LPOP l; EXEC; EXISTS l;",
    ] {
        let [expected, at_leader, elsewhere] = [&single, &cluster[leader], &cluster[other]]
            .map(|node| pipeline(&mut node.client(), &format!("FLUSHALL; {commands}")));
        assert_eq!((&at_leader, &elsewhere), (&expected, &expected), "{commands}");
    }
    let mut client = cluster[other].client();
    send(&mut client, "CLIENT REPLY OFF; MULTI; INCR quiet; EXEC; GET quiet; CLIENT REPLY ON; GET quiet;");
    assert_eq!([text(&client.reply()), text(&client.reply())], ["OK", "1"]);
}
