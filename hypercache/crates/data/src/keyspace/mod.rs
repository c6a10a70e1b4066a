//! The sharded map of keys to entries: synchronous, without a clock of its own, telling nobody anything.
//!
//! The leading bits of a key's hash choose its shard, each shard has its own short lock. Whoever needs several locks
//! them in ascending order, and so nobody waits in a circle.

pub mod biggest;
pub mod capture;
pub mod departure;
pub mod digest;
mod directory;
pub mod entry;
pub mod eviction;
pub mod expiry;
pub mod filter;
pub mod history;
pub mod journal;
pub mod key;
pub mod key_stats;
pub mod lag;
mod locked;
pub mod miss_ratio;
mod partitions;
pub mod refilter;
pub mod relocation;
pub mod seen;
pub mod sessions;
pub mod setup;
pub mod shard;
pub mod slot;
pub mod table;
pub mod waits;
pub mod watch;

pub use locked::LockedShard;
pub use partitions::ShardLocked;

use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use parking_lot::Mutex;

use crate::keyspace::filter::standing::Published;
use crate::keyspace::key::HashSeed;
use crate::keyspace::key::HashedKey;
use crate::keyspace::key::KeyHasher;
use crate::keyspace::key_stats::PublishedKeyStats;
use crate::keyspace::miss_ratio::Curve;
use crate::keyspace::miss_ratio::Sampler;
use crate::keyspace::miss_ratio::Touches;
use crate::keyspace::seen::Seen;
use crate::keyspace::setup::Setup;
use crate::keyspace::shard::Shard;
use crate::keyspace::table::Position;
use crate::prefetch::prefetch;

/// A map in shards.
#[derive(Debug)]
pub struct Keyspace {
    seed: HashSeed,
    partition_bits: u32,
    by_session: AtomicBool,
    /// The rate of the filters' false positives, as its bits; 0: no filters.
    filter: AtomicU64,
    miss_history: AtomicUsize,
    key_journal: AtomicUsize,
    shard_bits: u32,
    shards: Box<[Slot]>,
    sampler: Sampler,
    total: Total,
}

/// Bytes that shards have told of. On a line of its own: shards are locked without touching it.
#[derive(Debug, Default)]
#[repr(align(128))]
pub struct ByteSum(AtomicUsize);

impl ByteSum {
    /// The sum: wrong by up to `locked::UNTOLD_BYTES` for each shard.
    pub fn get(&self) -> usize {
        // Shards that tell of less may for a moment be ahead of those that tell of more.
        isize::try_from(self.0.load(Relaxed)).map_or(0, isize::unsigned_abs)
    }
}

#[derive(Debug, Default)]
struct Total {
    /// Bytes of all shards, entries and tables, up to what each shard has not told yet.
    bytes: ByteSum,
    /// The same together with other keyspaces.
    joint: Arc<ByteSum>,
    /// Bytes of the table of a shard without keys, which count for nobody: nothing can free them.
    empty_table: usize,
}

#[derive(Debug)]
#[repr(C, align(128))]
struct Slot {
    shard: Mutex<Shard>,
    sizes: Sizes,
}

/// What a shard measured when its lock was last given back: read by whoever must not wait for the lock.
#[derive(Debug, Default)]
struct Sizes {
    keys: AtomicUsize,
    expiring: AtomicUsize,
    expiring_in_part: AtomicUsize,
    bytes: AtomicUsize,
    sessions: AtomicUsize,
    table: AtomicUsize,
    recall: AtomicUsize,
    /// What of both together the keyspace's total has been told.
    told: AtomicUsize,
    filter: Published,
    key_stats: PublishedKeyStats,
}

/// Sizes of a whole keyspace.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct Census {
    /// Keys, expired ones that nobody has met yet among them.
    pub keys: usize,
    /// Keys with a deadline.
    pub expiring: usize,
    /// Hashes with fields that have a deadline.
    pub expiring_in_part: usize,
    /// Bytes of the entries.
    pub bytes: usize,
    /// Sessions, where keys live and go by session.
    pub sessions: usize,
    /// Bytes of the tables beside them, beyond those that they take without a key.
    pub table_bytes: usize,
}

