//! Through any node, an unsharded store behaves like a standalone one.

mod busy;
mod monitor;
mod tracking;

use hypercache_resp::frame::Frame;
use hypercache_test_support::{Client, Cluster, STABLE_LEADERS, TestNode, text, wait_until, wire};

use crate::views::cluster_client;

const CROSS_GROUP: &str = "ERR these stores are in different placement groups, so one command, transaction or script cannot use both";

/// A reply on one line, with lists in brackets.
fn show(frame: &Frame) -> String {
    match frame {
        Frame::Array(frames) | Frame::Push(frames) => {
            format!("[{}]", frames.iter().map(show).collect::<Vec<_>>().join(" "))
        }
        other => text(other),
    }
}

/// Sends commands as one pipeline and returns their replies. Semicolons separate commands, and backticks quote a
/// script.
fn pipeline(client: &mut Client, commands: &str) -> Vec<String> {
    let encode = |command: &str| {
        let parts = command.split('`').enumerate();
        let words = parts
            .flat_map(|(at, part)| if at % 2 == 1 { vec![part] } else { part.split_whitespace().collect() });
        wire(&words.collect::<Vec<_>>())
    };
    client.send(commands.split(';').flat_map(encode).collect::<Vec<_>>());
    commands.split(';').map(|_| show(&client.reply())).collect()
}

/// Runs each row as a pipeline, and compares its last reply.
#[track_caller]
fn check(client: &mut Client, rows: &[(&str, &str)]) {
    for (commands, expected) in rows {
        let replies = pipeline(client, commands);
        assert_eq!(replies.last().unwrap(), expected, "{commands}: {replies:?}");
    }
}

#[track_caller]
fn check_error(client: &mut Client, commands: &str, expected: &str) {
    let replies = pipeline(client, commands);
    assert!(replies.iter().any(|reply| reply.contains(expected)), "{commands}: {replies:?}");
}

fn digest(script: &str) -> String {
    sha1_smol::Sha1::from(script).digest().to_string()
}

#[test]
fn every_node_serves_an_unsharded_store_like_one_server() {
    let cluster = Cluster::builder().factor(3).sharded(false).yaml(STABLE_LEADERS).start();
    for (index, node) in cluster.running().enumerate() {
        let next = &cluster[(index + 1) % 3];
        transactions_and_scripts(node);
        databases(node, next);
        script_cache(node, next);
        blocking(node, next);
        messages(node, &cluster);
    }
    tracking::in_every_mode(&cluster);
    monitor::on_every_node(&cluster);
    new_stores_accept_writes(&cluster);
    cluster_port(&cluster);
    other_placement_groups(&cluster);
    memory_limits(&cluster);
}

fn new_stores_accept_writes(cluster: &Cluster) {
    for (node, sharded) in cluster.running().zip(["NO", "YES", "NO"]) {
        let create = format!("STORE CREATE fresh SHARDED {sharded} REPLICAS 3");
        let mut client = node.client();
        pipeline(&mut client, &create);
        check(
            &mut client,
            &[("SELECT fresh; MSET a 1 b 2 c 3 d 4", "OK"), ("SELECT 0; STORE DROP fresh", "OK")],
        );
    }
}

