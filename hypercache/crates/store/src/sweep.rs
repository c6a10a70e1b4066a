//! Removes expired keys in the background, a bounded amount at a time.

use std::sync::Arc;
use std::time::{Duration, Instant};

use hypercache_data::keyspace::entry::UnixMillis;
use hypercache_data::keyspace::shard::{Expiration, Swept};
use hypercache_telemetry::events::store::{ExpiryOverrun, ExpirySwept};
use hypercache_telemetry::{Event, ExpiryMode, Telemetry, nanoseconds, operation};

use crate::events::{Cause, EventClass, Interest, Listener, Notices, Unblocker};
use crate::slices::SLICE;
use crate::{Registry, Store};

/// Keys and fields removed per hold of a shard lock. That delays a command by up to 10 or 20 µs.
const KEYS_PER_HOLD: u64 = 16;
/// The longest duration of one sweep.
const SWEEP_MAX: Duration = Duration::from_millis(100);

pub struct Sweeper {
    registry: Arc<Registry>,
    telemetry: Telemetry,
    listener: Arc<dyn Listener>,
    unblocker: Arc<dyn Unblocker>,
    /// Rotates, so that no shard is always last when time runs out.
    first_shard: usize,
    /// The (store, shard) pairs with blocked clients that could not be served yet.
    unserved: Vec<(usize, usize)>,
}

#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct Sweep {
    /// Whether expired keys remain.
    pub left: bool,
    /// The working time, without pauses.
    pub worked: Duration,
    /// The longest run without a pause.
    pub longest: Duration,
    /// The delay before sweeping the remaining keys.
    pub pause: Duration,
}

/// Splits a sweep into slices with pauses between them.
struct Pace {
    began: Instant,
    slice_began: Instant,
    /// The duty cycle in quarters: one, or more under memory pressure.
    quarters: u32,
    sweep: Sweep,
}

/// The pause after `worked` for a duty cycle of one to four quarters.
fn rest_after(worked: Duration, quarters: u32) -> Duration {
    worked * (4 - quarters) / quarters
}

impl Pace {
    fn new(quarters: u32) -> Self {
        let now = Instant::now();
        Self { began: now, slice_began: now, quarters: quarters.clamp(1, 4), sweep: Sweep::default() }
    }

    /// Pauses if the slice has ended.
    fn step(&mut self) {
        let slice = self.slice_began.elapsed();
        if slice >= SLICE {
            self.end_slice(slice);
            std::thread::sleep(self.sweep.pause);
            self.slice_began = Instant::now();
        }
    }

    fn end_slice(&mut self, slice: Duration) {
        self.sweep.worked += slice;
        self.sweep.longest = self.sweep.longest.max(slice);
        // A slice that overran was waiting for a core or a lock, so the excess earns no pause.
        self.sweep.pause = rest_after(slice.min(SLICE), self.quarters);
    }

    fn is_over(&self) -> bool {
        self.began.elapsed() >= SWEEP_MAX
    }

    fn end(mut self, left: bool) -> Sweep {
        self.end_slice(self.slice_began.elapsed());
        Sweep { left, ..self.sweep }
    }
}

impl Sweeper {
    /// `listener` is notified of removed keys, and `unblocker` serves the clients that are blocked on them.
    pub fn new(
        registry: Arc<Registry>,
        telemetry: Telemetry,
        listener: Arc<dyn Listener>,
        unblocker: Arc<dyn Unblocker>,
    ) -> Self {
        Self { registry, telemetry, listener, unblocker, first_shard: 0, unserved: Vec::new() }
    }

    /// Removes keys that expire before or during the sweep. Call it once per `Registry::sweep_interval`. It works a
    /// quarter of the time, or more under memory pressure. After `SWEEP_MAX`, it visits each remaining shard only once.
    pub fn sweep(&mut self, now: UnixMillis) -> Sweep {
        let unblocker = Arc::clone(&self.unblocker);
        self.unserved.retain(|(store, shard)| !unblocker.serve_blocked(*store, *shard));
        let registry = Arc::clone(&self.registry);
        let due = |store: &&Store| {
            store.census().expiring + store.census().expiring_in_part > 0
                && !registry.following.covers(store.index())
        };
        if !registry.all().any(|store| due(&store)) {
            return Sweep::default();
        }
        let running = operation::EXPIRY_CYCLE.start();
        let (mut pace, mut left) = (Pace::new(registry.pressure.sweep_quarters()), false);
        for store in registry.all().filter(due) {
            left |= self.sweep_store(store, now, &mut pace);
        }
        self.first_shard = self.first_shard.wrapping_add(1);
        running.succeed();
        pace.end(left)
    }

