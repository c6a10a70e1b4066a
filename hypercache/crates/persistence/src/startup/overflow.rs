//! Handles data that does not fit into the process at startup, because its memory limit was lowered.
//!
//! Stores evict keys if their policy allows. A later WAL record may build on such a key, so whatever the record writes
//! is evicted too. If eviction is not enough or would remove a protected key, the rest of the files is read only to
//! measure the data, and recovery fails.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

use hashbrown::HashSet;
use hypercache_base::memory_policy;
use hypercache_base::memory_policy::Fill;
use hypercache_command::context::Place;
use hypercache_command::spec::{Flags, Route, Spec};
use hypercache_command::table::table;
use hypercache_data::keyspace::departure::Departure;
use hypercache_persistence_files::snapshot::Admission;
use hypercache_persistence_files::snapshot::load::Loaded;
use hypercache_persistence_files::snapshot::read::ReadError;
use hypercache_resp::Args;
use hypercache_store::admission::Arrival;
use hypercache_store::clock::unix_millis;
use hypercache_store::compression::Relief;
use hypercache_store::eviction::Evictor;
use hypercache_store::pressure::Level;
use hypercache_store::reclaim::Urgency;
use hypercache_store::{Registry, Store};
use hypercache_system::allocator;
use hypercache_telemetry::process;
use parking_lot::Mutex;
use smallvec::SmallVec;

use crate::startup::{RecoveryError, empty};

/// A large block or frame has at least twice the size of an ordinary frame.
const LARGE_BYTES_MIN: u64 = 512 << 10;

/// A JSON document can take this many times its serialized size while it is decoded.
const PEAK_FACTOR: u64 = 8;

/// About what a loading thread holds: its queue, the block that it decodes, and its partly used pages.
const THREAD_BYTES: u64 = 1 << 20;

pub(super) struct Overflow {
    registry: Arc<Registry>,
    /// Locked while keys are evicted or discarded.
    evictor: Mutex<Evictor>,
    /// The `identity` of each evicted key. It is added while the key's shard is locked.
    evicted: Arc<Mutex<HashSet<u64>>>,
    /// The memory of the keys that were evicted or discarded.
    removed_bytes: AtomicU64,
    /// The most that `make_room` was asked for.
    buffer_bytes: AtomicU64,
    /// The resident size before the load.
    empty_bytes: u64,
    has_overflowed: AtomicBool,
    has_failed: AtomicBool,
    /// Set while a snapshot is loaded for the second time.
    is_largest_first: AtomicBool,
}

impl Overflow {
    pub(super) fn new(registry: &Arc<Registry>) -> Arc<Self> {
        let evicted: Arc<Mutex<HashSet<u64>>> = Arc::default();
        let noted = Arc::clone(&evicted);
        let note = move |store: &Store, key: &[u8]| _ = noted.lock().insert(identity(store, key));
        Arc::new(Self {
            registry: Arc::clone(registry),
            evictor: Mutex::new(Evictor::for_recovery(Arc::clone(registry), Box::new(note))),
            evicted,
            removed_bytes: AtomicU64::new(0),
            buffer_bytes: AtomicU64::new(0),
            empty_bytes: process::footprint_bytes().unwrap_or(0),
            has_overflowed: AtomicBool::new(false),
            has_failed: AtomicBool::new(false),
            is_largest_first: AtomicBool::new(false),
        })
    }

    /// Whether the data in memory lacks keys that the files have.
    pub(super) fn has_overflowed(&self) -> bool {
        self.has_overflowed.load(Relaxed)
    }

    /// Loads a snapshot into a store. A value that is decoded whole needs extra memory, which was free when the value
    /// was written. If the file has such a value after too many others, the load starts over with the largest values.
    pub(super) fn load_snapshot(
        &self,
        store: &Store,
        load: impl Fn() -> Result<Loaded, ReadError>,
    ) -> Result<Loaded, ReadError> {
        let loaded = load();
        if !matches!(loaded, Err(ReadError::Cancelled)) {
            return loaded;
        }
        empty(store);
        allocator::release_temporary_memory();
        self.is_largest_first.store(true, Relaxed);
        let loaded = load();
        self.is_largest_first.store(false, Relaxed);
        loaded
    }