impl Census {
    /// Bytes of the entries and of the tables.
    pub fn total_bytes(&self) -> usize {
        self.bytes + self.table_bytes
    }
}

/// There are keys where there must be none.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NotEmpty;

impl Keyspace {
    /// An empty keyspace of `shards` shards, a power of two and at least as many as there are partitions.
    pub fn new(shards: usize, setup: Setup) -> Self {
        assert!(shards.is_power_of_two(), "the configuration is checked before it gets here");
        let shard_bits = shards.trailing_zeros();
        assert!(setup.partition_bits <= shard_bits, "each partition has shards of its own");
        let empty_table = Shard::new(setup, shard_bits).overhead_bytes();
        let slot = || {
            let (shard, sizes) = (Shard::new(setup, shard_bits), Sizes::default());
            shard.publish_filter(&sizes.filter);
            Slot { shard: Mutex::new(shard), sizes }
        };
        Self {
            seed: setup.seed,
            partition_bits: setup.partition_bits,
            by_session: AtomicBool::new(setup.by_session),
            filter: AtomicU64::new(rate_bits(setup.filter)),
            miss_history: AtomicUsize::new(setup.miss_history),
            key_journal: AtomicUsize::new(setup.key_journal),
            shard_bits,
            shards: std::iter::repeat_with(slot).take(shards).collect(),
            sampler: Sampler::off(),
            total: Total { empty_table, ..Total::default() },
        }
    }

    /// A new keyspace whose bytes count in `joint` as well.
    #[must_use]
    pub fn counted_in(mut self, joint: &Arc<ByteSum>) -> Self {
        self.total.joint = Arc::clone(joint);
        self
    }

    /// The secret start of its hashes.
    pub fn seed(&self) -> HashSeed {
        self.seed
    }

    /// Whether keys of one session share a shard. It stays the same while a shard is locked.
    #[inline]
    pub fn by_session(&self) -> bool {
        self.by_session.load(Relaxed)
    }

    /// What its shards have in common. It stays the same while a shard is locked.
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

    /// Gives it another setup of the same seed; `shards` are all its shards. An error, and nothing is changed, where that
    /// needs it to be without keys and it is not. Filters for keys that are there are begun, and not asked before
    /// `build_filter` has built them.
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

    /// How its keys are hashed. It stays the same while a shard is locked.
    #[inline]
    pub fn hasher(&self) -> KeyHasher {
        let hasher = KeyHasher::of_shards(self.seed, self.by_session(), self.shard_bits);
        hasher.in_partitions(self.partition_bits)
    }

    /// How many shards there are.
    pub fn shards(&self) -> usize {
        self.shards.len()
    }