    fn sweep_store(&mut self, store: &Store, now: UnixMillis, pace: &mut Pace) -> bool {
        let began = Instant::now();
        let shards = store.keyspace().shards();
        let mut total = Swept::default();
        for offset in 0..shards {
            let shard = (self.first_shard + offset) % shards;
            loop {
                let passed = u64::try_from(pace.began.elapsed().as_millis()).unwrap_or(u64::MAX);
                let swept = self.sweep_shard(store, shard, now.saturating_add(passed));
                total.add(swept);
                pace.step();
                if !swept.more || pace.is_over() {
                    total.more |= swept.more;
                    break;
                }
            }
        }
        self.report(store, total, began.elapsed());
        total.more
    }

    /// Removes expired keys and fields and sends their notifications, all in one hold of the shard lock. The values are
    /// freed after the lock is released.
    fn sweep_shard(&mut self, store: &Store, shard: usize, now: UnixMillis) -> Swept {
        let (mut notices, mut garbage) = (Notices::default(), Vec::new());
        let mut data = store.keyspace().lock(shard);
        if !self.registry.leads(store, shard) || self.registry.following.covers(store.index()) {
            // Only the leader expires keys: a write that extends the TTL may be in flight.
            return Swept::default();
        }
        let interest = self.registry.interests.now();
        // A session's expiry depends on reads, which the WAL does not record.
        let is_persisted = store.keyspace().by_session() && store.wal_policy().is_some();
        let feeds = self.registry.feed.is_active();
        let mut expired_fields = (feeds || interest.publishes_fields()).then(Vec::new);
        let swept = data.sweep_naming(
            now,
            KEYS_PER_HOLD,
            &mut |key, expiration| {
                match expiration {
                    Expiration::Key if is_persisted => {
                        self.registry.record_departure((store, shard), key, now)
                    }
                    Expiration::Key | Expiration::Fields { emptied: true } => {
                        self.registry.replicate_departure(store, shard, key, now);
                    }
                    // Replicas remove the expired fields at the key's next write.
                    Expiration::Fields { emptied: false } => {}
                }
                if !interest.is_none() {
                    note(&mut notices, interest, store.index(), key, expiration);
                }
            },
            &mut garbage,
            expired_fields.as_mut(),
        );
        let expired_fields = expired_fields.unwrap_or_default();
        for expired in &expired_fields {
            // A hash that lost its last field has been sent as a deletion.
            if feeds && data.get(store.keyspace().hashed(&expired.key)).is_some() {
                self.registry.feed.append_expired_fields(store, &expired.key, &expired.fields);
            }
        }
        if interest.publishes_fields() {
            notices
                .hash_events()
                .zip(expired_fields)
                .for_each(|(notice, expired)| notice.fields = expired.fields);
        }
        if !notices.is_empty() {
            self.listener.on_changes(notices);
        }
        let awaited = !data.waits().changed.is_empty();
        drop(data);
        for entry in &garbage {
            store.prefixes.expired(&self.registry.prefix_settings, entry.key(), now);
        }
        if awaited && !self.unblocker.serve_blocked(store.index(), shard) {
            self.unserved.push((store.index(), shard));
        }
        swept
    }

    fn report(&self, store: &Store, swept: Swept, took: Duration) {
        let duration_ns = nanoseconds(took);
        if swept.keys + swept.fields > 0 {
            let (meters, index) = (self.telemetry.meters(), store.index() as u16);
            meters.expired(index, ExpiryMode::Active, swept.keys, swept.fields, swept.sessions);
            meters.expiry_lags(index, &swept.lags.counts, swept.lags.sum_ms);
            ExpirySwept {
                store: &store.name(),
                keys: swept.keys,
                fields: swept.fields,
                sessions: swept.sessions,
                bytes: swept.bytes,
                lag_ns: swept.lag_max.saturating_mul(1_000_000),
                duration_ns,
            }
            .emit();
        }
        if swept.more {
            ExpiryOverrun { store: &store.name(), duration_ns }.emit();
        }
    }
}

fn note(notices: &mut Notices, interest: Interest, store: usize, key: &[u8], expiration: Expiration) {
    let (first, deletion) = match expiration {
        Expiration::Key => ((EventClass::Expired, "expired"), None),
        Expiration::Fields { emptied } => {
            ((EventClass::Hash, "hexpired"), emptied.then_some((EventClass::Generic, "del")))
        }
    };
    for event in std::iter::once(first).chain(deletion) {
        notices.add(interest, (store, key), Some(Cause::Expiry), Some(event));
    }
}

#[cfg(test)]
mod tests {
    use hypercache_config::Config;
    use hypercache_data::keyspace::key::HashSeed;
    use hypercache_data::keyspace::waits::Ticket;
    use hypercache_data::value::hash::{Hash, Pair};
    use hypercache_data::value::limits::Limits;
    use hypercache_data::value::string::Str;
    use hypercache_telemetry::NodeIdentity;
    use parking_lot::Mutex;

    use super::*;
    use crate::events::{Notice, Selection};

    #[derive(Default)]
    struct RecordingListener(Mutex<Vec<Notice>>);

