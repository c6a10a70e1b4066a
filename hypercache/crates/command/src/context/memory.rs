//! How a handler reserves memory. A handler must reserve memory before its first change.
//!
//! Only a client's command can be refused. Reservations for WAL replay, replicas and reshardings always succeed.

use std::cell::Cell;

use hypercache_base::budget::{BUDGET, BYTES_MIN, Purpose, Reservation};
use hypercache_base::memory_policy::FREE_FOR_UNMEASURED_REPLY;
use hypercache_data::keyspace::entry::Entry;
use hypercache_data::keyspace::key::HashedKey;
use hypercache_resp::ReplyWriter;
use hypercache_store::registry::LimitReached;
use hypercache_store::{Registry, Store};

use crate::context::{Locks, Place};
use crate::{Context, ReplyError, error};

/// A smaller write reserves no memory. Only the memory pressure levels limit such writes.
pub const WRITE_BYTES_MIN: usize = 16 << 10;
/// The estimated overhead of an element in a collection or an intermediate result.
pub const ELEMENT_BYTES: usize = 96;
/// Copies of a record on a replica: the receive buffer, the backlog, the WAL record and the WAL buffer.
pub const REPLICA_COPIES: usize = 4;
/// Copies of a value that is recorded as a `RESTORE`: the payload and the command.
const RESTORE_COPIES: usize = 2;

/// A reservation, or the error reply.
pub type Reserved = Result<Reservation<'static>, ReplyError>;

/// `stop_before_growth` stops a command that would add at least this many bytes.
const LARGE_GROWTH_BYTES: usize = 1 << 20;

thread_local! {
    /// Within `stop_before_growth`, the bytes that the command has asked for.
    static GROWTH: Cell<Option<usize>> = const { Cell::new(None) };
}

/// Replays a command, unless it would add `LARGE_GROWTH_BYTES` or more. In that case nothing changes, and the error is
/// the size of the growth.
pub fn stop_before_growth<T>(replay: impl FnOnce() -> T) -> Result<T, usize> {
    GROWTH.set(Some(0));
    let result = replay();
    GROWTH.take().filter(|bytes| *bytes > 0).map_or(Ok(result), Err)
}

/// The memory budget as one command sees it. It does not borrow the context.
#[derive(Clone, Copy)]
pub struct Memory<'a> {
    registry: &'a Registry,
    store: &'a Store,
    budgeted: bool,
    /// The purpose for which the command's new data is reserved.
    purpose: Purpose,
}

impl Memory<'_> {
    /// Whether the budget may refuse the command. False during a replay and on a replica.
    pub fn is_budgeted(self) -> bool {
        self.budgeted
    }

    /// Reserves memory for an intermediate result.
    #[inline]
    pub fn scratch(self, bytes: usize) -> Reserved {
        if bytes >= BYTES_MIN && !self.budgeted {
            BUDGET.prepare(bytes);
            return Ok(Reservation::default());
        }
        Ok(BUDGET.reserve(Purpose::Reply, bytes)?)
    }

    /// Like `scratch` for at most `bound` bytes. Calls `count` for a closer estimate only if `bound` does not fit
    /// easily.
    #[inline]
    pub fn scratch_within(self, bound: usize, count: impl FnOnce() -> usize) -> Reserved {
        let fits = bound < BYTES_MIN
            || !self.budgeted
            || bound <= FREE_FOR_UNMEASURED_REPLY.of_usize(BUDGET.recent_free_bytes());
        self.scratch(if fits { bound } else { count() })
    }

    /// Reserves memory for new data under `key`, here and on the replicas.
    #[inline]
    pub fn data(self, key: &[u8], bytes: usize) -> Reserved {
        if bytes < WRITE_BYTES_MIN {
            return Ok(Reservation::default());
        }
        if !self.budgeted {
            if bytes >= LARGE_GROWTH_BYTES && GROWTH.get().is_some() {
                GROWTH.set(Some(bytes));
                return Err(error::OUT_OF_MEMORY);
            }
            BUDGET.prepare(bytes);
            return Ok(Reservation::default());
        }
        let reservation = BUDGET.charge(self.purpose, bytes)?;
        reserve_on_replicas(self.registry, Place::within(self.store, key), bytes)?;
        Ok(reservation)
    }

    /// As `data`, after a command's first change. `stop_before_growth` cannot stop the command here.
    pub fn more_data(self, key: &[u8], bytes: usize) -> Reserved {
        if self.budgeted { self.data(key, bytes) } else { self.scratch(bytes) }
    }

    /// Lets a write command write its reply before it changes anything. Fails if the reply does not fit.
    #[inline]
    pub fn reply(
        self,
        reply: &mut ReplyWriter,
        write: impl FnOnce(&mut ReplyWriter),
    ) -> Result<(), ReplyError> {
        let mark = reply.len();
        reply.guard(self.budgeted);
        write(reply);
        match reply.end_guard(mark) {
            Err(cut) if self.budgeted => Err(cut.into()),
            _ => Ok(()),
        }
    }

    /// Reserves memory for a reply that a write command can only write while it makes its changes.
    pub fn reply_of(self, reply: &mut ReplyWriter, bytes: usize) -> Result<(), ReplyError> {
        self.reply(reply, |reply| {
            reply.admits(bytes);
        })
    }
}

