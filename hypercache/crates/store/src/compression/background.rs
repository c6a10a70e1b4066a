//! Starts and stops each store's compression, and compresses values once they are cold.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use hypercache_base::memory_policy::{COMPRESSION_START, COMPRESSION_STOP};
use hypercache_config::ValueCompression;
use hypercache_data::keyspace::compression::{Goal, Pass};
use hypercache_data::keyspace::entry::UnixMillis;

use crate::slices::{Slices, thread_time};
use crate::{Registry, Store};

/// The maximum duration of a round. It is also the pause after a round while values are queued for compression.
const ROUND: Duration = Duration::from_millis(250);
const IDLE_INTERVAL: Duration = Duration::from_secs(1);
/// A series of full syncs has ended if none has begun for this long.
const SYNC_PAUSE_MS: u64 = 60_000;
/// How long to wait for a shard, which a script can hold for a long time.
const LOCK_TIMEOUT: Duration = Duration::from_millis(1);

pub struct Compressor {
    registry: Arc<Registry>,
}

impl Compressor {
    pub fn new(registry: Arc<Registry>) -> Self {
        Self { registry }
    }

    /// Works for a short time, and returns the pause before the next round. `clock` gives the time.
    pub fn run_round(&self, clock: impl Fn() -> UnixMillis) -> Duration {
        let registry = &*self.registry;
        let node_share = registry.plain_share();
        for store in registry.all() {
            store.set_goal(registry.goal_of(store, node_share));
            discard_dictionary_after_syncs(store, clock());
            if store.keyspace().compression().goal() != Goal::Keep {
                registry.limit_expansion(store);
            }
            if store.keyspace().compression().goal().compresses() {
                store.train_if_due(&registry.pressure);
            } else {
                store.estimate_if_due(&registry.pressure);
            }
        }
        let (began, mut slices) = (Instant::now(), Slices::begin().by_spare_cpu());
        while registry.all().filter(|store| step(store, &clock, &mut slices)).count() > 0 {
            if began.elapsed() >= ROUND {
                return Duration::ZERO;
            }
        }
        let is_busy = |store: &Store| store.keyspace().has_queued_values();
        if registry.all().any(is_busy) { ROUND } else { IDLE_INTERVAL }
    }
}

/// A replica may have missed a flush, whose values must not stay in its dictionary.
fn discard_dictionary_after_syncs(store: &Store, now: UnixMillis) {
    let (control, mut resynced) = (store.keyspace().compression(), store.compression.resynced.lock());
    if control.take_resynced() {
        *resynced = control.encoder().map(|_| now);
    } else if resynced.take_if(|then| now.abs_diff(*then) >= SYNC_PAUSE_MS).is_some() {
        control.discard_dictionary();
    }
}

/// Does one step in each shard that has work. Returns whether any has more.
fn step(store: &Store, clock: impl Fn() -> UnixMillis, slices: &mut Slices) -> bool {
    let (keyspace, mut has_more) = (store.keyspace(), false);
    for index in (0..keyspace.shards()).filter(|index| keyspace.has_work(*index, Pass::Background)) {
        let taken =
            keyspace.try_lock_for(index, LOCK_TIMEOUT).map(|mut it| it.take_batch(Pass::Background, clock()));
        let Some(mut batch) = taken else { continue };
        has_more |= batch.has_more;
        if !batch.is_empty() {
            let began = thread_time();
            batch.compress();
            store.compression.compressions.add(batch.len(), thread_time().saturating_sub(began));
            keyspace.lock(index).put_batch(batch);
        }
        slices.step(Duration::ZERO);
    }
    has_more
}

impl Registry {
    /// The stores that are due to compress.
    pub(crate) fn stores_to_compress(&self) -> impl Iterator<Item = &Store> {
        let node_share = self.plain_share();
        self.all().filter(move |store| self.goal_of(store, node_share).compresses())
    }

    fn goal_of(&self, store: &Store, node_share: f64) -> Goal {
        if self.is_compression_forced.load(Relaxed) {
            return Goal::Force;
        }
        let is_active = store.keyspace().compression().goal().compresses();
        let share = || node_share.max(self.own_plain_share(store));
        let threshold = if is_active { COMPRESSION_STOP } else { COMPRESSION_START };
        match store.rules.load().value_compression {
            _ if store.is_rescuing() => Goal::Compress,
            ValueCompression::Yes => Goal::Compress,
            ValueCompression::Auto if share() > threshold.ratio() => Goal::Compress,
            ValueCompression::No if store.keyspace().compression_figures().keys > 0 => Goal::Expand,
            _ => Goal::Keep,
        }
    }

    /// The share of its budget or of the shared memory that a store's data would fill without compression.
    fn own_plain_share(&self, store: &Store) -> f64 {
        let shares_limit = |other: &&Store| {
            other.index() == store.index() || store.uses_shared_memory() && other.uses_shared_memory()
        };
        let plain: u64 = self.all().filter(shares_limit).map(Store::plain_bytes).sum();
        plain as f64 / self.own_limit_bytes(store).max(1) as f64
    }

    /// The largest share of a node's limit that the data would fill without compression, among this node and the nodes
    /// that hold its partitions.
    fn plain_share(&self) -> f64 {
        let (plain, used) =
            (self.all().map(Store::plain_bytes).sum::<u64>() as f64, self.used_bytes().max(1) as f64);
        let of_holders =
            self.holder_loads().map(|(bytes, capacity)| bytes as f64 * plain / used / capacity.max(1) as f64);
        of_holders.fold(plain / self.data_limit_bytes().max(1) as f64, f64::max)
    }

    /// Sets how far a store's values may be expanded.
    pub(super) fn limit_expansion(&self, store: &Store) {
        let held = self.held_bytes();
        let of_holders =
            self.holder_loads().map(|(bytes, capacity)| held.saturating_add(capacity).saturating_sub(bytes));
        let joint = of_holders.fold(self.data_limit_bytes(), u64::min);
        let mut own = self.own_limit_bytes(store);
        if own != u64::MAX && !store.has_budget() {
            own = own
                .saturating_add(store.census().total_bytes() as u64)
                .saturating_sub(self.shared_fixed_bytes());
        }
        store.keyspace().compression().set_room(own, joint, store.is_evicting());
    }
}