    /// Makes room after a block of a snapshot or a request of the WAL. The caller holds no lock.
    pub(super) fn admit(&self) {
        // Once keys are removed anyway, the slow steps of compression are not worth their time.
        let is_full = self.has_overflowed() && self.registry.held_bytes() > self.registry.data_limit_bytes();
        if is_full && self.remove_keys() {
            return;
        }
        if !self.registry.admit(Arrival::Recovered) {
            self.shrink(0);
        }
    }

    /// Makes room before `bytes` are allocated in one piece. If this returns false, the caller skips the data and
    /// `finish` fails. The caller holds no lock.
    pub(super) fn make_room(&self, bytes: u64) -> bool {
        let has_room = self.make_room_to_grow(bytes);
        if !has_room {
            self.removed_bytes.fetch_add(bytes, Relaxed);
        }
        has_room
    }

    /// As `make_room`, for a value that grows. Each later write to a skipped value asks again, so only the largest
    /// request counts towards the memory needed.
    pub(super) fn make_room_to_grow(&self, bytes: u64) -> bool {
        self.buffer_bytes.fetch_max(bytes, Relaxed);
        self.shrink(bytes)
    }

    /// Ends the load. Fails if the data does not fit.
    pub(super) fn finish(&self) -> Result<(), RecoveryError> {
        if !self.has_failed.load(Relaxed) && !self.registry.finish_loading() {
            self.shrink(0);
        }
        if !self.has_failed.load(Relaxed) {
            // A cache that has lost keys anyway leaves room for the node's threads, its clients and the new snapshots.
            let goal = Level::High.leave_mark(self.registry.pressure.limit().bytes);
            let is_short = || self.registry.reclaim(goal, Urgency::Early, Duration::MAX) != Relief::Enough;
            while self.has_overflowed() && is_short() && self.remove_keys() {}
            return Ok(());
        }
        let bytes =
            self.removed_bytes.load(Relaxed) + self.registry.used_bytes() + self.buffer_bytes.load(Relaxed);
        let limit = self.registry.pressure.limit();
        let loaded = self.empty_bytes + bytes + memory_policy::PAGE_OVERHEAD.of(bytes);
        let needed = Fill::FULL.beside(0).limit_for((loaded + memory_policy::SERVING_BYTES).max(limit.bytes));
        let recommended = memory_policy::recommended_limit(loaded.max(limit.bytes));
        let (needed_mb, recommended_mb) = (needed.div_ceil(1 << 20), recommended.div_ceil(1 << 20));
        Err(RecoveryError::Memory { needed_mb, recommended_mb, limit: limit.to_string() })
    }

    /// Returns false if `bytes` do not fit even into the empty process.
    fn shrink(&self, bytes: u64) -> bool {
        // `DEBUG` reloads the files of a running node, whose limits apply afterwards.
        while self.registry.recorder().is_none() && !self.registry.reclaim_for_recovery(bytes) {
            self.has_overflowed.store(true, Relaxed);
            if !self.remove_keys() && self.has_failed.swap(true, Relaxed) {
                return false;
            }
        }
        true
    }

    /// Evicts keys, or discards all of them after a failure. Returns false if there are none to remove.
    fn remove_keys(&self) -> bool {
        let (evictor, held) = (self.evictor.lock(), self.registry.used_bytes());
        let bytes = if self.has_failed.load(Relaxed) {
            self.registry.all().for_each(empty);
            allocator::purge_after_freeing(held);
            held.saturating_sub(self.registry.used_bytes())
        } else {
            let excess = held.saturating_sub(self.registry.data_limit_bytes());
            evictor.evict_loaded(excess + memory_policy::RECOVERY_EVICTION.of(held) + 1, unix_millis())
        };
        self.removed_bytes.fetch_add(bytes, Relaxed);
        bytes > 0
    }

