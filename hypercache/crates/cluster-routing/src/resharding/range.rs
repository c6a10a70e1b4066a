//! Copies one slot range of one store: scans its shards, and sends keys again that change afterwards.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use hypercache_cluster::metadata::resharding::{Generations, Stage};
use hypercache_cluster::peers::Request;
use hypercache_data::keyspace::LockedShard;
use hypercache_data::keyspace::seen::Seen;
use hypercache_data::keyspace::shard::Shard;
use hypercache_data::keyspace::shard::changes::TrackerId;
use hypercache_data::keyspace::table::Position;
use hypercache_data::rdb::payload;
use hypercache_persistence_files::record;
use hypercache_persistence_files::record::ReplayInputs;
use hypercache_store::clock::unix_millis;
use hypercache_store::{Registry, Store};

use crate::resharding::large::LargeValues;
use crate::resharding::rpc::{Batch, Call};
use crate::resharding::shards_of;

/// The scan adds no more keys to a batch once it has added this much.
const SCAN_BYTES: usize = 256 << 10;
/// The same for changed keys. It is larger, because a copy catches up only when one batch takes all of them.
const CHANGE_BYTES: usize = 32 << 20;
/// The time between two collections of changed keys. A key is sent whole, so a large one should not be sent for every
/// change.
const CHANGE_INTERVAL: Duration = Duration::from_millis(100);
/// The keys that are read during one hold of a shard's lock.
const KEYS_PER_HOLD: usize = 32;
/// How long to wait for a shard's lock before leaving the shard for the next batch.
const LOCK_TIMEOUT: Duration = Duration::from_millis(10);

/// The source of batch sequences.
static SEQUENCE: AtomicU64 = AtomicU64::new(1);

/// One attempt to copy a slot range. Any failure ends it, and the next attempt starts from an empty range.
#[derive(Debug)]
pub struct RangeCopy {
    source: u64,
    shadow: u64,
    range: u16,
    /// The leaders that the attempt is for.
    pub generations: Generations,
    /// How far the acknowledged batches have brought the shadow store.
    pub stage: Stage,
    /// The keys that the scan has read.
    pub scanned_keys: u64,
    /// While these are sent, nothing else is collected.
    pub large: LargeValues,
    /// Whether the step that found them had caught up otherwise.
    was_complete: bool,
    tracker: TrackerId,
    /// The number of the range's shards that are tracked, and that have been scanned.
    tracked: usize,
    scanned: usize,
    cursor: Position,
    previous: Option<u64>,
    collected_at: Instant,
}

/// What is to be sent next.
pub struct Step {
    /// None if nothing has changed.
    pub request: Option<Request>,
    /// Whether the copy has caught up once the request is acknowledged. In a frozen store, it then has every change.
    pub is_complete: bool,
}

/// Why a step ends early.
enum Stop {
    /// The batch is full, the rate limit is reached, or a shard is busy.
    Paused,
    /// A shard was emptied, so its changes are unknown.
    Flushed,
}

impl RangeCopy {
    /// An attempt that has sent nothing yet.
    pub fn new((source, shadow): (u64, u64), range: u16, generations: Generations) -> Self {
        Self {
            source,
            shadow,
            range,
            generations,
            stage: Stage::Copying,
            scanned_keys: 0,
            tracker: TrackerId::unique(),
            large: LargeValues::default(),
            was_complete: false,
            tracked: 0,
            scanned: 0,
            cursor: 0,
            previous: None,
            collected_at: Instant::now(),
        }
    }

    /// Ends the attempt and prepares the next. The old trackers stay until the scan replaces them, or `stop` ends them.
    pub fn restart(&mut self) {
        let fresh = Self::new((self.source, self.shadow), self.range, self.generations);
        *self = Self { tracker: self.tracker, ..fresh };
    }

    /// Stops tracking changes. Blocks while a script holds a shard.
    pub fn stop(&self, registry: &Registry) {
        for shard in shards_of(registry, self.range) {
            while let Some(store) = registry.shared(self.source) {
                let mut data = store.keyspace().lock(shard);
                if store.shared_as() == self.source {
                    data.stop_tracking(self.tracker);
                    break;
                }
            }
        }
    }

    /// The number of keys in the source.
    pub fn keys(&self, registry: &Registry) -> u64 {
        let Some(store) = registry.shared(self.source) else { return 0 };
        shards_of(registry, self.range).map(|shard| store.keyspace().census_of(shard).keys as u64).sum()
    }

    /// Collects the changed keys, then scans while `allowance` has bytes left. Changes are not rate-limited, or the
    /// copy of a busy store could never catch up.
    pub fn step(&mut self, registry: &Registry, allowance: &mut i64, is_frozen: bool) -> Step {
        let mut record = Vec::new();
        if self.previous.is_none() {
            // Nothing is read before the target has accepted the attempt.
            return Step { request: Some(self.batch(&record)), is_complete: false };
        }
        if !self.large.is_empty() {
            self.large.fill(&mut record);
            // A frozen store needs one more collection, because the last one may have preceded the freeze.
            let is_complete = self.was_complete && self.large.is_empty() && !is_frozen;
            return Step { request: Some(self.batch(&record)), is_complete };
        }
        let collected = registry.shared(self.source).ok_or(Stop::Paused).and_then(|store| {
            let changes = self.collect_changes(registry, store, &mut record, is_frozen);
            if matches!(changes, Err(Stop::Flushed)) {
                return changes;
            }
            self.scan(registry, store, &mut record, allowance).and(changes)
        });
        if matches!(collected, Err(Stop::Flushed)) {
            self.restart();
            return Step { request: None, is_complete: false };
        }
        self.large.fill(&mut record);
        self.was_complete = collected.is_ok();
        let is_complete = self.was_complete && self.large.is_empty();
        Step { request: (!record.is_empty()).then(|| self.batch(&record)), is_complete }
    }

