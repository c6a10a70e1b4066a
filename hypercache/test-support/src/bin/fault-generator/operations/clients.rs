//! Clients with special needs.

use std::thread;
use std::time::Duration;

use hypercache_resp::frame::Frame;
use hypercache_test_support::{Client, wire};

use crate::checks;
use crate::connection::{encode, leaves, name_in};
use crate::ledger::Span;
use crate::operations::Trait;
use crate::run::Run;

/// Its writes take replicas as long as the leader, and leave no data behind.
const SLOW_SCRIPT: &str = "
local function now() local time = redis.call('time') return time[1] * 1000 + time[2] / 1000 end
local finish = now() + ARGV[1]
for member = 1, 500 do redis.call('zadd', KEYS[1], member, member) end
repeat redis.call('zunionstore', KEYS[2], 4, KEYS[1], KEYS[1], KEYS[1], KEYS[1]) until now() > finish
return redis.call('del', KEYS[1], KEYS[2])";

pub fn slow_script(run: &Run<'_>, node: usize, duration: Duration) {
    let (node, millis) = (run.reachable(node), (duration.as_millis() / 2).to_string());
    let script = wire(&["EVAL", SLOW_SCRIPT, "2", "{slow}source", "{slow}union", &millis]);
    let write = |command: &[u8]| {
        let start = run.now();
        if let Some(Err(error)) = run.load.unless_paused(|| run.connect(node).send(command, 1)) {
            checks::client_error(run, node, &name_in(command), Span { start, end: run.now() }, &error);
        }
    };
    thread::scope(|scope| {
        let running = scope.spawn(|| write(&script));
        // The steady writers all wait for the script, so only new clients see what happens meanwhile.
        for _ in (0..40).take_while(|_| !running.is_finished()) {
            thread::sleep(Duration::from_millis(200));
            scope.spawn(|| write(&encode("SET {slow}probe 1")));
        }
    });
}

pub fn waitaof(run: &Run<'_>, node: usize, _: Duration) {
    let wait = |run: &Run<'_>, node| {
        let replicas = run.scenario.shape.factor - 1;
        run.connect(node).run(&format!("SET lock 1; WAITAOF 1 {replicas} 10000")).map(|reply| leaves(&reply))
    };
    if run.scenario.disruptions() == 0 {
        run.note(&format!("WAITAOF replied {:?}", run.load.unless_paused(|| wait(run, node))));
    }
    // Only the settled cluster has a known number of replicas in sync.
    run.finally(move |run| {
        let shape = &run.scenario.shape;
        if shape.is_sharded() || run.scenario.has(Trait::Migrates) {
            return;
        }
        let expected = ["1".to_owned(), (shape.factor - 1).to_string()];
        match run.wait("waitaof", || wait(run, run.leader()?)) {
            Some(counts) if counts != expected => {
                run.fail("waitaof", &format!("{counts:?}, not {expected:?}"))
            }
            _ => {}
        }
    });
}

/// Like redis-py, the client trusts its cache unless an invalidation has arrived when it next reads.
pub fn tracking(run: &Run<'_>, node: usize, duration: Duration) {
    let (address, end) = (run.nodes.lock().resp(node), run.now() + duration);
    let Ok(mut client) = Client::try_connect(address) else { return };
    if ["HELLO 3", "CLIENT TRACKING ON"].iter().any(|command| exchange(&mut client, command).is_none()) {
        return;
    }
    for round in (0..200).take_while(|_| run.now() < end) {
        let is_stale = run.load.unless_paused(|| {
            let earlier = exchange(&mut client, "GET cached")?;
            let later = exchange(&mut client, &format!("SET cached {round}"))?;
            Some(client.buffered_reply().is_none() && !earlier && !later)
        });
        match is_stale.flatten() {
            // After a failover, the flush of all caches follows within seconds instead.
            Some(true) if run.scenario.disruptions() == 0 && !run.scenario.has(Trait::Moves) => {
                return run
                    .fail("tracking", &format!("the reply to SET {round} arrived without its invalidation"));
            }
            Some(_) => {}
            None => return,
        }
    }
}

/// Returns whether an invalidation preceded the reply, or `None` after an error.
fn exchange(client: &mut Client, command: &str) -> Option<bool> {
    let mut is_invalidated = false;
    client.try_send(&encode(command));
    loop {
        match client.read_reply().ok()? {
            Frame::Push(_) => is_invalidated = true,
            Frame::Error(_) => return None,
            _ => return Some(is_invalidated),
        }
    }
}