fn transactions_and_scripts(node: &TestNode) {
    check(
        &mut node.client(),
        &[
            ("FLUSHALL; MSETNX a 1 b 2 c 3", "1"),
            ("EVAL `return redis.call('get', 'a') + redis.call('incr', 'b')` 0", "4"),
            (
                "EVAL `return {redis.call('dbsize'), redis.call('keys', 'a'), redis.call('get', 'c')}` 1 a",
                "[3 [a] 3]",
            ),
            ("EVAL_RO `return #redis.call('scan', 0, 'count', 1000)[2]` 0", "3"),
            (
                "FUNCTION LOAD REPLACE `#!lua name=t\nredis.register_function('size', function() return redis.call('dbsize') end)`",
                "t",
            ),
            ("FCALL size 0", "3"),
            ("MULTI; DBSIZE; KEYS b; SCAN 0 MATCH c COUNT 1000; EXEC", "[3 [b] [0 [c]]]"),
            ("MULTI; FLUSHDB; SET only 1; RANDOMKEY; WAIT 0 0; EXEC", "[OK OK only 2]"),
            ("EVAL `redis.call('flushall') return redis.call('dbsize')` 0", "0"),
            ("RPUSH ids 1 2; MSET w1 9 w2 8 n1 one n2 two; SORT ids BY w* GET n*", "[two one]"),
            ("MULTI; SORT ids BY w* GET n* STORE names; LRANGE names 0 -1; EXEC", "[2 [two one]]"),
            ("SET a 1; WAIT 2 0", "2"),
        ],
    );
    let sorted = node
        .request("POST", "/api/command")
        .json(r#"["SORT", "ids", "BY", "w*", "GET", "n*"]"#)
        .send()
        .text();
    assert!(sorted.contains(r#"["two","one"]"#), "{sorted}");
}

fn databases(node: &TestNode, other: &TestNode) {
    let (mut client, mut other) = (node.client(), other.client());
    check(
        &mut client,
        &[
            (
                "FLUSHALL; MULTI; SET a 0; SELECT 1; SET a 1; DBSIZE; SELECT nowhere; EXEC",
                "[OK OK OK 1 ERR DB index is out of range]",
            ),
            ("GET a", "1"),
            ("EVAL `redis.call('select', 0) return redis.call('get', 'a')` 0", "0"),
            ("GET a", "1"),
            ("MULTI; COPY a b DB 0; MOVE a 2; SELECT 2; GET a; SELECT 0; GET b; EXEC", "[1 1 OK 1 OK 1]"),
            ("SWAPDB 0 2; MGET a b", "[1 (nil)]"),
            ("WATCH a; SELECT 2; WATCH b; MULTI; SELECT 1; SET a 5; EXEC", "[OK OK]"),
            ("SELECT 0; WATCH a; SELECT 2; WATCH b", "OK"),
        ],
    );
    check(&mut other, &[("SET a changed", "OK")]);
    // An aborted transaction selects nothing.
    check(&mut client, &[("MULTI; SELECT 1; SET a 6; EXEC", "(nil)"), ("GET a", "0")]);
    check_error(&mut client, "MULTI; SWAPDB 0 1; EXEC", "cannot be used in a transaction");
}

fn script_cache(node: &TestNode, other: &TestNode) {
    let (mut client, mut other) = (node.client(), other.client());
    let [one, two] = ["return 1", "return 2"].map(digest);
    check(&mut client, &[(&format!("SCRIPT FLUSH; EVAL `return 1` 0; SCRIPT EXISTS {one} {two}"), "[1 0]")]);
    check(&mut other, &[(&format!("EVALSHA {one} 0"), "1"), (&format!("SCRIPT EXISTS {one}"), "[1]")]);
    let load = format!("MULTI; SCRIPT LOAD `return 2`; EVALSHA {two} 0; SCRIPT EXISTS {two}; EXEC");
    check(&mut client, &[(&load, &format!("[{two} 2 [1]]")), ("MULTI; SCRIPT FLUSH; EXEC", "[OK]")]);
    check(&mut other, &[(&format!("SCRIPT EXISTS {one} {two}"), "[0 0]")]);
    check_error(&mut client, &format!("EVALSHA {one} 0"), "NOSCRIPT");
}

fn blocking(node: &TestNode, other: &TestNode) {
    let (mut client, mut other) = (node.client(), other.client());
    check(&mut other, &[("FLUSHALL; XGROUP CREATE s g 0 MKSTREAM; XGROUP CREATE t g 0 MKSTREAM", "OK")]);
    for (blocked, write, expected) in [
        ("BRPOP critical default low 0", "LPUSH low job", "[low job]"),
        ("BLMOVE from to LEFT LEFT 0", "EVAL `redis.call('lpush', 'from', 'job')` 0", "job"),
        ("BZPOPMIN y z 0", "MULTI; ZADD z 2 b; ZADD z 1 a; EXEC", "[z a 1]"),
        ("XREAD BLOCK 0 STREAMS u v 0 0", "XADD v 1-1 f 1", "[[v [[1-1 [f 1]]]]]"),
        ("XREADGROUP GROUP g c BLOCK 0 STREAMS s t > >", "XADD t 1-1 f 1", "[[t [[1-1 [f 1]]]]]"),
    ] {
        client.send(wire(&blocked.split(' ').collect::<Vec<_>>()));
        wait_until("the client is blocked", || node.client().text("CLIENT LIST").contains("flags=b"));
        pipeline(&mut other, write);
        assert_eq!(show(&client.reply()), expected, "{blocked}");
    }
}

fn messages(node: &TestNode, cluster: &Cluster) {
    const BURST: usize = 2000;
    let mut subscribers: Vec<Client> = cluster.running().map(TestNode::client).collect();
    for subscriber in &mut subscribers {
        check(subscriber, &[("CONFIG SET notify-keyspace-events Exe", "OK")]);
        pipeline(subscriber, "SUBSCRIBE c; SUBSCRIBE __keyevent@0__:expired");
    }
    let script = format!("EVAL `for i = 3, {BURST} do redis.call('publish', 'c', i) end` 0");
    let commands =
        format!("PUBLISH c 0; MULTI; SET a 1; PUBLISH c 1; EXEC; PUBLISH c 2; {script}; PUBLISH c last");
    check(&mut node.client(), &[(&commands, "3"), ("SET brief 1 PX 1", "OK")]);
    for subscriber in &mut subscribers {
        for payload in (0..=BURST).map(|number| number.to_string()).chain(["last".to_owned()]) {
            assert_eq!(show(&subscriber.reply()), format!("[message c {payload}]"));
        }
        assert_eq!(show(&subscriber.reply()), "[message __keyevent@0__:expired brief]");
        check(subscriber, &[("RESET", "RESET")]);
    }
}

fn cluster_port(cluster: &Cluster) {
    let leader = cluster.leader_of("default", 0);
    let address = |index: usize| {
        let nodes = cluster_client(&cluster[index]).text("CLUSTER NODES");
        let own = nodes.lines().find(|line| line.contains("myself")).unwrap();
        own.split([' ', '@']).nth(1).unwrap().parse::<std::net::SocketAddr>().unwrap()
    };
    let mut follower = Client::connect(address((leader + 1) % 3));
    let slots = show(&follower.run("CLUSTER SLOTS"));
    assert!(slots.starts_with(&format!("[[0 16383 [127.0.0.1 {} ", address(leader).port())), "{slots}");
    check(&mut follower, &[("MSET a 1 b 2", &format!("MOVED 15495 {}", address(leader)))]);
    check(&mut Client::connect(address(leader)), &[("MSET a 1 b 2; MGET a b", "[1 2]")]);
}

fn other_placement_groups(cluster: &Cluster) {
    pipeline(&mut cluster[0].client(), "STORE CREATE jobs; STORE CREATE pages SHARDED YES");
    cluster.wait_until_in_sync();
    let keys: String = (0..50).map(|number| format!(" key:{number}")).collect();
    for node in cluster.running() {
        let mut client = node.client();
        for store in ["jobs", "pages"] {
            for commands in [
                format!("MOVE a {store}"),
                format!("MULTI; SET a 9; SELECT {store}; SET a 9; EXEC"),
                format!("EVAL `redis.call('select', '{store}') redis.call('set', 'a', 9)` 0"),
                format!("WATCH a; SELECT {store}; WATCH a; UNWATCH; SELECT 0"),
            ] {
                check_error(&mut client, &commands, CROSS_GROUP);
            }
        }
        check_error(&mut client, "MULTI; FLUSHALL; EXEC", "some stores are in another placement group");
        check(&mut client, &[("GET a", "1"), ("MULTI; SELECT jobs; DBSIZE; EXEC", "[OK 0]")]);
        // The script is loaded only on the leader of another store.
        let script = format!("return {}", node.resp.port());
        pipeline(&mut node.client(), &format!("EVAL `{script}` 0"));
        let port = node.resp.port().to_string();
        check(&mut client, &[(&format!("EVALSHA {} 0", digest(&script)), &port)]);
        let advice = "CROSSSLOT Keys in request don't hash to the same slot; give the keys the same {hash tag}, \
                      or run STORE ALTER pages SHARDED NO";
        check(&mut client, &[(&format!("SELECT pages; SUNION{keys}"), advice)]);
    }
}

fn memory_limits(cluster: &Cluster) {
    let stores = "STORE CREATE lru MAXMEMORY 256kb EVICTION lru VALUECOMPRESSION no; \
        STORE CREATE full MAXMEMORY 256kb EVICTION volatile-lru VALUECOMPRESSION no";
    pipeline(&mut cluster[0].client(), stores);
    cluster.wait_until_in_sync();
    let value = "v".repeat(20_000);
    let fill = |store: &str| {
        let mut client = cluster[(cluster.leader_of(store, 0) + 1) % 3].client();
        check(&mut client, &[(&format!("SELECT {store}"), "OK")]);
        let write =
            |number| pipeline(&mut client, &format!("MULTI; SET key:{number} {value}; EXEC")).remove(2);
        (0..40).map(write).collect::<Vec<_>>()
    };
    let mut subscriber = cluster[(cluster.leader_of("lru", 0) + 2) % 3].client();
    subscriber.run("PSUBSCRIBE __keyevent@*__:evicted");
    assert_eq!(fill("lru"), ["[OK]"; 40]);
    assert!(show(&subscriber.reply()).contains(":evicted key:"));
    let refused = fill("full").remove(39);
    assert!(refused.starts_with("EXECABORT Transaction discarded because of: OOM"), "{refused}");

    let load = "FUNCTION LOAD `#!lua name=late\nredis.register_function('late', function() end)`";
    // The budgets of the two stores would not fit.
    let shrink = "STORE DROP lru; STORE DROP full; CONFIG SET maxmemory-policy noeviction maxmemory 1";
    check(&mut cluster[0].client(), &[(shrink, "OK")]);
    for node in cluster.running() {
        let mut client = node.client();
        check_error(&mut client, load, "OOM command not allowed");
        check_error(&mut client, "SETNX refused 1", "OOM command not allowed");
        let statistics = client.text("INFO commandstats");
        let line = statistics.lines().find(|line| line.starts_with("cmdstat_setnx:")).unwrap();
        assert!(line.contains(":calls=0,") && line.ends_with("rejected_calls=1,failed_calls=0"), "{line}");
    }
}

#[test]
fn transactions_scripts_and_cached_values_stay_correct_across_a_failover() {
    const SCRIPT: &str =
        "redis.call('set', 'old', 1) redis.call('flushdb') redis.call('mset', 'a', ARGV[1], 'b', ARGV[1])";
    let mut cluster = Cluster::builder().factor(3).sharded(false).persistence("aof_only").start();
    let leader = cluster.leader_of("default", 0);
    let followers = [1, 2].map(|offset| (leader + offset) % 3);
    let mut writer = cluster[followers[0]].client();
    check(&mut writer, &[("MSET a 0 b 0", "OK"), (&format!("EVAL `{SCRIPT}` 0 first"), "(nil)")]);
    let mut trackers = followers.map(|index| tracking::connect(&cluster[index], "ON"));
    trackers.iter_mut().for_each(|tracker| check(tracker, &[("GET a", "first")]));
    let mut users = followers.map(|index| cluster[index].client());
    // The leader may have served this pop without replying.
    writer.send(wire(&["BRPOP", "jobs", "0"]));
    wait_until("the leader has the blocked client", || {
        cluster[leader].metrics().contains("hypercache_blocked_clients 1")
    });
    cluster.fail_over(leader);
    assert!(writer.has_ended());
    for (tracker, user) in trackers.iter_mut().zip(&mut users) {
        assert_eq!(show(&tracker.reply()), "[invalidate (nil)]");
        check(user, &[("MULTI; MGET a b old; DBSIZE; EXEC", "[[first first (nil)] 2]")]);
    }
    for user in users.iter_mut().rev() {
        check(user, &[(&format!("MULTI; EVALSHA {} 0 new; GET b; EXEC", digest(SCRIPT)), "[(nil) new]")]);
    }
    for index in followers {
        let actions = cluster[index].events();
        assert!(!actions.iter().any(|action| action.contains("panic")), "{actions:?}");
    }
}
