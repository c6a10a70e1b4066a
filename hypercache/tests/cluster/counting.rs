//! The node that receives a command reports it, including all the time that its client waited.

use std::time::Duration;

use hypercache_test_support::{Cluster, STABLE_LEADERS, TestNode, text, wait_for, wait_until};
use opentelemetry_proto::tonic::trace::v1::Span;
use rustix::process::Signal;
use serde_json::Value;

use crate::support::counting::{
    Metrics, ROUNDS, assert_blocking_is_not_latency, assert_counted_once, assert_queried_series_exist,
};
use crate::support::telemetry::{Collector, attribute};

const STALL: Duration = Duration::from_millis(150);

/// An unsharded cluster that logs every command and exports its spans.
fn observed(collector: &Collector) -> Cluster {
    let options =
        Cluster::builder().factor(3).sharded(false).persistence("aof+snapshot").yaml(STABLE_LEADERS);
    options.flags(&["--command-log", "all", "--otlp-endpoint", &collector.endpoint()]).start()
}

/// A cluster whose default store is unsharded, and whose store `pages` is sharded.
fn start(collector: &Collector) -> Cluster {
    let cluster = observed(collector);
    assert_eq!(cluster[0].client().text("STORE CREATE pages SHARDED YES INDEX 1"), "1");
    for node in cluster.running() {
        wait_until("the store exists", || node.client().text("STORE LIST").contains("pages"));
    }
    cluster.wait_until_in_sync();
    cluster
}

/// The leader of the default store, then the other nodes.
fn by_role(cluster: &Cluster) -> [&TestNode; 3] {
    let leader = cluster.leader_of("default", 0);
    [0, 1, 2].map(|offset| &cluster[(leader + offset) % 3])
}

fn lines_of(node: &TestNode, command: &str) -> Vec<Value> {
    node.lines("command").into_iter().filter(|line| line["db.operation.name"] == command).collect()
}

#[test]
fn a_command_is_counted_once_by_the_node_that_received_it() {
    let collector = Collector::start();
    let mut cluster = start(&collector);
    let [leader, entry, third] = by_role(&cluster);
    assert_queried_series_exist(entry, "pages", |_| true);
    let [counted, _] = ["default", "pages"].map(|store| assert_counted_once(entry, &[leader, third], store));

    let infos = [entry, leader, third].map(|node| node.client().text("INFO commandstats"));
    let expected = 2 * counted.sent.values().sum::<u32>() as usize;
    let is_workload =
        |line: &Value| line["db.operation.name"].as_str().is_some_and(|name| counted.sent.contains_key(name));
    let logged = |node: &TestNode| node.lines("command").into_iter().filter(is_workload).collect::<Vec<_>>();
    let lines =
        wait_for("every command is logged", || Some(logged(entry)).filter(|lines| lines.len() >= expected));
    assert_eq!([leader, third].map(|node| logged(node).len()), [0, 0]);
    for (command, count) in &counted.sent {
        let (field, count) = (format!("cmdstat_{}:", command.to_lowercase()), 2 * *count as usize);
        assert!(infos[0].contains(&format!("{field}calls={count},")), "{command}: {}", infos[0]);
        assert!(infos[1..].iter().all(|info| !info.contains(&field)), "{command}: {infos:?}");
        assert_eq!(
            lines.iter().filter(|line| line["db.operation.name"] == **command).count(),
            count,
            "{command}"
        );
    }
    assert!(lines_of(entry, "GET").iter().all(|line| line["hypercache.result"] == "hit"));
    assert_blocking_is_not_latency(entry);

    let is_failure = |span: &&Span| span.attributes.iter().any(|it| it.key == "db.response.status_code");
    wait_until("the failures have spans", || {
        collector.spans().iter().filter(is_failure).count() >= 2 * ROUNDS as usize
    });
    // A node exports its remaining spans when it stops.
    cluster.stop_all();
    let spans = collector.spans();
    let failures: Vec<_> = spans.iter().filter(is_failure).map(|span| span.name.as_str()).collect();
    assert_eq!(failures, ["LPOP"; 2 * ROUNDS as usize]);
}

/// Runs `write`, which creates a key, while a replica is stalled.
fn with_stalled_replica([leader, _, replica]: [&TestNode; 3], write: impl FnOnce() + Send) {
    // A scrape could take so long that the replica leaves the in-sync set.
    let mut client = leader.client();
    let mut keys = || client.text("INFO keyspace");
    let before = keys();
    replica.freeze();
    std::thread::scope(|scope| {
        scope.spawn(write);
        wait_until("the leader has executed the write", || keys() != before);
        std::thread::sleep(2 * STALL);
        replica.resume();
    });
}

