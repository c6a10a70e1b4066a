//! The sharded map from keys to entries. It is synchronous, reads no clock and emits no notifications.
//!
//! The leading bits of a key's hash select its shard, and each shard has its own briefly held lock. To avoid
//! deadlocks, lock multiple shards in ascending order.

pub mod biggest;
pub mod capture;
pub mod compression;
mod cursor;
pub mod departure;
pub mod digest;
pub mod entry;
pub mod eviction;
pub mod expiry;
pub mod filter;
pub mod journal;
pub mod key;
pub mod key_stats;
pub mod lag;
pub mod loan;
mod locked;
pub mod miss_ratio;
mod partitions;
mod protection;
pub mod refilter;
pub mod relocation;
pub mod removals;
pub mod seen;
pub mod sessions;
pub mod setup;
pub mod shard;
pub mod table;
pub mod waits;
pub mod watch;

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use std::time::Duration;

pub use hypercache_resp::slot;
pub use locked::{HeldShards, LockedShard};
use parking_lot::{Condvar, Mutex};
pub use partitions::ShardLocked;

use crate::keyspace::filter::stats::Published;
use crate::keyspace::key::{HashSeed, HashedKey, KeyHasher};
use crate::keyspace::key_stats::PublishedKeyStats;
use crate::keyspace::miss_ratio::{Curve, Sampler, Touches};
use crate::keyspace::seen::Seen;
use crate::keyspace::setup::Setup;
use crate::keyspace::shard::Shard;
use crate::keyspace::table::{Position, ahead};
use crate::prefetch::prefetch;

/// A sharded map of keys.
#[derive(Debug)]
pub struct Keyspace {
    seed: HashSeed,
    partition_bits: u32,
    by_session: AtomicBool,
    /// The filters' false positive rate as `f64` bits; 0 disables filters.
    filter: AtomicU64,
    miss_history: AtomicUsize,
    key_journal: AtomicUsize,
    shard_bits: u32,
    shards: Box<[Slot]>,
    sampler: Sampler,
    compression: compression::Control,
    total: Total,
}

/// The sum of the sizes that shards have published. The sum has its own cache line, which locking a shard does not
/// touch.
#[derive(Debug, Default)]
#[repr(align(128))]
pub struct ByteSum(AtomicUsize);

impl ByteSum {
    /// The sum, accurate to `locked::UNPUBLISHED_BYTES` per shard.
    #[inline]
    pub fn get(&self) -> usize {
        // The sum can be briefly negative if a decrease is published before an increase.
        isize::try_from(self.0.load(Relaxed)).map_or(0, isize::unsigned_abs)
    }
}

#[derive(Debug, Default)]
struct Total {
    /// Bytes of all entries and tables, excluding unpublished changes.
    bytes: ByteSum,
    /// The same sum, shared with other keyspaces.
    joint: Arc<ByteSum>,
    /// The table size of an empty shard. This memory is not counted, because it cannot be freed.
    empty_table: usize,
}

#[derive(Debug)]
#[repr(C, align(128))]
struct Slot {
    /// See `loan`. It changes only under the lock.
    is_lent: AtomicBool,
    is_stuck: AtomicBool,
    shard: Mutex<Shard>,
    sizes: Sizes,
    repaid: Condvar,
}

/// A shard's sizes as of its last unlock. Readable without the lock.
#[derive(Debug, Default)]
struct Sizes {
    keys: AtomicUsize,
    expiring: AtomicUsize,
    expiring_in_part: AtomicUsize,
    bytes: AtomicUsize,
    expiring_bytes: AtomicUsize,
    sessions: AtomicUsize,
    table: AtomicUsize,
    recall: AtomicUsize,
    /// The value of `bytes + table` last published to the keyspace total.
    published: AtomicUsize,
    filter: Published,
    key_stats: PublishedKeyStats,
    compression: compression::Published,
    protection: protection::Published,
}

