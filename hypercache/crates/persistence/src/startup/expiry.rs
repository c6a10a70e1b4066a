//! Removes expired keys during a replay that is short of memory. A standalone node's WAL has no record of their expiry.
//!
//! Records are not ordered by time: a long script's record follows records with later times. A key may therefore be
//! removed only if it has expired at the time of every remaining record. Finding those times takes a second pass over
//! the WAL.

use std::cell::LazyCell;

use hypercache_base::memory_policy;
use hypercache_data::keyspace::Census;
use hypercache_data::keyspace::entry::UnixMillis;
use hypercache_persistence_files::log::read::{Item, Reader};
use hypercache_persistence_files::record;
use hypercache_store::Registry;
use hypercache_store::pressure::Level;
use hypercache_store::recorder::Sequence;
use hypercache_telemetry::process;

use crate::startup::overflow::large_bytes;

/// The keys that one call of `Shard::sweep` holds until it frees them.
const SWEEP_KEYS: u64 = 1024;

/// For each block of the WAL: its first record, and the earliest time of any record in this block or a later block.
type Times = Vec<(Sequence, UnixMillis)>;

pub(super) struct Lookahead<'a> {
    registry: &'a Registry,
    times: LazyCell<Times, Box<dyn FnOnce() -> Times + 'a>>,
}

impl<'a> Lookahead<'a> {
    pub(super) fn new(registry: &'a Registry, open: impl FnOnce() -> Option<Reader> + 'a) -> Self {
        Self {
            registry,
            times: LazyCell::new(Box::new(|| {
                open().and_then(|reader| read_times(reader, registry)).unwrap_or_default()
            })),
        }
    }

    /// The time up to which keys may expire before this record is applied, if their memory is needed. The record itself
    /// needs `wanted` bytes.
    pub(super) fn expiry_before(&self, sequence: Sequence, wanted: u64) -> Option<UnixMillis> {
        let (registry, limit) = (self.registry, self.registry.pressure.limit().bytes);
        let is_short = || {
            registry.held_bytes() > memory_policy::REPLAY_EXPIRY.of(registry.data_limit_bytes())
                || limit != 0
                    && process::footprint_bytes()
                        .is_some_and(|bytes| bytes + wanted >= Level::Elevated.mark(limit))
        };
        // In a cluster, expiry is recorded, and a leader may yet send a write with an earlier time.
        if registry.streams().is_some()
            || registry.all().all(|store| !may_expire(store.census()))
            || !is_short()
        {
            return None;
        }
        let blocks = self.times.partition_point(|(first, _)| *first <= sequence);
        Some(self.times.get(blocks.checked_sub(1)?)?.1)
    }
}

fn may_expire(census: Census) -> bool {
    census.expiring + census.expiring_in_part > 0
}

/// Returns `None` after an error, which the replay itself reports.
fn read_times(mut reader: Reader, registry: &Registry) -> Option<Times> {
    let mut times = Times::new();
    while let Some(item) = {
        // This pass evicts no keys for a large frame, because the frame may fit when the replay reaches it. The time of
        // a skipped frame is unknown, and counts as 0.
        let admit = |first, bytes| {
            let fits = registry.reclaim_for_recovery(bytes);
            times.extend((!fits).then_some((first, 0)));
            fits
        };
        reader.next_item_within(large_bytes(registry), admit).ok()?
    } {
        let Item::Block(block) = item else { continue };
        let records = block.records().map(|(sequence, record)| (sequence, record::time(record).unwrap_or(0)));
        times.extend(records.reduce(|(first, earliest), (_, time)| (first, earliest.min(time))));
    }
    let mut earliest = UnixMillis::MAX;
    for (_, time) in times.iter_mut().rev() {
        earliest = earliest.min(*time);
        *time = earliest;
    }
    Some(times)
}

/// Removes the keys that have expired at `time` from the shards that `is_own` selects. `is_own` gets the store's index
/// and the shard's index.
pub(super) fn sweep(registry: &Registry, time: UnixMillis, is_own: impl Fn(usize, usize) -> bool) {
    // Session stores are skipped, because the WAL records a session's expiry.
    for store in registry.all().filter(|store| !store.keyspace().by_session()) {
        let keyspace = store.keyspace();
        let is_due = |index: &usize| is_own(store.index(), *index) && may_expire(keyspace.census_of(*index));
        for index in (0..keyspace.shards()).filter(is_due) {
            let mut shard = keyspace.lock(index);
            shard.set_time(time);
            while shard.sweep(time, SWEEP_KEYS).more {}
        }
    }
}
