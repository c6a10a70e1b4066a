//! Commands on whole stores.

use hypercache_data::keyspace::departure::Departure;
use hypercache_data::keyspace::shard::Shard;
use hypercache_data::keyspace::slot;
use hypercache_store::streams::WHOLE_STORE;
use hypercache_store::{Registry, Store};

use crate::context::lead::led;
use crate::{Context, ReplyError, error};

const BY_SESSION: ReplyError =
    ReplyError::err("a store with session eviction can be swapped only with another such store");

const PERSISTENCE_DIFFERS: ReplyError =
    ReplyError::err("stores can be swapped only if they have the same persistence mode");

const REPLICATED: ReplyError =
    ReplyError::err("replicated stores can be swapped only if both are numbered databases");

/// Where a swap was decided.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Swap {
    /// By a command on this node.
    Local,
    /// In the cluster metadata. The stores also exchange their cluster-wide numbers.
    Cluster,
}

impl Swap {
    /// Checks that two different stores can be swapped. Returns whether the swap changes the manifest. If not, it is
    /// persisted like any other write, by the next snapshots, which the two stores take together.
    pub fn admit(self, registry: &Registry, left: &Store, right: &Store) -> Result<bool, ReplyError> {
        let in_cluster = registry.streams().is_some();
        let is_replicated =
            |store: &Store| store.replication_factor() > 1 || in_cluster && !store.group().is_sharded();
        let interval = |store: &Store| store.rules().persistence.snapshot_interval;
        match () {
            () if left.keyspace().by_session() != right.keyspace().by_session() => Err(BY_SESSION),
            () if self == Self::Local && (is_replicated(left) || is_replicated(right)) => Err(REPLICATED),
            () if left.persistence_mode() != right.persistence_mode() => Err(PERSISTENCE_DIFFERS),
            () if left.disk_id() == 0 => Ok(false),
            () => Ok(self == Self::Cluster
                || in_cluster
                || left.wal_policy().is_some()
                || interval(left) != interval(right)),
        }
    }

    /// The refusal of a swap because the manifest cannot be written.
    pub fn disk_failed(reason: impl std::fmt::Display) -> ReplyError {
        ReplyError::with_prefix("MISCONF", format!("Errors writing to disk: {reason}"))
    }
}

const MORE_PARTITIONS: ReplyError = ReplyError::err(
    "the WAL comes from a cluster with more partitions; set cluster.partitions to that cluster's value",
);