    impl Listener for RecordingListener {
        fn on_changes(&self, notices: Notices) {
            self.0.lock().extend(notices.keys);
        }
    }

    /// Fails the first call.
    #[derive(Default)]
    struct FailsOnce(Mutex<Vec<(usize, usize)>>);

    impl Unblocker for FailsOnce {
        fn serve_blocked(&self, store: usize, shard: usize) -> bool {
            self.0.lock().push((store, shard));
            self.0.lock().len() > 1
        }
    }

    #[test]
    fn the_pause_follows_the_duty_cycle() {
        let rest = |quarters| rest_after(SLICE, quarters).as_micros();
        assert_eq!([1, 2, 4].map(rest), [150, 50, 0]);
    }

    #[test]
    fn removes_and_counts_expired_keys() {
        let mut config = Config::default();
        config.cache.expiry_interval = Duration::from_secs(40);
        let registry = Arc::new(Registry::new(&config.stores, &config.cache, HashSeed(5)));
        let node = NodeIdentity { id: "node-1".to_owned(), version: "0" };
        let quiet = hypercache_config::Telemetry {
            log: hypercache_config::Log { stdout: false, files: false, ..config.telemetry.log.clone() },
            ..config.telemetry.clone()
        };
        let (telemetry, guard) =
            Telemetry::builder(&quiet, &node, vec!["_OTHER".to_owned()], vec!["default".to_owned()])
                .build()
                .unwrap();
        let keyspace = registry.get(0).unwrap().keyspace();
        for n in 0..1000_u64 {
            let key = format!("k{n}");
            let key = keyspace.hashed(key.as_bytes());
            let deadline = Some(match n {
                0..300 => 1000 + n,
                300..600 => 20_000 + n,
                _ => 100_000,
            });
            keyspace.lock(keyspace.shard_of(key.hash)).set(key, Str::new(b"v").into(), deadline, 0);
        }
        let mut hash = Hash::new();
        for (field, deadline) in [(b"a", Some(1100)), (b"b", Some(40_000)), (b"c", None)] {
            hash.set(Pair::new(field, b"", deadline), &Limits::DEFAULT);
        }
        let key = keyspace.hashed(b"hash");
        keyspace.lock(keyspace.shard_of(key.hash)).set(key, hash.into(), None, 0);
        let received = Arc::new(RecordingListener::default());
        let listener: Arc<dyn Listener> = Arc::clone(&received) as Arc<dyn Listener>;
        let late = Arc::new(FailsOnce::default());
        let unblocker: Arc<dyn Unblocker> = Arc::clone(&late) as Arc<dyn Unblocker>;
        let mut sweeper = Sweeper::new(Arc::clone(&registry), telemetry.clone(), listener, unblocker);
        let awaited = keyspace.hashed(b"k7");
        let shard = keyspace.shard_of(awaited.hash);
        keyspace.lock(shard).waits().add(awaited.hash, Ticket { line: 0, id: 1 }, None);
        let sweep = sweeper.sweep(1299);
        assert!(!sweep.left && sweep.worked >= sweep.longest, "{sweep:?}");
        assert_eq!(*late.0.lock(), [(0, shard)]);
        assert_eq!(registry.get(0).unwrap().census().keys, 701);
        assert!(received.0.lock().is_empty(), "notifications are disabled");
        registry.interests.select(Selection::parse(b"KShx").unwrap());
        assert!(!sweeper.sweep(50_000).left);
        assert_eq!(late.0.lock()[..2], [(0, shard), (0, shard)], "a failed attempt is retried");
        assert_eq!(registry.get(0).unwrap().census().keys, 401);
        let published = std::mem::take(&mut *received.0.lock());
        let count = |name| {
            published.iter().filter(|notice| notice.event.is_some_and(|(_, event)| event == name)).count()
        };
        assert_eq!((published.len(), count("expired"), count("hexpired")), (301, 300, 1));
        let named: Vec<_> = published.iter().flat_map(|notice| &notice.fields).collect();
        assert_eq!(named, [b"b"]);
        let totals = telemetry.meters().totals();
        let store = &totals.stores[0];
        assert_eq!((store.expired_keys, store.expired_fields), ([0, 600], [0, 2]));
        // The first sweep counts 300 keys with a lag of up to about 299 ms, and the second counts the rest.
        let first: u64 = store.expiry_lags[..15].iter().sum();
        assert_eq!((first, store.expiry_lags.iter().sum::<u64>()), (300, 600));
        assert!(store.expiry_lag_ms >= 300 * 29_000);
        let bounds = hypercache_telemetry::buckets::LAG_SECONDS;
        for (bucket, bound) in bounds.iter().enumerate() {
            let mut lags = hypercache_data::keyspace::lag::Lags::default();
            lags.count((bound * 1000.0).round() as u64);
            assert_eq!(lags.counts[bucket], 1, "{bound} s");
        }
        guard.shutdown(Duration::from_secs(1));
    }
}
