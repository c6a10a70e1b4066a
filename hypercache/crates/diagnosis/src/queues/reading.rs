//! Copies the state of a tracked key while its shard is locked.

use std::collections::HashSet;
use std::time::Duration;

use hypercache_data::keyspace::entry::UnixMillis;
use hypercache_data::keyspace::journal::Author;
use hypercache_data::keyspace::key::HashedKey;
use hypercache_data::keyspace::shard::Shard;
use hypercache_data::value::stream::group::{Group, Pending};
use hypercache_data::value::stream::id::Id;
use hypercache_data::value::stream::log::Log;
use hypercache_data::value::view::{TYPE_NAMES, ValueRef};
use hypercache_data::value::zset::ZSet;
use hypercache_diagnosis_workload::names::CLIENTS;
use hypercache_diagnosis_workload::queues::{Activity, Event, GROUPS_MAX, Name};
use hypercache_store::{Registry, Store};

use crate::findings::printable;

const LOCK_TIMEOUT: Duration = Duration::from_millis(5);
const TIMEOUTS_MAX: usize = 4;
/// The entries, pending entries or consumers that are visited for one group.
const VISITS_MAX: usize = 256;
/// A pending entry is stale from this age.
const STALE_MS: u64 = 20_000;
/// An entry keeps failing from this many deliveries, if the last one is this recent.
const FAILING_DELIVERIES: u64 = 10;
const FAILING_MS: u64 = 300_000;
/// A consumer is absent if it has sent nothing for this long.
pub(super) const ABSENT_MS: u64 = 45_000;
/// Score units per millisecond: seconds, milliseconds, microseconds, BullMQ's shifted milliseconds, nanoseconds.
const TIME_SCALES: [f64; 5] = [1e-3, 1.0, 1e3, 4096.0, 1e6];
/// A score is a time if it is this close to the present.
const TIME_RANGE_MS: f64 = 366.0 * 86_400_000.0;

/// A key's counters and contents at one moment.
#[derive(Debug, Clone, Default)]
pub(super) struct Reading {
    pub activity: Activity,
    /// None if the key does not exist.
    pub kind: Option<&'static str>,
    pub depth: u64,
    pub has_ttl: bool,
    /// The clients that are blocked on it.
    pub blocked: usize,
    /// Set for a sorted set whose scores are times.
    pub due: Option<Due>,
    pub groups: Vec<GroupReading>,
}

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Due {
    /// The members whose time has come, and the earliest such time.
    pub count: u64,
    pub oldest: UnixMillis,
    pub has_future: bool,
}

#[derive(Debug, Clone, Default)]
pub(super) struct GroupReading {
    pub name: Box<[u8]>,
    /// The last delivered ID.
    pub position: Option<Id>,
    pub lag: u64,
    /// The entries that have ever left the stream.
    pub departed: u64,
    /// Those of them that the group has not read, if the stream's counters show it.
    pub trimmed_unread: Option<u64>,
    pub consumers: usize,
    /// When a consumer last got an entry.
    pub active: Option<UnixMillis>,
    pub pending: u64,
    /// The stale ones among the first pending entries.
    pub stale: u64,
    /// The first pending entry of an absent consumer, or else of any.
    pub oldest: Option<Delivery>,
    /// The highest delivery count among the first pending entries.
    pub max_deliveries: u64,
    /// The first entry that keeps failing, and its delivery count.
    pub failing: Option<(Id, u64)>,
}

/// A pending entry and its consumer.
#[derive(Debug, Clone)]
pub(super) struct Delivery {
    pub id: Id,
    pub delivered: UnixMillis,
    pub consumer: String,
    pub consumer_seen: UnixMillis,
    pub consumer_pending: u64,
}

/// This node is not the one to measure a key, or the key's hash has changed.
pub(crate) struct NotLed;

/// One pass over the tracked keys of a store.
pub(crate) struct Visit<'a> {
    store: &'a Store,
    registry: &'a Registry,
    timeouts: usize,
}

impl<'a> Visit<'a> {
    pub(crate) fn new(store: &'a Store, registry: &'a Registry) -> Self {
        Self { store, registry, timeouts: 0 }
    }