    fn batch(&mut self, record: &[u8]) -> Request {
        let Self { shadow, range, generations, .. } = *self;
        let sequence = SEQUENCE.fetch_add(1, Relaxed);
        let previous = self.previous.replace(sequence);
        Call::Write(Batch { shadow, range, generations, sequence, previous }).request(record)
    }

    fn collect_changes(
        &mut self,
        registry: &Registry,
        store: &Store,
        record: &mut Vec<u8>,
        is_frozen: bool,
    ) -> Result<(), Stop> {
        if !is_frozen && self.tracked > 0 && self.collected_at.elapsed() < CHANGE_INTERVAL {
            return Err(Stop::Paused);
        }
        for shard in shards_of(registry, self.range).take(self.tracked) {
            // Before the freeze, new changes may never stop coming.
            let mut quota =
                if is_frozen { usize::MAX } else { self.lock(store, shard)?.pending_changes(self.tracker) };
            loop {
                let mut data = self.lock(store, shard)?;
                if !data.is_tracked_by(self.tracker) {
                    return Err(Stop::Flushed);
                }
                data.merge_frozen();
                let count = data.pending_changes(self.tracker).min(quota).min(KEYS_PER_HOLD);
                if count == 0 {
                    break;
                }
                quota -= count;
                for _ in 0..count {
                    if record.len() >= CHANGE_BYTES {
                        return Err(Stop::Paused);
                    }
                    for key in data.take_change(self.tracker).unwrap_or_default() {
                        self.large.forget(&key);
                        match data.see(store.keyspace().hashed(&key)) {
                            Some(entry) if self.large.take(&data, &entry) => {
                                self.large.freeze(store, &mut data);
                            }
                            Some(entry) => push_entry(record, &data, entry),
                            None => push(record, &[b"DEL", &key]),
                        }
                    }
                }
            }
        }
        self.collected_at = Instant::now();
        Ok(())
    }

    fn scan(
        &mut self,
        registry: &Registry,
        store: &Store,
        record: &mut Vec<u8>,
        allowance: &mut i64,
    ) -> Result<(), Stop> {
        let (limit, mut large_bytes) = (record.len() + SCAN_BYTES, 0);
        while let Some(shard) = shards_of(registry, self.range).nth(self.scanned) {
            if record.len() + large_bytes >= limit || *allowance <= 0 {
                return Err(Stop::Paused);
            }
            let mut data = self.lock(store, shard)?;
            if self.tracked == self.scanned {
                data.track_changes(self.tracker);
                (self.tracked, self.cursor) = (self.tracked + 1, store.keyspace().first_position(shard));
            }
            let before = record.len() + large_bytes;
            let next = data.scan(self.cursor, KEYS_PER_HOLD, |entry| {
                self.large.forget(entry.key());
                if !self.large.take(&data, &entry) {
                    push_entry(record, &data, entry);
                }
                self.scanned_keys += 1;
            });
            large_bytes += self.large.freeze(store, &mut data);
            *allowance -= i64::try_from(record.len() + large_bytes - before).unwrap_or(0);
            match next {
                Some(cursor) => self.cursor = cursor,
                None => self.scanned += 1,
            }
        }
        Ok(())
    }

    /// Locks a shard, unless `SWAPDB` has just moved the keys to another store.
    fn lock<'a>(&self, store: &'a Store, shard: usize) -> Result<LockedShard<'a>, Stop> {
        let data = store.keyspace().try_lock_for(shard, LOCK_TIMEOUT);
        data.filter(|_| store.is_shared_as(self.source)).ok_or(Stop::Paused)
    }
}

/// Adds the writes that reproduce an entry.
fn push_entry(record: &mut Vec<u8>, shard: &Shard, entry: Seen<'_>) {
    let (key, now) = (entry.key(), shard.time(unix_millis()));
    // The target refuses the empty payload of a damaged value, so the resharding does not finish without the key.
    let (value, idle) =
        (entry.with_value(payload::of_value).unwrap_or_default(), entry.idle_seconds(now).to_string());
    let Some(sessions) = shard.sessions() else {
        let deadline = entry.deadline().unwrap_or(0).to_string();
        let (deadline, idle) = (deadline.as_bytes(), idle.as_bytes());
        return push(record, &[b"RESTORE", key, deadline, &value, b"REPLACE", b"ABSTTL", b"IDLETIME", idle]);
    };
    // A session's TTL counts from its last use, so it is sent as a duration.
    let ttl = sessions.lifetime(sessions.of_key(key)).map_or(0, |lifetime| lifetime.ttl);
    push(record, &[b"RESTORE", key, ttl.to_string().as_bytes(), &value, b"REPLACE"]);
    if ttl == 0 {
        push(record, &[b"PERSIST", key]);
    }
}

pub(super) fn push(record: &mut Vec<u8>, args: &[&[u8]]) {
    record::push(record, ReplayInputs::default(), args.iter().copied());
}
