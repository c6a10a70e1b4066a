//! `BULK` jobs that run while other operations interrupt them.

use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use crate::ledger::{Expected, Outcome, Span, Write};
use crate::run::{Run, ensure};

/// The keys of each group: one is deleted, one gets a TTL, and one must not change.
const KEYS: usize = 150;
const GROUPS: [&str; 3] = ["gone", "timed", "kept"];

/// Gives each attempt its own keys, because a write with an unknown outcome may still arrive.
static ATTEMPTS: AtomicUsize = AtomicUsize::new(0);

/// A job may fail only if the schedule takes nodes away. If both are done, their changes must be complete and last.
pub fn jobs(run: &Run<'_>, node: usize, duration: Duration) {
    let mut rate = (KEYS as u128 * 1000 / duration.as_millis().max(1)).max(1);
    let finished = run.operate(|| {
        let (prefix, start) = (format!("bulk:{}", ATTEMPTS.fetch_add(1, Relaxed)), run.now());
        let mut connection = run.connect(run.reachable(node));
        for group in GROUPS {
            connection
                .run(&keys(&prefix, group).map(|key| format!("SET {key} 1")).collect::<Vec<_>>().join(";"))?;
        }
        let delete = connection.text(&format!("BULK DELETE MATCH {prefix}:gone:* RATE {rate}"))?;
        let expire = connection.text(&format!("BULK EXPIRE 86400 MATCH {prefix}:timed:* NX RATE {rate}"))?;
        // A repetition need not be slow.
        rate = rate.max(1000);
        let results = [delete, expire].map(|id| result(run, node, &id));
        results.into_iter().try_for_each(|result| result).map(|()| (prefix, Span { start, end: run.now() }))
    });
    let Some((prefix, span)) = finished else { return };
    run.finally(move |run| {
        if run.history.lock().expects(Write { span, outcome: Outcome::Acknowledged }) == Expected::Present {
            verify(run, &prefix);
        }
    });
}

fn keys(prefix: &str, group: &str) -> impl Iterator<Item = String> {
    (0..KEYS).map(move |number| format!("{prefix}:{group}:{number}"))
}

/// Waits until a job has ended. Fails unless it is done.
fn result(run: &Run<'_>, node: usize, id: &str) -> Result<(), String> {
    let ended = run.wait("operation", || {
        let (code, job) = run.get(run.reachable(node), &format!("/api/bulk/{id}"))?;
        let is_unknown =
            code == 404 && job["detail"].as_str().is_some_and(|text| text.contains("interrupted"));
        let has_ended = job["ended"].is_u64() || is_unknown;
        ensure(has_ended, || format!("the job has not ended: {job}")).map(|()| job)
    });
    let job = ended.unwrap_or_default();
    ensure(job["state"] == "done", || format!("the job is not done: {job}"))
}

fn verify(run: &Run<'_>, prefix: &str) {
    let may_be_evicted = run.scenario.shape.evicts();
    for group in GROUPS {
        let ttls = run.wait("data", || {
            let mut connection = run.connect(run.reachable(0));
            keys(prefix, group)
                .map(|key| connection.text(&format!("TTL {key}")))
                .collect::<Result<Vec<_>, _>>()
        });
        let is_right = |ttl: &&String| match (group, ttl.as_str()) {
            (_, "-2") => group == "gone" || may_be_evicted,
            (_, "-1") => group == "kept",
            _ => group == "timed",
        };
        let wrong: Vec<_> = ttls.iter().flatten().filter(|ttl| !is_right(ttl)).collect();
        if let Some(ttl) = wrong.first() {
            run.fail(
                "data",
                &format!(
                    "the jobs are done, but {} keys of {prefix}:{group} have a TTL like {ttl}",
                    wrong.len()
                ),
            );
        }
    }
}
