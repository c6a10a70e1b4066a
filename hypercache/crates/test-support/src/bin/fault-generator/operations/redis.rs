//! Replication to and from a real Redis.

use std::thread;
use std::time::Duration;

use hypercache_test_support::REDIS_7;
use hypercache_test_support::Redis;

use crate::checks;
use crate::connection::Connection;
use crate::data_types::LIST;
use crate::ledger::Lane;
use crate::ledger::Outcome;
use crate::ledger::Span;
use crate::ledger::Write;
use crate::operations::admin::erase;
use crate::run::Run;
use crate::run::ensure;

/// Redis keeps following until the end, and must then have the same data.
pub fn replica(run: &Run<'_>, _: usize, _: Duration) {
    let redis = Redis::start(REDIS_7, &[]);
    run.wait("redis-replica", || follow_leader(run, &redis));
    run.finally(move |run| {
        let has_caught_up = run.wait("redis-replica", || {
            // A full store accepts no write, so this makes room for the marker.
            run.connect(follow_leader(run, &redis)?).run("DEL fill:0 fill:1; SET marker last")?;
            ensure(run.connect_to(redis.address).text("GET marker")? == "last", || {
                format!("Redis has not caught up: {}", redis.log().lines().last().unwrap_or_default())
            })
        });
        if has_caught_up.is_some() {
            let history = *run.history.lock();
            checks::has_data(run, "redis-replica", &history, || run.connect_to(redis.address));
        }
    });
}

/// A replica does not follow a change of leader by itself.
fn follow_leader(run: &Run<'_>, redis: &Redis) -> Result<usize, String> {
    let leader = run.leader()?;
    let port = run.nodes.lock().resp(leader).port();
    run.connect_to(redis.address).run(&format!("REPLICAOF 127.0.0.1 {port}")).map(|_| leader)
}

/// The primary's data replaces all keys. It includes a list that grows while the target follows.
pub fn primary(run: &Run<'_>, node: usize, duration: Duration) {
    let redis = Redis::start(REDIS_7, &["--enable-debug-command", "yes"]);
    let (mut source, mut pushed) = (redis.client(), 0);
    assert_eq!(source.text("DEBUG POPULATE 200 redis 4000"), "OK");
    let follow = format!("REPLICAOF 127.0.0.1 {}", redis.address.port());
    run.load.paused(|| {
        let has_cut_over = erase(run, None, || {
            run.connect(run.reachable(node)).run(&follow)?;
            let end = run.now() + duration / 2;
            while run.now() < end {
                source.run(&format!("RPUSH followed #{pushed}"));
                pushed += 1;
                thread::sleep(Duration::from_millis(20));
            }
            let connect = || run.connect(run.reachable(node));
            run.wait("redis-primary", || has_caught_up(&mut connect(), pushed));
            connect().run("REPLICAOF NO ONE").map(drop)
        });
        if has_cut_over {
            let write =
                Write { span: Span { start: run.now(), end: run.now() }, outcome: Outcome::Acknowledged };
            let writes = vec![write; pushed];
            run.load.lanes.lock().push(Lane {
                store: "default",
                key: "followed".to_owned(),
                kind: &LIST,
                writes,
            });
        }
    });
}

fn has_caught_up(target: &mut Connection, pushed: usize) -> Result<(), String> {
    let (info, length) = (target.text("INFO replication")?, target.text("LLEN followed")?);
    ensure(info.contains("master_link_status:up") && length == pushed.to_string(), || {
        let link: Vec<_> = info.lines().filter(|line| line.starts_with("master_link")).collect();
        format!("the target has {length} of {pushed} writes: {link:?}")
    })
}
