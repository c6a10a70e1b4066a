//! The thread that moves entries from the backlogs to the spools while a replica is out of sync, and applies the
//! throttle.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use std::{io, thread};

use hypercache_cluster::ClusterMap;
use hypercache_persistence_files::scratch::SpoolSpace;
use hypercache_store::streams::Partition;
use hypercache_telemetry::Event;
use hypercache_telemetry::events::replication::{SpoolOverrun, WritesThrottled};

use crate::Replication;
use crate::positions::MARK_INTERVAL;
use crate::spool::Spool;
use crate::stream::{State, Stream};
use crate::throttle::{Sample, Throttle};

const INTERVAL: Duration = Duration::from_millis(10);
/// Entries are spooled in runs of this size.
const RUN_BYTES: usize = 256 << 10;
/// The maximum number of runs spooled for one partition before the spooler moves to the next partition.
const RUNS_MAX: usize = 64;

/// The spooler's state for one period in which a partition has replicas out of sync.
#[derive(Debug, Default)]
struct Job {
    /// See `Retention::id`.
    retention: u64,
    throttle: Throttle,
    was_throttled: bool,
    /// Why the last run could not be spooled.
    error: Option<io::Error>,
}

/// Runs until the node stops. The thread parks while no partition needs it.
pub(super) fn run(replication: &Weak<Replication>) {
    replication.upgrade().inspect(|replication| replication.deps.telemetry.adopt_thread());
    let mut jobs = BTreeMap::<Partition, Job>::new();
    while let Some(replication) = replication.upgrade() {
        for stream in replication.streams() {
            let retention = stream.state().retention.as_ref().map(|retention| retention.id);
            let known = jobs.get(&stream.partition).map(|job| job.retention);
            if known.is_some() && known != retention {
                jobs.remove(&stream.partition);
                *stream.spool.lock() = Spool::default();
            }
            if let Some(retention) = retention {
                let job = jobs.entry(stream.partition).or_insert_with(|| Job { retention, ..Job::default() });
                job.spool(&replication.spool_space, stream);
                job.regulate(&replication, stream);
            }
        }
        drop(replication);
        if jobs.is_empty() { thread::park() } else { thread::sleep(INTERVAL) }
    }
}

impl Job {
    fn is_current(&self, state: &State) -> bool {
        state.retention.as_ref().is_some_and(|retention| retention.id == self.retention)
    }

    /// Spools what exceeds the backlog's usual size, and deletes what no replica needs any more.
    fn spool(&mut self, space: &Arc<SpoolSpace>, stream: &Stream) {
        for _ in 0..RUNS_MAX {
            let mut state = stream.state();
            let (Some(needed), true) = (state.needed_after(), self.is_current(&state)) else { return };
            let run = state.excess(RUN_BYTES);
            if let Some(retention) = state.retention.as_mut().filter(|_| self.error.is_some()) {
                retention.released = retention.released.max(needed);
            }
            drop(state);

            let mut spool = stream.spool.lock();
            // A restarted replica resumes from its last mark, which can be earlier than its last acknowledgement.
            spool.release_through(needed.saturating_sub(MARK_INTERVAL));
            if let Some(run) = &run {
                self.error = spool.push(space, run).err();
            }
            let spooled = spool.range();
            drop(spool);

            let mut state = stream.state();
            let Some(retention) = state.retention.as_mut().filter(|it| it.id == self.retention) else {
                return;
            };
            retention.released = retention.released.max(spooled.end);
            retention.spooled = spooled;
            state.trim(stream.confirmed());
            if run.is_none() || self.error.is_some() {
                return;
            }
        }
    }

    /// Gives up on the replicas whose entries cannot be retained, and applies the throttle's ceiling to replies.
    fn regulate(&mut self, replication: &Replication, stream: &Stream) {
        let partition_bytes = replication.registry().size_of(stream.partition).bytes;
        let spool_bytes = stream.spool.lock().bytes();
        let free_bytes = if self.error.is_some() { 0 } else { replication.spool_space.free_bytes() };
        let (mut state, now) = (stream.state(), Instant::now());
        if !self.is_current(&state) {
            return;
        }
        for follower in state.followers.values_mut().filter(|follower| follower.needed_after().is_some()) {
            follower.peak_bytes = follower.peak_bytes.max(partition_bytes);
        }
        let overrun = state.lose_overrun_replicas(self.error.is_some(), now);
        let sample = sample(stream, &state, &replication.view().map(), (spool_bytes, free_bytes), now);
        let ceiling = self.throttle.ceiling(sample, now);
        stream.regulate(state, ceiling, self.error.is_none());

        if ceiling.is_some() && !std::mem::replace(&mut self.was_throttled, true) {
            WritesThrottled { partition: &stream.name() }.emit();
        }
        for node in overrun {
            let message =
                self.error.as_ref().map_or_else(|| "the disk is too slow".to_owned(), ToString::to_string);
            SpoolOverrun { partition: &stream.name(), node: &node.name(), message: &message }.emit();
        }
    }
}

/// The throttle's input. `Sample::space` counts the spool, plus the backlog entries that are not spooled.
fn sample(
    stream: &Stream,
    state: &State,
    map: &ClusterMap,
    (spool_bytes, free_bytes): (u64, u64),
    now: Instant,
) -> Sample {
    let confirmed = stream.confirmed();
    let up = || state.followers.iter().filter(|(node, _)| map.is_live(**node)).map(|(_, follower)| follower);
    let live = || up().filter(|it| it.needed_after().is_some() && it.is_advancing(now));
    let catching_up = live().filter(|it| it.image.is_none() && !it.is_joining).map(|it| it.has).min();
    let entry_bytes = state.backlog.mean_entry_bytes();
    let released = state.retention.as_ref().map_or(confirmed, |retention| retention.released);
    let in_memory = confirmed.saturating_sub(released);
    let free = ((free_bytes + state.limits.syncing as u64) / entry_bytes).saturating_sub(in_memory);
    let space = live().next().map(|_| (spool_bytes / entry_bytes + in_memory, free));
    let overrun_syncs = live().map(|it| it.overrun_syncs).max().unwrap_or(0);
    Sample { confirmed, catching_up, space, overrun_syncs }
}
