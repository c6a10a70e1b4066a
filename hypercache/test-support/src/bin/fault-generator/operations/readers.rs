//! Clients that rely on the order of reads: a scan, and a local cache.

use std::collections::BTreeSet;
use std::thread;
use std::time::Duration;

use hypercache_resp::frame::Frame;

use crate::connection::{Pipeline, leaves};
use crate::ledger::{Expected, Outcome, Span, Write};
use crate::run::Run;

const ELEMENTS: u32 = 300;
const PAGE: u32 = 10;
const INTERVAL: Duration = Duration::from_millis(20);

/// Each scan that completes must return every element, unless the schedule may lose them.
pub fn scans(run: &Run<'_>, node: usize, duration: Duration) {
    let writes = (0..ELEMENTS).flat_map(|at| {
        ["SET @ 1", "HSET scanned:hash @ 1", "SADD scanned:set @", "ZADD scanned:zset 1 @"]
            .map(|command| command.replace('@', &format!("element:{at}:{}", "x".repeat(64))))
    });
    let (writes, start) = (Pipeline::of(writes), run.now());
    if run.operate(|| run.connect(run.reachable(node)).all_succeed(&writes)).is_none() {
        return;
    }
    let written = Write { span: Span { start, end: run.now() }, outcome: Outcome::Acknowledged };
    let commands = ["SCAN", "HSCAN scanned:hash", "SSCAN scanned:set", "ZSCAN scanned:zset"];
    let mut scans = commands.map(|command| (command, Some("0".to_owned()), BTreeSet::new()));
    let mut connection = run.connect(run.reachable(node));
    while scans.iter().any(|(_, cursor, _)| cursor.is_some()) {
        let is_late = run.now() > written.span.end + duration;
        for (command, cursor, seen) in &mut scans {
            let Some(from) = cursor else { continue };
            let line =
                format!("{command} {from} MATCH element:* COUNT {}", if is_late { 1000 } else { PAGE });
            let read =
                || connection.run(&line).inspect_err(|_| connection = run.connect(run.reachable(node)));
            let Some(page) = run.wait("scan", read) else { return };
            let mut page = leaves(&page).into_iter();
            *cursor = page.next().filter(|next| next != "0");
            seen.extend(page.filter(|name| name.starts_with("element:")));
        }
        thread::sleep(if is_late { Duration::ZERO } else { duration * PAGE / ELEMENTS });
    }
    run.finally(move |run| {
        let must_exist =
            run.history.lock().expects(written) == Expected::Present && !run.scenario.shape.evicts();
        for (command, _, seen) in
            scans.iter().filter(|(.., seen)| must_exist && seen.len() != ELEMENTS as usize)
        {
            run.fail("scan", &format!("{command} returned {} of {ELEMENTS} elements", seen.len()));
        }
    });
}

/// After an acknowledged write through another node, the next thing that a caching client receives must be an invalidation.
pub fn invalidation(run: &Run<'_>, node: usize, duration: Duration) {
    let (end, mut checked) = (run.now() + duration, 0);
    while run.now() < end || checked == 0 {
        let round = || {
            let mut reader = run.connect(run.reachable(node)).with("HELLO 3").with("CLIENT TRACKING ON");
            if matches!(reader.run("GET tracked")?, Frame::Push(_)) {
                return Err("the cache is flushed before each read".to_owned());
            }
            run.connect(run.reachable((node + 1) % run.scenario.shape.nodes)).run("SET tracked 1")?;
            reader.run("PING")
        };
        match run.wait("tracking", round) {
            Some(Frame::Push(_)) => checked += 1,
            Some(_) => {
                return run.fail("tracking", "PONG preceded the invalidation of an acknowledged write");
            }
            None => return,
        }
        thread::sleep(INTERVAL);
    }
    run.note(&format!("{checked} invalidations preceded the next reply"));
}