impl Context<'_> {
    /// Empties these stores atomically: their shards stay locked until the command ends. Counts each key as a
    /// change. In a cluster, this affects the given partition, or else those that the node leads. Returns the old
    /// shards, for the caller to `discard` or drop.
    pub fn take_stores(
        &mut self,
        stores: std::ops::Range<usize>,
        partition: Option<u16>,
    ) -> Result<Vec<Shard>, ReplyError> {
        self.lock_stores(stores.clone())?;
        self.check_selected()?;
        // A resharding may have frozen a store while the command waited for these locks.
        let is_frozen = |index| self.registry.get(index).is_some_and(Store::is_frozen);
        if !self.locks.whole && !self.replays() && stores.clone().any(is_frozen) {
            return Err(error::NOT_LED);
        }
        let bits = self.registry.wal_partition_bits();
        let part = partition.filter(|number| *number != WHOLE_STORE);
        if part.is_some_and(|number| u32::from(number) >> bits != 0) {
            return Err(MORE_PARTITIONS);
        }
        if let Some(number) = part.filter(|_| 1 << bits != self.registry.partitions()) {
            self.remove_partition(&stores, number.into(), bits);
            return Ok(Vec::new());
        }
        let (mut taken, mut emptied) = (Vec::new(), Vec::new());
        let mut replaced_in = None;
        for lock in self.locks.held.iter_mut().filter(|lock| stores.contains(&lock.store())) {
            let store = self.registry.get(lock.store()).expect("a locked store exists");
            let goes = match partition {
                Some(WHOLE_STORE) => true,
                Some(number) => lock.shard() / self.registry.shards_of_partition() == usize::from(number),
                None => led(self.locks.lead.as_deref(), self.registry, store, lock.shard()),
            };
            if !goes {
                continue;
            }
            lock.data.journal().flushed(self.stamp.now, self.author);
            // One shard of each store is always replaced, because that resets the state of the whole keyspace.
            if replaced_in.replace(store.index()) == Some(store.index()) && lock.data.is_like_new() {
                continue;
            }
            let keyspace = store.keyspace();
            // During recovery, a partition's flush may be the start of a full sync, because both have the same WAL
            // record.
            let take = if part.is_some() && self.registry.is_recovering() {
                Shard::take_for_sync
            } else {
                Shard::take
            };
            let shard = take(&mut lock.data, keyspace.empty_shard());
            if !shard.is_empty() && emptied.last() != Some(&store.index()) {
                emptied.push(store.index());
            }
            taken.push(shard);
            store.prefixes.flushed(self.stamp.now);
        }
        self.changed(taken.iter().map(Shard::len).sum());
        emptied.into_iter().for_each(|index| self.note_changed_store(index));
        self.note_emptied();
        // As in Redis, `FLUSHALL` is saved and `FLUSHDB` is not. A cluster's replicas cannot tell the two apart.
        if (stores.len() > 1 || self.registry.streams().is_some()) && !self.registry.is_recovering() {
            let slots = stores.fold(0, |slots, index| slots | 1 << index);
            self.registry.flushed.fetch_or(slots, std::sync::atomic::Ordering::AcqRel);
        }
        Ok(taken)
    }

    /// Replays a cluster node's flush of one partition on a standalone node, where its keys are spread over
    /// all shards.
    fn remove_partition(&mut self, stores: &std::ops::Range<usize>, partition: usize, bits: u32) {
        for lock in self.locks.held.iter_mut().filter(|lock| stores.contains(&lock.store())) {
            let keyspace = self.registry.get(lock.store()).expect("a locked store exists").keyspace();
            let mut keys: Vec<Box<[u8]>> = Vec::new();
            lock.data.scan(0, usize::MAX, |entry| {
                if slot::partition_of(keyspace.slot_of(entry.key()), bits) == partition {
                    keys.push(entry.key().into());
                }
            });
            for key in keys {
                drop(lock.data.remove(keyspace.hashed(&key), Departure::Deleted));
            }
        }
    }

    /// Swaps the contents of two stores atomically: their shards stay locked until the command ends. Each
    /// store keeps its name and settings. Counts one change. Does nothing and returns false if stores were
    /// created or dropped since `epoch`, in which the two were looked up.
    pub fn swap(&mut self, left: usize, right: usize, epoch: u64, kind: Swap) -> Result<bool, ReplyError> {
        if left == right {
            self.record_nothing();
            self.changed(1);
            return Ok(true);
        }
        let (lower, upper) = (left.min(right), left.max(right));
        self.lock_stores([lower, upper].into_iter())?;
        if !self.locks.whole && self.registry.epoch() != epoch {
            self.locks.held.clear();
            return Ok(false);
        }
        let registry = self.registry;
        let locked = |index| {
            registry.get(index).filter(|store| self.locks.cover_store(store)).ok_or(error::DB_OUT_OF_RANGE)
        };
        let (left, right) = (locked(lower)?, locked(upper)?);
        let changes_manifest = kind.admit(registry, left, right)?;
        let renumber = || {
            if kind == Swap::Cluster {
                registry.exchange_numbers(left, right);
            }
        };
        // Renumber first, because the manifest records the new numbers. If the manifest cannot be written, the numbers
        // are exchanged back.
        renumber();
        if changes_manifest {
            self.exchange_on_disk(left, right).inspect_err(|_| renumber())?;
        }
        // The swap is not replayed: from now on, each store's WAL records have the other's number.
        self.record_nothing();
        for store in [left, right] {
            store.note_swap();
            self.note_changed_store(store.index());
        }
        self.changed(1);
        let now = self.stamp.now;
        let boundary = self.locks.held.partition_point(|lock| lock.store() < upper);
        let (lowers, uppers) = self.locks.held.split_at_mut(boundary);
        let lowers = lowers.iter_mut().filter(|lock| lock.store() == lower);
        let uppers = uppers.iter_mut().filter(|lock| lock.store() == upper);
        lowers.zip(uppers).for_each(|(lower, upper)| lower.data.exchange(&mut upper.data, now));
        let (own, other) = if self.propagation(lower).is_some() { (lower, upper) } else { (upper, lower) };
        if let Some(propagation) = self.propagation(own) {
            propagation.swap(other);
        }
        self.note_emptied();
        Ok(true)
    }

    /// Records the swap in the manifest. In a transaction or a script, it is tied to their WAL record.
    fn exchange_on_disk(&mut self, left: &Store, right: &Store) -> Result<(), ReplyError> {
        let Some(recorder) = self.registry.recorder() else { return Ok(()) };
        let mut outcome = Ok(());
        match left.wal_policy().filter(|_| self.locks.whole) {
            Some(wal_policy) => self.locks.writes.add(recorder, (left.index(), wal_policy), |record| {
                outcome = recorder.exchange(left, right, Some(record));
            }),
            None => outcome = recorder.exchange(left, right, None),
        }
        outcome.map_err(Swap::disk_failed)
    }

    /// Fails if the store that the client selected has been dropped. The result is reliable while a shard is
    /// locked.
    pub(super) fn check_selected(&self) -> Result<(), ReplyError> {
        self.registry.selected(self.selected).map(|_| ()).ok_or(error::NO_STORE)
    }

    /// Locks all shards of these stores, which must be in ascending order, unless everything is locked
    /// already.
    fn lock_stores(&mut self, stores: impl Iterator<Item = usize> + Clone) -> Result<(), ReplyError> {
        if self.locks.whole {
            return Ok(());
        }
        assert!(
            self.locks.held.is_empty(),
            "a command on whole stores names no keys: who holds a lock must not wait"
        );
        self.locks.take_stores(self.registry, stores)?;
        // A tracking client may have read from the stores before they were locked.
        self.interest = self.registry.interests.now();
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use crate::context::mock_cluster::{Leadership, run_in};

    #[test]
    fn a_flush_is_recorded_exactly_if_it_has_run_whenever_a_handover_begins() {
        for line in ["FLUSHALL", "FLUSHDB"] {
            let outcome = |questions| {
                run_in(Leadership::leading_for(questions), line, false, |_, cx| {
                    (cx.effects().changes, cx.has_replacement())
                })
            };
            let outcomes: std::collections::BTreeSet<_> = (0..100).chain([usize::MAX]).map(outcome).collect();
            assert_eq!(outcomes, [(0, false), (3, true)].into(), "{line}");
        }
    }
}