impl<'a> Context<'a> {
    /// The memory budget.
    #[inline]
    pub fn memory(&self) -> Memory<'a> {
        let purpose = self.locks.purpose(Purpose::Write);
        Memory { registry: self.registry, store: self.store, budgeted: self.budgeted, purpose }
    }

    /// Reserves what it takes to store a computed value of `bytes` under `key`. The replicas compute it too.
    pub fn reserve_result(&mut self, key: &[u8], bytes: usize) -> Result<(), ReplyError> {
        if bytes < WRITE_BYTES_MIN || !self.budgeted {
            return Ok(());
        }
        let mut partitions =
            self.locks.places().map(|(_, shard)| self.registry.section(self.store, shard).partition);
        let first = partitions.next();
        if partitions.all(|other| Some(other) == first) || self.registry.streams().is_none() {
            drop(BUDGET.charge(self.locks.purpose(Purpose::Write), bytes.min(BYTES_MIN))?);
            return reserve_on_replicas(self.registry, Place::within(self.store, key), 2 * bytes);
        }
        drop(partitions);
        self.reserve_record(self.store.index(), key, bytes)
    }

    /// Reserves what `record_value` or `record_instead` takes to record `bytes` for `key`.
    pub fn reserve_record(&mut self, store: usize, key: &[u8], bytes: usize) -> Result<(), ReplyError> {
        match self.registry.get(store).filter(|_| bytes >= WRITE_BYTES_MIN && self.budgeted) {
            Some(store) => self.locks.reserve_record(self.registry, store, key, bytes),
            None => Ok(()),
        }
    }
}

impl Locks<'_> {
    /// Lets a script that has written to `store` finish in the memory that other requests leave free. `None` revokes
    /// this.
    #[inline]
    pub fn use_headroom_of(&mut self, store: Option<&Store>) {
        let can_evict_writes = |store: &Store| store.evicts_any_key() && !store.has_protection();
        self.expansion.headroom =
            store.map(|store| if can_evict_writes(store) { Purpose::Finishing } else { Purpose::Script });
    }

    /// The purpose for which a write under these locks reserves memory: `usual`, unless `use_headroom_of` overrides it.
    #[inline]
    pub fn purpose(&self, usual: Purpose) -> Purpose {
        self.expansion.headroom.unwrap_or(usual)
    }

    /// The size of a locked key's value, by `measure`.
    pub fn value_bytes(&mut self, store: &Store, key: &[u8], measure: fn(&Entry) -> usize) -> usize {
        let place = Place::within(store, key);
        let entry = self.shard(place).and_then(|shard| shard.get(HashedKey { bytes: key, hash: place.hash }));
        entry.map_or(0, measure)
    }

    /// Reserves memory for recording whole values of `bytes`, until the commit.
    pub fn reserve_record(
        &mut self,
        registry: &Registry,
        store: &Store,
        key: &[u8],
        bytes: usize,
    ) -> Result<(), ReplyError> {
        let copies = registry.record_copies(store);
        let bytes_here = if copies == 0 { bytes.min(BYTES_MIN) } else { (copies + RESTORE_COPIES) * bytes };
        self.reserve_until_commit(self.purpose(Purpose::Write), bytes_here)?;
        reserve_on_replicas(registry, Place::within(store, key), (1 + REPLICA_COPIES) * bytes)
    }

    /// Reserves `bytes` until the commit, plus the memory for the copies that the commit makes of the earlier writes.
    pub fn reserve_until_commit(&mut self, purpose: Purpose, bytes: usize) -> Result<(), ReplyError> {
        let bytes = self.release_until_commit() + bytes;
        self.writes.hold(BUDGET.charge(purpose, bytes)?);
        Ok(())
    }

    /// Releases the reservation of `reserve_until_commit`. Returns the size of the copies that the commit will make of
    /// the writes so far.
    pub fn release_until_commit(&mut self) -> usize {
        self.writes.hold(Reservation::default());
        2 * self.writes.bytes()
    }
}

/// Reports that a limit has refused a write to `store`, and returns the error reply.
#[cold]
pub fn refuse_write(store: &Store, reached: LimitReached) -> ReplyError {
    reached.report_refusal(store);
    error::OUT_OF_MEMORY
}

/// Checks that the replicas of a key have enough memory for a large write.
pub fn reserve_on_replicas(registry: &Registry, place: Place, bytes: usize) -> Result<(), ReplyError> {
    if bytes >= BYTES_MIN
        && let Some(store) = registry.get(place.store)
        && let Some(streams) = registry.streams_for(store, place.shard)
        && !streams.reserve_on_replicas(registry.section(store, place.shard).partition, bytes as u64)
    {
        BUDGET.refuse(Purpose::Write, bytes);
        return Err(error::NO_REPLICA_MEMORY);
    }
    Ok(())
}

/// An estimate of what an element of `len` bytes takes. The allocator rounds up by at most a quarter.
pub fn element_bytes(len: usize) -> usize {
    ELEMENT_BYTES + len + len / 4
}