    /// Removes the keys that a replayed request has derived from evicted keys. Returns whether the request's result is
    /// void, in which case the caller ignores any error of the request.
    pub(super) fn voids(&self, index: usize, args: Args<'_>) -> bool {
        if !self.has_overflowed() || self.has_failed.load(Relaxed) {
            return self.has_overflowed();
        }
        let (command, Some(store)) = (table().resolve(args), self.registry.get(index)) else { return false };
        let mut keys: SmallVec<_, 4> =
            command.spec.keys.positions(args).map(|at| (store, &args[at])).collect();
        if let Some(Ok(Some((other, at)))) = command.spec.other_store.map(|plan| plan(args, &self.registry)) {
            keys.extend(self.registry.get(other).map(|other| (other, &args[at])));
        }
        let is_evicted = |(store, key): &(&Store, &[u8])| self.evicted.lock().contains(&identity(store, key));
        let is_by_key = matches!(command.spec.answered_by(), Route::EachKey(_));
        if is_by_key {
            keys.retain(|key| is_evicted(key));
        } else if !keys.iter().any(is_evicted) && !command.spec.uses_undeclared_keys(args) {
            return false;
        }
        for &(store, key) in &keys {
            if store.protects(key) {
                self.has_failed.fetch_or(may_write(command.spec, args, key), Relaxed);
                continue;
            }
            let (place, hashed) = (Place::within(store, key), store.keyspace().hashed(key));
            let mut shard = store.keyspace().lock(place.shard);
            let removed = shard.remove(hashed, Departure::Evicted);
            self.evicted.lock().insert(identity(store, key));
            let has_ttl = removed
                .as_ref()
                .map_or(command.spec.flags.has(Flags::KEEPS_TTL), |it| it.deadline().is_some());
            if !store.policy().is_some_and(|policy| has_ttl || !policy.expiring_only) {
                self.has_failed.store(true, Relaxed);
            }
            self.removed_bytes.fetch_add(removed.map_or(0, |entry| entry.footprint() as u64), Relaxed);
        }
        !keys.is_empty()
    }
}

impl Admission for Overflow {
    fn large_bytes(&self) -> u64 {
        large_bytes(&self.registry)
    }

    fn during_block(&self, done: u64, total: u64) -> bool {
        let has_room = self.shrink(0);
        if !has_room {
            // A large value has filled the process by itself.
            let filled = self.registry.pressure.limit().bytes.saturating_sub(self.empty_bytes);
            let expansion = if done > LARGE_BYTES_MIN { filled as f64 / done as f64 } else { 1.0 };
            self.removed_bytes.fetch_add((total as f64 * expansion.max(1.0)) as u64, Relaxed);
        }
        has_room
    }

    fn after_block(&self) {
        self.admit();
    }

    fn before_large_block(&self, raw_bytes: u64) -> bool {
        let limit = self.registry.pressure.limit().bytes;
        let peak =
            process::footprint_bytes().unwrap_or(0).saturating_add(raw_bytes.saturating_mul(PEAK_FACTOR));
        raw_bytes <= memory_policy::RECOVERY_SLACK.of(limit)
            || peak <= memory_policy::recovery_ceiling(limit)
            || self.has_overflowed()
            || self.registry.recorder().is_some()
    }

    fn is_largest_first(&self) -> bool {
        self.is_largest_first.load(Relaxed)
    }
}

/// The size above which a block of a snapshot or a frame of the WAL is loaded alone.
pub(super) fn large_bytes(registry: &Registry) -> u64 {
    match registry.pressure.limit().bytes {
        0 => u64::MAX,
        limit => memory_policy::LARGE_BLOCK.of(limit).max(LARGE_BYTES_MIN),
    }
}

/// One thread per core, but no more than fit beside the data of a full node.
pub(super) fn loading_threads(registry: &Registry) -> usize {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    match registry.pressure.limit().bytes {
        0 => cores,
        limit => cores.min((memory_policy::LOADING_THREADS.of(limit) / THREAD_BYTES).max(2) as usize),
    }
}

/// Whether a command may change `key`, rather than only read it.
fn may_write(spec: &Spec, args: Args<'_>, key: &[u8]) -> bool {
    let mut uses = spec.keys.positions(args).enumerate().filter(|(_, at)| args[*at] == *key).peekable();
    // `MOVE` and similar commands have no separate argument for the destination key, so a key without a position counts
    // as written.
    uses.peek().is_none() || uses.any(|(index, _)| !spec.key_access().of_key(args, index).contains(&"RO"))
}

fn identity(store: &Store, key: &[u8]) -> u64 {
    store.keyspace().hashed(key).hash ^ store.index() as u64
}