    /// A key with its hash here.
    #[inline]
    pub fn hashed<'a>(&self, key: &'a [u8]) -> HashedKey<'a> {
        HashedKey { bytes: key, hash: self.hasher().hash(key) }
    }

    /// The shard that a hash belongs to.
    #[inline]
    pub fn shard_of(&self, hash: u64) -> usize {
        if self.shard_bits == 0 { 0 } else { (hash >> (64 - self.shard_bits)) as usize }
    }

    /// Locks one shard.
    pub fn lock(&self, shard: usize) -> LockedShard<'_> {
        let slot = &self.shards[shard];
        LockedShard::new(slot.shard.lock(), &slot.sizes, self)
    }

    /// Bytes that a shard's table takes beside its entries.
    pub fn table_bytes(&self, shard: usize) -> usize {
        self.shards[shard].sizes.table.load(Relaxed) + self.total.empty_table
    }

    /// Bytes of what is remembered of keys beside them: which have left, and what has happened to them.
    pub fn recall_bytes(&self) -> usize {
        let shards = self.shards.iter().map(|slot| slot.sizes.recall.load(Relaxed));
        shards.sum::<usize>() + self.sampler.held_bytes()
    }

    /// Bytes that all tables take beside their entries.
    pub fn all_table_bytes(&self) -> usize {
        (0..self.shards.len()).map(|shard| self.table_bytes(shard)).sum()
    }

    /// Locks one shard unless that takes longer than `patience`.
    #[inline(always)]
    pub fn try_lock_for(&self, shard: usize, patience: Duration) -> Option<LockedShard<'_>> {
        let slot = &self.shards[shard];
        let locked =
            if patience.is_zero() { slot.shard.try_lock() } else { slot.shard.try_lock_for(patience) };
        locked.map(|shard| LockedShard::new(shard, &slot.sizes, self))
    }

    /// Has the processor bring a shard's lock and what a lookup begins with, and does not wait for it.
    #[inline]
    pub fn prefetch(&self, shard: usize) {
        prefetch::<3>(&raw const self.shards[shard].shard);
    }

    /// Locks one shard to look at it, unless somebody else has it.
    #[inline]
    pub fn try_peek(&self, shard: usize) -> Option<impl Deref<Target = Shard>> {
        self.shards[shard].shard.try_lock()
    }

    /// Sizes as they were when each shard's lock was last given back; takes no lock.
    pub fn census(&self) -> Census {
        self.census_where(|_| true)
    }

    /// The same of those shards for which this holds.
    pub fn census_where(&self, holds: impl Fn(usize) -> bool) -> Census {
        let mut census = Census::default();
        for shard in (0..self.shards.len()).filter(|shard| holds(*shard)) {
            let of_shard = self.census_of(shard);
            census.keys += of_shard.keys;
            census.expiring += of_shard.expiring;
            census.expiring_in_part += of_shard.expiring_in_part;
            census.bytes += of_shard.bytes;
            census.sessions += of_shard.sessions;
            census.table_bytes += of_shard.table_bytes;
        }
        census
    }

    /// Begins to sample keys for a miss-ratio curve, or begins anew. A shard whose lock is taken joins at the next tick.
    pub fn start_sample(&self, held: &mut [LockedShard<'_>]) {
        self.sampler.start();
        self.collect_touches();
        for shard in held {
            *shard.touches() = Touches::default();
            self.sampler.take_now(shard.touches());
        }
    }

    fn collect_touches(&self) {
        for shard in 0..self.shards.len() {
            if let Some(mut locked) = self.try_lock_for(shard, Duration::ZERO) {
                self.sampler.take_now(locked.touches());
            }
        }
    }

    /// The miss-ratio curve; none where no keys are sampled. Takes no lock that a command waits for.
    pub fn curve(&self) -> Option<Curve> {
        self.sampler.curve()
    }

    /// Collects what the shards have seen of sampled keys, except where their locks are taken, and lets the sampler age. To be
    /// called once a second or so; sizes of up to `horizon` bytes are of interest.
    pub fn tick(&self, horizon: u64) {
        if self.sampler.tick(horizon) {
            self.collect_touches();
        }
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
            sessions: sizes.sessions.load(Relaxed),
            table_bytes: sizes.table.load(Relaxed),
        }
    }

    /// Bytes of the entries and of the tables in one load: wrong by up to `locked::UNTOLD_BYTES` for each shard.
    pub fn about_bytes(&self) -> usize {
        self.total.bytes.get()
    }

    /// Visits entries from `from` on in hash order, shard by shard and each under its lock only while it is read, until
    /// at least `count` are seen. Where to go on; none at the end. An entry that is there from the first call to the
    /// last is seen, whatever else changes.
    pub fn scan(&self, from: Position, count: usize, visit: impl FnMut(Seen<'_>)) -> Option<Position> {
        self.scan_by(from, count, visit, |shard, at, count, visit| self.lock(shard).scan(at, count, visit))
    }

    /// As `scan`, for whoever reads the shards in another way, such as by locks that are held already.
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

    /// A shard without keys, fit to take the place of any shard here.
    pub fn empty_shard(&self) -> Shard {
        Shard::new(self.setup(), self.shard_bits)
    }

    /// The shard that holds the key of this rank when keys are counted shard by shard, those alone for which `counts` holds, as sizes were
    /// when each lock was last given back; takes no lock. The last shard where there are fewer keys.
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

    /// Where a scan comes to a shard.
    pub fn first_position(&self, shard: usize) -> Position {
        if self.shard_bits == 0 { 0 } else { table::position((shard as u64) << (64 - self.shard_bits)) }
    }
}

fn rate_bits(rate: Option<f64>) -> u64 {
    rate.map_or(0, f64::to_bits)
}

#[cfg(test)]
mod tests;