/// Sizes of a whole keyspace.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct Census {
    /// Keys, including expired keys that are not removed yet.
    pub keys: usize,
    /// Keys with a deadline.
    pub expiring: usize,
    /// Hashes with fields that have a deadline.
    pub expiring_in_part: usize,
    /// Bytes of the entries.
    pub bytes: usize,
    /// Bytes of the entries with a deadline, except in session mode.
    pub expiring_bytes: usize,
    /// Sessions, in session mode.
    pub sessions: usize,
    /// Table overhead in bytes, beyond the overhead of empty tables.
    pub table_bytes: usize,
}

impl Census {
    /// Bytes of the entries and of the tables.
    pub fn total_bytes(&self) -> usize {
        self.bytes + self.table_bytes
    }
}

/// The operation requires an empty keyspace.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NotEmpty;

impl Keyspace {
    /// An empty keyspace of `shards` shards, a power of two and at least as many as there are partitions.
    pub fn new(shards: usize, setup: Setup) -> Self {
        assert!(shards.is_power_of_two(), "the configuration is checked before it gets here");
        let shard_bits = shards.trailing_zeros();
        assert!(setup.partition_bits <= shard_bits, "each partition has shards of its own");
        let empty_table = Shard::new(setup, shard_bits).overhead_bytes();
        let slot = |index| {
            let shard = Shard::new(setup, shard_bits);
            let sizes = Sizes { compression: compression::Published::of_shard(index), ..Sizes::default() };
            shard.publish_filter(&sizes.filter);
            let (is_lent, is_stuck) = Default::default();
            Slot { is_lent, is_stuck, shard: Mutex::new(shard), sizes, repaid: Condvar::new() }
        };
        Self {
            seed: setup.seed,
            partition_bits: setup.partition_bits,
            by_session: AtomicBool::new(setup.by_session),
            filter: AtomicU64::new(rate_bits(setup.filter)),
            miss_history: AtomicUsize::new(setup.miss_history),
            key_journal: AtomicUsize::new(setup.key_journal),
            shard_bits,
            shards: (0..shards).map(slot).collect(),
            sampler: Sampler::off(),
            compression: compression::Control::new(shards),
            total: Total { empty_table, ..Total::default() },
        }
    }

    /// A new keyspace whose bytes count in `joint` as well.
    #[must_use]
    pub fn counted_in(mut self, joint: &Arc<ByteSum>) -> Self {
        self.total.joint = Arc::clone(joint);
        self
    }

    /// The secret hash seed.
    pub fn seed(&self) -> HashSeed {
        self.seed
    }

    /// Whether keys of one session share a shard. It stays the same while a shard is locked.
    #[inline]
    pub fn by_session(&self) -> bool {
        self.by_session.load(Relaxed)
    }

    /// The configuration of the shards. Only its limits for diagnostics can change while a shard is locked.
    pub fn setup(&self) -> Setup {
        let bits = self.filter.load(Relaxed);
        let filter = (bits != 0).then(|| f64::from_bits(bits));
        Setup {
            seed: self.seed,
            partition_bits: self.partition_bits,
            by_session: self.by_session(),
            filter,
            miss_history: self.miss_history.load(Relaxed),
            key_journal: self.key_journal.load(Relaxed),
        }
    }

