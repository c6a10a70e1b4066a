//! The interface through which stores replicate their changes.
//!
//! In a cluster, the keys of all stores in a placement group are split into partitions (`keyspace::partitions`). Only a
//! partition's leader runs commands on its keys. Its replicas replay them.

use std::fmt::Debug;
use std::ops::Range;
use std::time::Instant;

use hypercache_base::named_enum;
pub use hypercache_config::PartitionId as Partition;
use hypercache_config::PlacementGroup;
use hypercache_data::keyspace::Census;
use hypercache_data::keyspace::entry::UnixMillis;
use smallvec::SmallVec;

use crate::recorder::{Recorder, Sequence, WalPolicy};
use crate::{Registry, Store};

/// The partition number in a flush record that stands for a whole store.
pub const WHOLE_STORE: u16 = u16::MAX;

/// One shard of a partition. All stores of a group number their shards alike.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Section {
    pub partition: Partition,
    /// The shard's index in the partition.
    pub shard: u32,
}

/// A stream position that the replicas must acknowledge before a reply is sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Awaited {
    pub partition: Partition,
    /// The leader's term. If the term ends before the acknowledgement, the entry's outcome is unknown.
    pub term: u64,
    pub index: u64,
}

/// The changes that one command or transaction made to one partition.
#[derive(Debug)]
pub struct Entry {
    pub partition: Partition,
    /// The requests that repeat the changes (`persistence_files::record`), with cluster-wide store numbers.
    pub record: Vec<u8>,
    /// The changed shards of the partition.
    pub shards: SmallVec<u32, 4>,
    /// Whether a changed store has no WAL.
    pub is_unlogged: bool,
}

/// A record that is about to be appended to the WAL.
#[derive(Debug)]
pub struct WalRecord<'a> {
    pub recorder: &'a dyn Recorder,
    /// The requests.
    pub record: &'a mut Vec<u8>,
    /// The index of the store whose policy applies.
    pub store: usize,
    /// The WAL policy of that store.
    pub wal_policy: WalPolicy,
}

impl WalRecord<'_> {
    #[inline]
    pub fn append(self) -> Sequence {
        self.recorder.append(self.record, self.store, self.wal_policy)
    }
}

/// A replica serves no key that has less than this many milliseconds left. That covers `CLOCK_STEP_MAX`, and clock rates
/// that differ by 5 % during a read lease.
pub const EXPIRY_MARGIN: u64 = 50;
/// The largest step forward of a leader's wall clock, in milliseconds, that leaves its read leases valid.
pub const CLOCK_STEP_MAX: u64 = 20;

named_enum! {
    /// Why a node forwards a read instead of serving it from its replica.
    pub enum ForwardReason as word {
        Disabled = "disabled",
        /// The node has no read lease on the partition.
        NoLease = "no_lease",
        /// The key's last write is not known to be confirmed.
        Uncommitted = "uncommitted",
        /// The key is about to expire, or has fields with a TTL.
        Expiry = "expiry",
        /// The key was removed recently.
        Removed = "removed",
        /// An earlier command of the pipeline is still in progress.
        Order = "order",
        /// The command, the connection or the store needs the leader.
        Command = "command",
    }
}

/// A lookup of a key at a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Read {
    pub is_found: bool,
    /// Whether the lookup counts as an access for eviction.
    pub is_access: bool,
}

/// Sends changes to the replicas.
pub trait Streams: Debug + Send + Sync {
    /// Whether this node leads a partition. If so, the caller may use the partition for as long as it keeps holding a
    /// shard lock there, even if a second call would return false; see `Leadership`.
    fn leads(&self, partition: Partition) -> bool;

    /// Whether this node has a replica of the partition that is stale by at most one lease (`cluster::lease`). The
    /// answer is stable while the caller holds one of the partition's shard locks.
    fn has_local_replica(&self, partition: Partition) -> bool;

    /// The leader's wall clock, if a read of the key with this hash is linearizable on this node at `now`. The answer is
    /// reliable if the caller has held the key's shard lock since before `now`.
    fn read_time(
        &self,
        _partition: Partition,
        _hash: u64,
        _now: Instant,
    ) -> Result<UnixMillis, ForwardReason> {
        Err(ForwardReason::NoLease)
    }

    /// Whether this node has every write to a partition that was acknowledged before `now`.
    fn has_confirmed_writes(&self, _partition: Partition, _now: Instant) -> bool {
        false
    }

    /// Reports a read to the key's leader, unless this node is the leader.
    fn note_replica_read(&self, _partition: Partition, _store: &Store, _key: &[u8], _read: Read) {}

    /// Makes the replicas of this node's partitions forward their reads for some seconds. Call this method before a
    /// client can learn of an unconfirmed write in another way than by a reply. If replicas serve reads, the call
    /// blocks for one round trip, or until a silent replica's lease has ended. The caller may hold shard locks.
    fn suspend_replica_reads(&self) {}

    /// Calls `suspend_replica_reads` if the wall clock has jumped ahead of what the replicas assume. Call it before a command
    /// hides expired keys without deleting them.
    fn check_clock(&self) {}

    /// Whether a partition that this node leads has replicas.
    fn has_replicas(&self, partition: Partition) -> bool;

    /// Whether a partition has too few in-sync replicas to accept writes.
    fn is_short(&self, partition: Partition) -> bool;