    /// Locks the shard of a key. Returns none if it stays locked, as under a slow script. After a few such shards,
    /// it no longer waits.
    pub(crate) fn with_shard<T>(
        &mut self,
        key: &[u8],
        hash: u64,
        read: impl FnOnce(&mut Shard, HashedKey<'_>) -> T,
    ) -> Result<Option<T>, NotLed> {
        let keyspace = self.store.keyspace();
        let (key, shard) = (keyspace.hashed(key), keyspace.shard_of(hash));
        if key.hash != hash || !leads(self.store, self.registry, shard) {
            return Err(NotLed);
        }
        let timeout = if self.timeouts < TIMEOUTS_MAX { LOCK_TIMEOUT } else { Duration::ZERO };
        let locked = keyspace.try_lock_for(shard, timeout);
        self.timeouts += usize::from(locked.is_none());
        Ok(locked.map(|mut shard| read(&mut shard, key)))
    }
}

fn leads(store: &Store, registry: &Registry, shard: usize) -> bool {
    registry.leads(store, shard) && !registry.following.covers(store.index())
}

/// Looks for queues among the largest keys of each shard that this node has begun to lead. That finds those that get
/// no commands after a restart or a failover.
pub(super) fn search(store: &Store, registry: &Registry, searched: &mut HashSet<usize>, now: UnixMillis) {
    let keyspace = store.keyspace();
    for at in 0..keyspace.shards() {
        if !leads(store, registry, at) {
            searched.remove(&at);
        } else if !searched.contains(&at)
            && let Some(shard) = keyspace.try_lock_for(at, Duration::ZERO)
        {
            searched.insert(at);
            let kinds = TYPE_NAMES.into_iter().enumerate();
            for (kind, name) in kinds.filter(|(_, name)| matches!(*name, "list" | "zset" | "stream")) {
                shard.visit_biggest(kind, now, |entry| {
                    let stream = entry.plain().and_then(ValueRef::as_stream);
                    let event = match stream.and_then(|stream| stream.groups().next()) {
                        Some((group, _)) => Event::Delivered { group, count: 0, skipped: 0 },
                        None if Name::of(entry.key()).hint.is_strong() => Event::Added(0),
                        None => return,
                    };
                    store.queues.note(keyspace.hashed(entry.key()), (name, event), None, now);
                });
            }
        }
    }
}

/// A client's address, and its name if it has one.
pub(crate) fn describe_client(client: &Author) -> String {
    match CLIENTS.name(client.name) {
        Some(name) => format!("{} ({name})", client.address()),
        None => client.address().to_string(),
    }
}

impl Reading {
    /// Returns none if the key is no longer tracked, or holds another type.
    pub(super) fn take(
        store: &Store,
        shard: &mut Shard,
        key: HashedKey<'_>,
        groups_max: usize,
        now: UnixMillis,
    ) -> Option<Self> {
        let mut activity = None;
        store.queues.update(key.hash, |it| activity = Some(it.clone()));
        let blocked = shard.waits().count(key.hash);
        let mut reading = Self { activity: activity?, blocked, ..Self::default() };
        let Some(entry) = shard.see(key).filter(|entry| !entry.expired(now)) else { return Some(reading) };
        reading.depth = match entry.plain()? {
            ValueRef::List(list) => list.len(),
            ValueRef::ZSet(zset) => {
                reading.due = Due::of(zset, now);
                zset.len()
            }
            ValueRef::Stream(stream) => {
                let groups = stream.groups().take(GROUPS_MAX.min(groups_max));
                reading.groups = groups.map(|it| GroupReading::of(it, stream.log(), now)).collect();
                if reading.activity.groups.len() > stream.groups().len() {
                    let exists = |name: &[u8]| stream.group(name).is_some();
                    store.queues.update(key.hash, |it| it.groups.retain(|it| exists(&it.name)));
                }
                stream.log().len()
            }
            _ => return None,
        } as u64;
        Some(Self { kind: Some(entry.type_name()), has_ttl: entry.deadline().is_some(), ..reading })
    }
}

impl Due {
    fn of(zset: &ZSet, now: UnixMillis) -> Option<Self> {
        let now = now as f64;
        let score_at = |rank: usize| zset.range(rank..rank + 1).next().map(|pair| pair.score);
        let (first, last) = (score_at(0)?, score_at(zset.len() - 1)?);
        let is_time = |scale: &f64| [first, last].iter().any(|it| (it / scale - now).abs() < TIME_RANGE_MS);
        let scale = TIME_SCALES.into_iter().find(is_time)?;
        Some(Self {
            count: zset.rank_by_score(|score| score <= now * scale) as u64,
            oldest: (first / scale) as u64,
            has_future: last / scale > now + 500.0,
        })
    }
}

impl GroupReading {
    fn of((name, group): (&[u8], &Group), log: &Log, now: UnixMillis) -> Self {
        let first = || group.pending().iter().take(VISITS_MAX);
        let pending = || first().filter(|(_, it)| !it.is_released());
        let is_absent = |consumer| now.saturating_sub(group.consumer(consumer).seen) >= ABSENT_MS;
        let oldest = pending().find(|(_, it)| is_absent(it.consumer)).or_else(|| pending().next());
        let retried = || first().filter(|(_, it)| it.deliveries < Pending::DELIVERIES_MAX);
        let failing = retried().find(|(_, it)| {
            it.deliveries >= FAILING_DELIVERIES && (it.is_released() || !it.is_idle(FAILING_MS, now))
        });
        Self {
            max_deliveries: retried().map(|(_, it)| it.deliveries).max().unwrap_or(0),
            failing: failing.map(|(id, it)| (*id, it.deliveries)),
            name: name.into(),
            position: Some(group.last_id()),
            lag: lag(group, log),
            departed: u64::try_from(log.added).unwrap_or(0).saturating_sub(log.len() as u64),
            trimmed_unread: group.trimmed_unread(log),
            consumers: group.consumers_len(),
            active: group.consumers().take(VISITS_MAX).filter_map(|it| it.active).max(),
            pending: group.pending().len() as u64,
            stale: pending().filter(|(_, it)| now.saturating_sub(it.delivered) >= STALE_MS).count() as u64,
            oldest: oldest.map(|(id, entry)| {
                let consumer = group.consumer(entry.consumer);
                Delivery {
                    id: *id,
                    delivered: entry.delivered,
                    consumer: printable(consumer.name()),
                    consumer_seen: consumer.seen,
                    consumer_pending: consumer.pending().len() as u64,
                }
            }),
        }
    }
}

/// Where `XINFO` reports no lag, a short one is counted and a long one is estimated from the IDs.
fn lag(group: &Group, log: &Log) -> u64 {
    let length = log.len() as u64;
    if let Some(lag) = group.lag(log) {
        return u64::try_from(lag).unwrap_or(0).min(length);
    }
    let Some(next) = group.last_id().next() else { return 0 };
    let counted = log.range(next..=Id::MAX).take(VISITS_MAX).count() as u64;
    if counted < VISITS_MAX as u64 {
        return counted;
    }
    let until_last = |id: Id| log.last_id().ms.saturating_sub(id.ms) as f64 + 1.0;
    let share = until_last(next) / until_last(log.first_id());
    ((length as f64 * share) as u64).clamp(counted, length)
}