    /// Applies a new setup with the same seed. `shards` must be all shards of the keyspace. Fails without
    /// effect if the change requires an empty keyspace and there are keys. New filters over existing keys are
    /// bypassed until `build_filter` has built them.
    pub fn reconfigure(&self, setup: Setup, shards: &mut [LockedShard<'_>]) -> Result<(), NotEmpty> {
        debug_assert_eq!((setup.seed, shards.len()), (self.seed, self.shards.len()));
        debug_assert_eq!(setup.partition_bits, self.partition_bits);
        let present = self.setup();
        if setup == present {
            return Ok(());
        }
        let is_moved = setup.by_session != present.by_session;
        if is_moved && shards.iter().any(|shard| !shard.is_empty()) {
            return Err(NotEmpty);
        }
        self.by_session.store(setup.by_session, Relaxed);
        self.filter.store(rate_bits(setup.filter), Relaxed);
        self.miss_history.store(setup.miss_history, Relaxed);
        self.key_journal.store(setup.key_journal, Relaxed);
        for shard in shards {
            shard.limit_memory(setup, self.shard_bits);
            if is_moved {
                drop(shard.take(Shard::new(setup, self.shard_bits)));
            }
            shard.set_filter(setup.filter);
        }
        Ok(())
    }

    /// Applies the history and journal limits of `setup`, and halves the default size of the miss-ratio sample
    /// `halvings` times. Returns false if it has skipped a locked shard. It must not run concurrently with
    /// `reconfigure`.
    pub fn limit_diagnostics(&self, setup: Setup, halvings: u32) -> bool {
        self.sampler.limit(halvings);
        self.miss_history.store(setup.miss_history, Relaxed);
        self.key_journal.store(setup.key_journal, Relaxed);
        let mut is_complete = true;
        for shard in 0..self.shards.len() {
            match self.try_lock_for(shard, Duration::ZERO) {
                Some(mut shard) => shard.limit_memory(setup, self.shard_bits),
                None => is_complete = false,
            }
        }
        is_complete
    }

    /// How its keys are hashed. It stays the same while a shard is locked.
    #[inline]
    pub fn hasher(&self) -> KeyHasher {
        KeyHasher::of_shards(self.seed, self.by_session(), self.shard_bits, self.partition_bits)
    }

    pub fn shards(&self) -> usize {
        self.shards.len()
    }

    /// Hashes a key for this keyspace.
    #[inline]
    pub fn hashed<'a>(&self, key: &'a [u8]) -> HashedKey<'a> {
        HashedKey { bytes: key, hash: self.hasher().hash(key) }
    }

    /// The shard that a hash belongs to.
    #[inline]
    pub fn shard_of(&self, hash: u64) -> usize {
        // Shift in two steps, because a keyspace with one shard would need a shift by 64 bits, which overflows.
        (hash >> 1 >> (63 - self.shard_bits)) as usize
    }

    /// Locks one shard.
    pub fn lock(&self, shard: usize) -> LockedShard<'_> {
        let slot = &self.shards[shard];
        let mut locked = slot.shard.lock();
        slot.repaid.wait_while(&mut locked, |_| slot.is_lent.load(Relaxed));
        LockedShard::new(locked, &slot.sizes, self)
    }

    /// A shard's table overhead in bytes.
    pub fn table_bytes(&self, shard: usize) -> usize {
        self.shards[shard].sizes.table.load(Relaxed) + self.total.empty_table
    }

    /// Bytes used by the removal history, the key journal and the sampler.
    pub fn recall_bytes(&self) -> usize {
        let shards = self.shards.iter().map(|slot| slot.sizes.recall.load(Relaxed));
        shards.sum::<usize>() + self.sampler.held_bytes()
    }

    /// The table overhead of all shards, in bytes.
    pub fn all_table_bytes(&self) -> usize {
        (0..self.shards.len()).map(|shard| self.table_bytes(shard)).sum()
    }

    /// Locks one shard unless that takes longer than `timeout`.
    #[inline(always)]
    pub fn try_lock_for(&self, shard: usize, timeout: Duration) -> Option<LockedShard<'_>> {
        let slot = &self.shards[shard];
        let mut locked =
            if timeout.is_zero() { slot.shard.try_lock() } else { slot.shard.try_lock_for(timeout) }?;
        if slot.is_lent.load(Relaxed) && (timeout.is_zero() || !slot.await_repayment(&mut locked, timeout)) {
            return None;
        }
        Some(LockedShard::new(locked, &slot.sizes, self))
    }

    /// Prefetches a shard's lock and the first fields that a lookup reads.
    #[inline]
    pub fn prefetch(&self, shard: usize) {
        prefetch::<3>(&raw const self.shards[shard].shard);
    }

    /// Like `prefetch_entries`, for keys that are not hashed yet.
    pub fn prefetch_keys(&self, keys: &[&[u8]]) {
        let (hasher, mut hashes) = (self.hasher(), [0; ahead::TOGETHER]);
        for (hash, key) in hashes.iter_mut().zip(keys) {
            *hash = hasher.hash(key);
            self.prefetch(self.shard_of(*hash));
        }
        self.prefetch_entries(&hashes[..keys.len().min(ahead::TOGETHER)]);
    }

    /// Prefetches the entries of the first `ahead::TOGETHER` hashes. Skips shards that another thread has locked.
    pub fn prefetch_entries(&self, hashes: &[u64]) {
        let held: [_; ahead::TOGETHER] =
            std::array::from_fn(|at| self.shards[self.shard_of(*hashes.get(at)?)].shard.try_lock());
        let mut found = held.iter().zip(hashes).filter_map(|(own, hash)| {
            // If several keys share a shard, the first one holds the lock.
            let same = |other: &u64| self.shard_of(*other) == self.shard_of(*hash);
            let shard = own.as_ref().or_else(|| held[hashes.iter().position(same)?].as_ref())?;
            Some(shard.ahead(*hash))
        });
        let Some(first) = found.next() else { return };
        let (mut keys, mut count) = ([first; ahead::TOGETHER], 1);
        found.for_each(|key| {
            keys[count] = key;
            count += 1;
        });
        ahead::prefetch_keys(&mut keys[..count]);
    }

    /// The sizes as of each shard's last unlock. Takes no lock.
    pub fn census(&self) -> Census {
        self.census_where(|_| true)
    }

    /// The same as `census().total_bytes()`, but faster.
    pub fn total_bytes(&self) -> usize {
        self.shards.iter().map(|slot| slot.sizes.bytes.load(Relaxed) + slot.sizes.table.load(Relaxed)).sum()
    }

    /// Like `census`, for the shards that `holds` selects.
    pub fn census_where(&self, holds: impl Fn(usize) -> bool) -> Census {
        let mut census = Census::default();
        for shard in (0..self.shards.len()).filter(|shard| holds(*shard)) {
            let of_shard = self.census_of(shard);
            census.keys += of_shard.keys;
            census.expiring += of_shard.expiring;
            census.expiring_in_part += of_shard.expiring_in_part;
            census.bytes += of_shard.bytes;
            census.expiring_bytes += of_shard.expiring_bytes;
            census.sessions += of_shard.sessions;
            census.table_bytes += of_shard.table_bytes;
        }
        census
    }

    /// Starts or restarts sampling for the miss-ratio curve. A shard locked by another thread joins at the
    /// next tick.
    pub fn start_sample(&self, held: &mut [LockedShard<'_>]) {
        self.sampler.start();
        self.collect_touches();
        for shard in held {
            shard.touches = Touches::default();
            self.sampler.take_now(&mut shard.touches);
        }
    }

    fn collect_touches(&self) {
        for shard in 0..self.shards.len() {
            if let Some(mut locked) = self.try_lock_for(shard, Duration::ZERO) {
                self.sampler.take_now(&mut locked.touches);
            }
        }
    }

    /// The miss-ratio curve, or `None` if sampling is disabled. Takes no lock that a command waits for.
    pub fn curve(&self) -> Option<Curve> {
        self.sampler.curve()
    }

    /// Ages the sampler and collects sampled accesses from unlocked shards. Call it about once per second.
    /// `horizon` is the largest size of interest, in bytes.
    pub fn tick(&self, horizon: u64) {
        if self.sampler.tick(horizon) {
            self.collect_touches();
        }
    }

    /// As `census_where`, but counts only the keys.
    #[inline]
    pub fn keys_where(&self, holds: impl Fn(usize) -> bool) -> usize {
        let selected = self.shards.iter().enumerate().filter(|(index, _)| holds(*index));
        selected.map(|(_, shard)| shard.sizes.keys.load(Relaxed)).sum()
    }

    /// As `census`, of one shard.
    #[inline]
    pub fn census_of(&self, shard: usize) -> Census {
        let sizes = &self.shards[shard].sizes;
        Census {
            keys: sizes.keys.load(Relaxed),
            expiring: sizes.expiring.load(Relaxed),
            expiring_in_part: sizes.expiring_in_part.load(Relaxed),
            bytes: sizes.bytes.load(Relaxed),
            expiring_bytes: sizes.expiring_bytes.load(Relaxed),
            sessions: sizes.sessions.load(Relaxed),
            table_bytes: sizes.table.load(Relaxed),
        }
    }

    /// Bytes of the entries and tables, read with one atomic load. Accurate to `locked::UNPUBLISHED_BYTES` per
    /// shard.
    pub fn approximate_bytes(&self) -> usize {
        self.total.bytes.get()
    }

    /// The most by which `approximate_bytes` can be off.
    pub fn unpublished_bytes_max(&self) -> u64 {
        (self.shards.len() * locked::UNPUBLISHED_BYTES) as u64
    }

    /// Visits at least `count` entries in hash order, starting at `from` and locking one shard at a time.
    /// Returns the next cursor, or `None` at the end. An entry that exists throughout a full scan is always
    /// visited.
    pub fn scan(&self, from: Position, count: usize, visit: impl FnMut(Seen<'_>)) -> Option<Position> {
        self.scan_by(from, count, visit, |shard, at, count, visit| self.lock(shard).scan(at, count, visit))
    }

    /// Like `scan`, but accesses shards through `read`, for example to use locks that are already held.
    pub fn scan_by(
        &self,
        from: Position,
        count: usize,
        mut visit: impl FnMut(Seen<'_>),
        mut read: impl FnMut(usize, Position, usize, &mut dyn FnMut(Seen<'_>)) -> Option<Position>,
    ) -> Option<Position> {
        let (mut at, mut seen) = (from, 0);
        for shard in self.shard_of_position(from)..self.shards.len() {
            let next = read(shard, at, count - seen, &mut |entry| {
                seen += 1;
                visit(entry);
            });
            if next.is_some() {
                return next;
            }
            if shard + 1 == self.shards.len() {
                return None;
            }
            at = self.first_position(shard + 1);
            if seen >= count {
                return Some(at);
            }
        }
        None
    }

    /// An empty shard that can replace any shard of this keyspace.
    pub fn empty_shard(&self) -> Shard {
        Shard::new(self.setup(), self.shard_bits)
    }

    /// The shard that holds key number `rank`, counting through the shards that `counts` selects. Uses the
    /// published sizes and takes no lock. Returns the last shard if `rank` is out of range.
    pub fn shard_of_rank(&self, rank: usize, counts: impl Fn(usize) -> bool) -> usize {
        let mut before = 0;
        let holds = |(shard, slot): (usize, &Slot)| {
            before += if counts(shard) { slot.sizes.keys.load(Relaxed) } else { 0 };
            before > rank
        };
        self.shards.iter().enumerate().position(holds).unwrap_or(self.shards.len() - 1)
    }

    fn shard_of_position(&self, position: Position) -> usize {
        (0..self.shards.len()).rev().find(|shard| self.first_position(*shard) <= position).unwrap_or(0)
    }

    /// The scan position at which a shard starts.
    pub fn first_position(&self, shard: usize) -> Position {
        if self.shard_bits == 0 { 0 } else { table::position((shard as u64) << (64 - self.shard_bits)) }
    }
}

fn rate_bits(rate: Option<f64>) -> u64 {
    rate.map_or(0, f64::to_bits)
}

#[cfg(test)]
mod tests;