fn assert_stall_is_reported(node: &TestNode, increase: &Metrics, command: &str, collector: &Collector) {
    let stall = STALL.as_secs_f64();
    let [latency, execution] = ["command_duration_seconds_sum", "command_execution_seconds_sum"]
        .map(|name| increase.sum(name, &[command]));
    assert!(execution > 0.0 && latency - execution >= stall, "{command}: {execution} s of {latency} s");
    assert_eq!(increase.sum("command_duration_seconds_bucket", &[command, "0.005"]), 0.0, "{command}");
    assert_eq!(increase.sum("slow_commands_total", &[command]), 1.0, "{command}");
    assert!(increase.sum("command_phase_seconds_total", &["replication"]) >= stall, "{command}");

    let line = wait_for("the command is logged", || lines_of(node, command).pop());
    assert_eq!(line["sample.reason"], "slow");
    assert!((line["event.duration"].as_f64().unwrap() / 1e9 - latency).abs() < 1e-6, "{line}");
    assert!(line["hypercache.replication_wait_ns"].as_f64().unwrap() / 1e9 >= stall, "{line}");

    let (span, children) = wait_for("the spans have arrived", || {
        let mut spans = collector.spans();
        let span = spans.iter().find(|span| span.name == command)?.clone();
        spans.retain(|child| child.parent_span_id == span.span_id);
        spans.iter().any(|child| child.name == "copies.wait").then_some((span, spans))
    });
    let interval = span.start_time_unix_nano..=span.end_time_unix_nano;
    assert!(interval.end() - interval.start() >= line["event.duration"].as_u64().unwrap());
    for child in children {
        assert!(
            interval.contains(&child.start_time_unix_nano) && interval.contains(&child.end_time_unix_nano),
            "{child:?}"
        );
    }
}

#[test]
fn latency_includes_the_wait_for_a_stalled_replica() {
    let collector = Collector::start();
    let cluster = observed(&collector);
    let nodes @ [leader, entry, _] = by_role(&cluster);
    assert_eq!(entry.client().text("MSET first 1"), "OK");
    let cases: [(_, _, &[&str]); 6] = [
        (leader, "SADD", &["SADD slow0 v"]),
        (entry, "HSET", &["HSET slow1 f v"]),
        (entry, "EXEC", &["MULTI", "INCR slow2", "EXEC"]),
        (entry, "EVAL", &["EVAL redis.call('INCR',KEYS[1]) 1 slow3"]),
        (entry, "BLMOVE", &["BLMOVE list slow4 LEFT LEFT 0"]),
        (entry, "SET", &[]),
    ];
    assert_eq!(entry.client().text("RPUSH list a b"), "2");
    let mut increases = Vec::new();
    for (number, (node, _, lines)) in cases.into_iter().enumerate() {
        cluster.wait_until_in_sync();
        let (before, mut client) = (Metrics::of(node), node.client());
        with_stalled_replica(nodes, || match lines {
            [] => drop(node.request("PUT", "/api/cache/slow5").body("text/plain", "v").send().success()),
            _ => lines.iter().for_each(|line| drop(client.run(line))),
        });
        increases.push(before.increase(node));
        let log = client.text("SLOWLOG GET 128");
        assert!(log.contains(&format!("slow{number}")), "{lines:?}: {log}");
    }
    for ((node, command, _), increase) in cases.into_iter().zip(increases) {
        assert_stall_is_reported(node, &increase, command, &collector);
    }
}

#[test]
fn a_leader_that_does_not_respond_is_a_server_side_failure() {
    let collector = Collector::start();
    let cluster = start(&collector);
    let [leader, entry, _] = by_role(&cluster);
    let (mut unsharded, mut sharded) = (entry.client(), entry.client());
    assert_eq!(sharded.text("SELECT pages"), "OK");
    let is_at_leader = |key: &u32| {
        assert_eq!(sharded.text(&format!("SET {key} v")), "OK");
        Metrics::of(leader).sum("store_keys", &["pages", "all"]) > 0.0
    };
    let key = (0..1000).find(is_at_leader).unwrap();
    let before = Metrics::of(entry);
    for client in [&mut unsharded, &mut sharded] {
        client.send(format!("BLPOP {{{key}}}:list 0\r\n"));
    }
    wait_until("both are blocked", || Metrics::of(leader).sum("blocked_clients", &[]) == 2.0);
    leader.signal(Signal::KILL);

    assert!(text(&sharded.reply()).starts_with("ERR the node that owns the key did not respond"));
    assert!(unsharded.has_ended());
    let increase = before.increase(entry);
    assert_eq!(["server", "client"].map(|fault| increase.sum("errors_total", &["ERR", fault])), [2.0, 0.0]);
    assert_eq!(
        ["error", "ok"].map(|outcome| increase.sum("client_latency_seconds_count", &[outcome])),
        [2.0, 0.0]
    );
    let line = wait_for("the failure is logged", || lines_of(entry, "BLPOP").pop());
    assert_eq!(line["hypercache.fault"], "server");
    let span =
        wait_for("its span has arrived", || collector.spans().into_iter().find(|it| it.name == "BLPOP"));
    assert_eq!(attribute(&span, "hypercache.fault"), "server");
}

#[test]
fn spans_show_aborts_indexes_and_replica_reads() {
    let collector = Collector::start();
    let cluster = start(&collector);
    let [leader, entry, _] = by_role(&cluster);
    crate::support::emitted::check_aborted_transaction(entry, leader);
    let mut client = entry.client();
    assert_eq!(client.text("FT.CREATE products SCHEMA name TEXT"), "OK");
    for (name, key, value) in [
        ("EXEC", "hypercache.result", "aborted"),
        ("index.build", "hypercache.search.index", "products"),
        ("FT.SEARCH", "hypercache.search.index", "products"),
        ("GET", "hypercache.replica_read", "true"),
    ] {
        let span = wait_for(&format!("{name} has {key}"), || {
            // Spans are sampled, and the first reads ask for a lease.
            for command in
                "WATCH n,INCR n,MULTI,INCR n,EXEC,FT.SEARCH products *,GET stock,GET stock".split(',')
            {
                client.run(command);
            }
            let is_wanted = |span: &Span| span.name == name && span.attributes.iter().any(|it| it.key == key);
            collector.spans().into_iter().find(is_wanted)
        });
        assert_eq!(attribute(&span, key), value);
    }
}
