//! `QUEUES`, and the findings about queues, streams and locks.

use std::collections::BTreeSet;
use std::time::{Duration, Instant, SystemTime};

use hypercache_test_support::{Client, TestNode, wait_until};
use serde_json::Value;

use crate::support::counting::Metrics;
use crate::support::queues::{named, run};

const KINDS: [&str; 5] =
    ["queue-stalled", "queue-backlog", "stream-entries-lost", "unacknowledged-entries", "stuck-lock"];
const INCIDENTS: [&str; 8] = [
    "queue-backlog bull:mail:failed",
    "queue-backlog thumbnails",
    "queue-stalled bull:idle:wait",
    "queue-stalled celery",
    "queue-stalled reminders:delayed",
    "stream-entries-lost clicks",
    "stuck-lock lock:report",
    "unacknowledged-entries payments",
];

fn findings(node: &TestNode) -> Vec<Value> {
    let all = node.get("/api/diagnose").json()["findings"].as_array().unwrap().clone();
    all.into_iter().filter(|finding| KINDS.iter().any(|kind| finding["kind"] == *kind)).collect()
}

fn plant(client: &mut Client, n: u64, now: u64) {
    for commands in [
        format!("LPUSH celery {n}; LPUSH celery\x06\x163 {n}; RPUSH thumbnails {n} {n}; LPOP thumbnails"),
        format!("LPUSH bull:idle:wait {n}; ZADD bull:idle:delayed {} {n}", now * 4096),
        format!("ZADD bull:mail:failed {now} {n}; ZADD reminders:delayed {now} {n}"),
        "XADD clicks MAXLEN 20 * a b; XADD payments * a b; SET lock:report me NX".to_owned(),
        "XREADGROUP GROUP ledger ada STREAMS payments >".to_owned(),
    ] {
        run(client, &commands);
    }
}

fn work_normally(client: &mut Client, n: u64, now: u64) {
    for commands in [
        format!("LPUSH queue:ok {n}; RPOP queue:ok; LPUSH newest {n}; LTRIM newest 0 999"),
        format!(
            "LPUSH wall {n}; LRANGE wall 0 9; ZADD scores {n} {n}; ZADD schedule {} {n}",
            now / 1000 + 900
        ),
        format!("ZADD bull:ok:completed {now} {n}; XADD bull:ok:events MAXLEN ~ 9999 * a b"),
        format!("ZADD window {now} {n}; ZREMRANGEBYSCORE window 0 {}", now - 600_000),
        format!("RPUSH answer:{n} x; SET order:7 {n} NX; SET lock:quick {n} NX; SET lock:quick 0 NX"),
        "DEL lock:quick; SET lock:chief me NX EX 100; EXPIRE lock:chief 100".to_owned(),
    ] {
        run(client, &commands);
    }
}

#[test]
fn incidents_are_named_among_healthy_traffic_and_clear() {
    let node = TestNode::start();
    let (mut client, mut worker) = (node.client(), named(&node, "worker"));
    run(&mut client, "XGROUP CREATE clicks stats $ MKSTREAM; XGROUP CREATE payments ledger $ MKSTREAM");
    run(&mut worker, "SET lock:report it NX; LPUSH celery 0; BRPOP celery 1");
    let began = Instant::now();
    for n in 0.. {
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_millis() as u64;
        plant(&mut client, n, now);
        work_normally(&mut client, n, now);
        let name =
            |it: &Value| format!("{} {}", it["kind"].as_str().unwrap(), it["culprit"].as_str().unwrap());
        let found: BTreeSet<_> = findings(&node).iter().map(name).collect();
        assert!(found.iter().all(|it| INCIDENTS.contains(&&**it)), "{found:?}");
        if found.len() == INCIDENTS.len() {
            break;
        }
        assert!(began.elapsed() < Duration::from_secs(150), "{found:?}");
        std::thread::sleep(Duration::from_millis(300));
    }
    let found = findings(&node);
    for (culprit, part) in [
        ("celery", "(worker)"),
        ("lock:report", "(worker)"),
        ("lock:report", "no TTL"),
        ("clicks", "group stats"),
        ("payments", "Consumer ada"),
    ] {
        let finding = found.iter().find(|it| it["culprit"] == culprit).unwrap();
        assert!(finding["evidence"].as_str().unwrap().contains(part), "{finding}");
        assert!(finding["since"].is_u64(), "{finding}");
    }
    assert!(Metrics::of(&node).sum("queue_stalled_seconds", &[]) >= 50.0);
    run(&mut client, "FLUSHALL");
    wait_until("the findings clear", || findings(&node).is_empty());
}