    /// Whether every replica of a partition that this node leads has `bytes` of free memory for a large write. If so, the bytes
    /// count as used until the replicas report again. The caller may hold shard locks.
    fn reserve_on_replicas(&self, _partition: Partition, _bytes: u64) -> bool {
        true
    }

    /// Adds entries to their partitions' streams, and appends the WAL record of the same changes with the positions that
    /// the entries got. The changed shards are locked.
    fn commit(&self, entries: &mut [Entry], wal: Option<WalRecord<'_>>) -> Option<Sequence>;

    /// As `commit`, for a key that has expired or was evicted.
    fn commit_departure(&self, at: Section, store: &Store, key: &[u8], now: UnixMillis);

    /// See `Registry::note_memory_change`.
    fn note_memory_change(&self) {}

    /// Starts to send the entries that would otherwise wait for the end of their batch.
    fn flush_all(&self) {}

    /// The position that a reply must await if it reveals the shard's current state, or `None` if the replicas have
    /// acknowledged everything.
    fn unconfirmed(&self, at: Section) -> Option<Awaited>;

    /// As `unconfirmed`, for all partitions that this node leads.
    fn all_unconfirmed(&self) -> Vec<Awaited>;
}

impl Registry {
    /// Which partition a shard of a store belongs to.
    #[inline]
    pub fn section(&self, store: &Store, shard: usize) -> Section {
        let group = store.group();
        let shards = self.shards_per_partition(group);
        let number = u16::try_from(shard >> shards.trailing_zeros()).unwrap_or(u16::MAX);
        let shard = u32::try_from(shard & (shards - 1)).unwrap_or(u32::MAX);
        Section { partition: Partition { group, number }, shard }
    }

    /// How many shards of each store a partition of this group has.
    #[inline]
    pub fn shards_per_partition(&self, group: PlacementGroup) -> usize {
        self.shards_of_partition() * if group.is_sharded() { 1 } else { self.partitions() }
    }

    /// The shards that a partition has in each store of its group.
    pub fn shards_of(&self, partition: Partition) -> Range<usize> {
        let count = self.shards_per_partition(partition.group);
        let first = usize::from(partition.number) * count;
        first..first + count
    }

    /// Whether this node leads a shard of a store. Always true on a standalone node.
    #[inline]
    pub fn leads(&self, store: &Store, shard: usize) -> bool {
        // A shadow store is like a replica: only its source decides which keys it has.
        self.streams()
            .is_none_or(|streams| !store.is_shadow() && streams.leads(self.section(store, shard).partition))
    }

    /// Whether a count of the store's keys on this node includes every write that was acknowledged before `now`.
    pub fn has_confirmed_writes(&self, store: &Store, now: std::time::Instant) -> bool {
        let Some(streams) = self.streams() else { return true };
        let mut firsts = (0..store.keyspace().shards()).step_by(self.shards_per_partition(store.group()));
        !store.is_frozen()
            && firsts.all(|it| streams.has_confirmed_writes(self.section(store, it).partition, now))
    }

    /// The sizes of the shards that this node leads. Takes no lock.
    pub fn own_census(&self, store: &Store) -> Census {
        match self.streams() {
            None => store.census(),
            Some(_) => store.keyspace().census_where(|shard| self.leads(store, shard)),
        }
    }

    /// The bytes by which replicas exceed their partitions' share of a limit on these stores. These bytes do not count
    /// against the limit. Otherwise other leaders' writes would evict all keys that this node leads, and then cause its
    /// writes to be refused.
    ///
    /// Protected keys always count, and the partitions share the rest of the limit. Every leader therefore evicts to
    /// make room for protected keys, even if those keys are all in one partition.
    pub fn replica_bytes_beyond_share<'a>(&self, stores: impl Iterator<Item = &'a Store>, limit: u64) -> u64 {
        let Some(streams) = self.streams() else { return 0 };
        let (mut led, mut copied, mut bytes) = (0, 0, 0);
        let mut limit = limit;
        for store in stores {
            let keyspace = store.keyspace();
            limit = limit.saturating_sub(store.protected_bytes());
            for first in (0..keyspace.shards()).step_by(self.shards_of_partition()) {
                if streams.leads(self.section(store, first).partition) {
                    led += 1;
                    continue;
                }
                let shards = first..first + self.shards_of_partition();
                let held =
                    shards.map(|shard| keyspace.unprotected_of(shard)).filter(|census| census.keys > 0);
                let held = held.map(|census| census.total_bytes() as u64).sum::<u64>();
                bytes += held;
                copied += u64::from(held > 0);
            }
        }
        let share = u128::from(limit) * u128::from(copied) / u128::from((led + copied).max(1));
        bytes.saturating_sub(u64::try_from(share).unwrap_or(limit))
    }

    /// The replication streams, if the shard has replicas.
    #[inline]
    pub fn streams_for(&self, store: &Store, shard: usize) -> Option<&dyn Streams> {
        let streams = self.streams()?;
        streams.has_replicas(self.section(store, shard).partition).then_some(streams)
    }

    /// Sends the deletion of an expired key to the replicas, which do not expire keys themselves. The shard is locked.
    pub fn replicate_departure(&self, store: &Store, shard: usize, key: &[u8], now: UnixMillis) {
        self.feed.append_to(store, [b"DEL", key]);
        if let Some(streams) = self.streams_for(store, shard) {
            streams.commit_departure(self.section(store, shard), store, key, now);
        }
    }
}
