//! Replication to and from a real Redis.

use std::thread;
use std::time::Duration;

use hypercache_test_support::{REDIS_7, Redis};

use crate::checks;
use crate::connection::{Connection, Pipeline};
use crate::data_types::LIST;
use crate::ledger::{Lane, Outcome, Span, Write};
use crate::operations::admin::erase;
use crate::run::{Run, ensure};

/// A full store refuses a plain `SET`, and a transaction may have left it far above its limit.
const SET_MARKER: &str = "#!lua flags=allow-oom\nreturn redis.call('SET', KEYS[1], 'last')";

/// Redis keeps following until the end, and must then have the same data.
pub fn replica(run: &Run<'_>, _: usize, _: Duration) {
    let redis = Redis::start(REDIS_7, &[]);
    run.wait("redis-replica", || follow_leader(run, &redis));
    run.finally(move |run| {
        let has_caught_up = run.wait("redis-replica", || {
            let mut marker = Pipeline::default();
            marker.begin("EVAL", 3);
            [SET_MARKER, "1", "marker"].into_iter().for_each(|word| marker.argument(word.as_bytes()));
            run.connect(follow_leader(run, &redis)?).all_succeed(&marker)?;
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

/// What happens to the primary before the cut-over.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Fate {
    Stays,
    FailsOver,
    ReturnsEmpty,
}

pub fn primary(run: &Run<'_>, node: usize, duration: Duration) {
    move_in(run, node, duration, Fate::Stays);
}

pub fn failover(run: &Run<'_>, node: usize, duration: Duration) {
    move_in(run, node, duration, Fate::FailsOver);
}

pub fn empty_primary(run: &Run<'_>, node: usize, duration: Duration) {
    move_in(run, node, duration, Fate::ReturnsEmpty);
}

/// The primary's data replaces all keys. It includes a list that grows while the target follows.
fn move_in(run: &Run<'_>, node: usize, duration: Duration, fate: Fate) {
    let mut pushed = 0;
    run.load.paused(|| {
        let has_cut_over =
            erase(run, None, || follow_and_cut_over(run, node, duration, fate).map(|count| pushed = count));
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

/// Returns the length of the list.
fn follow_and_cut_over(run: &Run<'_>, node: usize, duration: Duration, fate: Fate) -> Result<usize, String> {
    let connect = || run.connect(run.reachable(node));
    let mut redis = Redis::start(REDIS_7, &["--enable-debug-command", "yes"]);
    assert_eq!(redis.client().text("DEBUG POPULATE 200 redis 4000"), "OK");
    let option = if fate == Fate::Stays { "" } else { "GUARD" };
    connect().run(&format!("REPLICAOF 127.0.0.1 {} {option}", redis.address.port()))?;
    let mut pushed = push(run, &redis, 0, duration / 4);
    if fate == Fate::FailsOver {
        redis = promote_replica(run, &redis, pushed);
        // As a Sentinel sends it, but without the `CLIENT KILL` that would disconnect the other operations.
        connect().run(&format!("MULTI; SLAVEOF 127.0.0.1 {}; EXEC", redis.address.port()))?;
    }
    pushed = push(run, &redis, pushed, duration / 4);
    run.wait("redis-primary", || has_caught_up(&mut connect(), pushed));
    let _empty = (fate == Fate::ReturnsEmpty).then(|| {
        let empty = redis.restart_empty(&[]);
        run.wait("redis-primary", || {
            let info = connect().text("INFO replication")?;
            ensure(info.contains("master_link_state:held"), || format!("the link is not held: {info}"))
        });
        empty
    });
    connect().run("REPLICAOF NO ONE").map(|_| pushed)
}

fn push(run: &Run<'_>, redis: &Redis, mut pushed: usize, duration: Duration) -> usize {
    let (mut source, end) = (redis.client(), run.now() + duration);
    while run.now() < end {
        source.run(&format!("RPUSH followed #{pushed}"));
        pushed += 1;
        thread::sleep(Duration::from_millis(20));
    }
    pushed
}

/// Kills the primary once a new replica has its data.
fn promote_replica(run: &Run<'_>, primary: &Redis, pushed: usize) -> Redis {
    let replica = Redis::start(REDIS_7, &["--replicaof", "127.0.0.1", &primary.address.port().to_string()]);
    run.wait("redis-primary", || has_caught_up(&mut run.connect_to(replica.address), pushed));
    primary.kill();
    assert_eq!(replica.client().text("REPLICAOF NO ONE"), "OK");
    replica
}

fn has_caught_up(target: &mut Connection, pushed: usize) -> Result<(), String> {
    let (info, length) = (target.text("INFO replication")?, target.text("LLEN followed")?);
    ensure(info.contains("master_link_status:up") && length == pushed.to_string(), || {
        let link: Vec<_> = info.lines().filter(|line| line.starts_with("master_link")).collect();
        format!("the target has {length} of {pushed} writes: {link:?}")
    })
}
