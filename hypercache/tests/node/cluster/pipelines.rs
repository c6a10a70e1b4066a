//! Pipelines on an unsharded store: their order, and the round trips that they take.

use hypercache_protocol::resp::frame::Frame;
use hypercache_test_support::{
    Client, Cluster, ClusterBuilder, STABLE_LEADERS, TestNode, text, wait_for, wait_until, wire,
};

use super::replica_reads::{forwarded, read_locally, roles, served};
use crate::telemetry_support::value_of;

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

#[test]
fn scripts_on_the_script_thread_wait_for_the_replicas_together() {
    let cluster = builder().yaml(STABLE_LEADERS).start();
    let [leader, other, _] = roles(&cluster).map(|node| &cluster[node]);
    // While there is a monitor, every script runs on the script thread.
    let (mut monitor, mut client) = (leader.client(), leader.client());
    assert_eq!((monitor.text("MONITOR"), client.text("SET n 0")), ("OK".to_owned(), "OK".to_owned()));
    let waits = || value_of(&leader.metrics(), "hypercache_replication_wait_seconds_count");
    let (before, script) = (waits(), "EVAL return(redis.call('incr','n')) 1 n;");
    assert_eq!(numbers(&mut client, &format!("{script} INCR n;").repeat(20)), Vec::from_iter(1..=40));
    assert!(waits() - before <= 1.0);
    assert_eq!(other.query("READONLY; GET n"), "40");

    // Neither a script that fails nor a command that blocks holds the earlier replies.
    send(&mut client, &format!("{script} EVAL error() 0; {script} BLPOP empty 0;"));
    let replies = [(); 3].map(|()| client.reply());
    assert!(matches!(replies, [Frame::Integer(41), Frame::Error(_), Frame::Integer(42)]), "{replies:?}");
}

#[test]
fn a_replica_serves_a_write_as_soon_as_it_has_the_answer() {
    let cluster = builder().yaml(STABLE_LEADERS).start();
    let node = &cluster[roles(&cluster)[1]];
    let mut count = 0;
    // A lease can lapse on a busy machine. The replies must be right then too.
    wait_until("only the reads within a pipeline are forwarded", || {
        read_locally(node, "GET other");
        let (mut client, before) = (node.client(), (served(node), forwarded(node, "order")));
        for _ in 0..20 {
            count += 1;
            assert_eq!(numbers(&mut client, "MULTI; INCR n; EXEC; GET n;"), [count, count]);
            assert_eq!(numbers(&mut client, "GET n;"), [count]);
        }
        (served(node), forwarded(node, "order")) == (before.0 + 20.0, before.1 + 20.0)
    });
}

#[test]
fn pipelined_transactions_run_once_and_in_order_while_the_leader_stops() {
    let mut cluster = builder().yaml(STABLE_LEADERS).start();
    let [leader, other, _] = roles(&cluster);
    let (mut client, mut count) = (cluster[other].client(), 0);
    let leading = |cluster: &Cluster| -> Vec<usize> {
        let leads =
            |node: &usize| cluster[*node].get("/health").json()["cluster"]["leads_default_store"] == true;
        (0..3).filter(|node| cluster.is_running(*node)).filter(leads).collect()
    };
    assert_eq!(leading(&cluster), [leader]);
    std::thread::scope(|scope| {
        let stopping = scope.spawn(|| cluster.stop(leader));
        while !stopping.is_finished() {
            let replies = numbers(&mut client, &("MULTI; INCR n; EXEC; INCR n;".repeat(50) + "GET n;"));
            assert_eq!(replies, Vec::from_iter((count + 1..=count + 100).chain([count + 100])));
            count += 100;
        }
    });
    wait_until("only the new leader reports that it leads", || {
        leading(&cluster) == [cluster.leader_of("default", other)]
    });
}

#[test]
fn a_batch_whose_leader_dies_is_not_repeated() {
    let mut cluster = builder().yaml("cluster: {election_timeout: 3s}").start();
    let [leader, other, third] = roles(&cluster);
    let mut client = cluster[other].client();
    assert_eq!(client.text_when_served("SET n 0"), "OK");
    // The script never ends, so the leader dies in the middle of the batch.
    let mut request: Vec<_> = ["MULTI", "GET n", "EXEC", "MULTI", "INCR n", "EXEC"]
        .map(|line| wire(&Vec::from_iter(line.split(' '))))
        .into();
    request.extend([wire(&["EVAL", "while true do end", "0"]), wire(&["INCR", "n"]), wire(&["GET", "n"])]);
    client.send(request.concat());
    for node in [other, third] {
        wait_until("the replica has the transaction", || cluster[node].query("READONLY; GET n") == "1");
    }
    cluster.kill(leader);
    // If the first transaction were repeated, it would see the write of the second.
    let replies: Vec<_> = std::iter::from_fn(|| client.try_reply()).map(|reply| text(&reply)).collect();
    assert_eq!(replies, ["OK", "QUEUED"]);
    assert_eq!(wait_for("there is a new leader", || cluster[other].query("GET n").parse::<u64>().ok()), 1);
}
