//! Reserves the memory that follows from the size of a write request: its data, and its WAL and replication records.
//!
//! A handler that allocates more than its arguments suggest reserves the extra memory itself
//! (`command::context::memory`).

use std::time::Instant;

use hypercache_base::budget::{BUDGET, BYTES_MIN, Purpose, Reservation};
use hypercache_base::memory_policy::{SCRIPT_EVICTION, Share};
use hypercache_command::context::memory::{
    ELEMENT_BYTES, REPLICA_COPIES, Reserved, WRITE_BYTES_MIN, refuse_write, reserve_on_replicas,
};
use hypercache_command::context::{Effects, Locks, Place, Places};
use hypercache_command::spec::{Flags, Route};
use hypercache_command::{Call, Command, ReplyError};
use hypercache_data::keyspace::entry::UnixMillis;
use hypercache_resp::Args;
use hypercache_session::transaction::Transaction;
use hypercache_store::Store;
use hypercache_store::clock::unix_millis;
use hypercache_store::eviction::Freed;

use crate::Engine;

/// The size of one or more write requests.
#[derive(Debug, Default, Clone, Copy)]
pub struct WriteSize {
    bytes: usize,
    arguments: usize,
}

impl WriteSize {
    #[inline]
    fn with(self, args: Args<'_>) -> Self {
        Self { bytes: self.bytes + args.extent(), arguments: self.arguments + args.len() }
    }

    /// The memory for the new data, and for `copies` copies of the requests. The estimate assumes two arguments per
    /// element.
    #[inline]
    fn memory(self, copies: usize) -> usize {
        (1 + copies) * self.bytes + self.arguments * ELEMENT_BYTES / 2
    }
}

impl Engine {
    /// Evicts keys to free the memory that `reserve_request` will reserve. The caller holds no lock.
    #[inline(always)]
    pub(super) fn make_room_for_request(&self, call: &Call<'_>, store: &Store, freed: &mut Option<Freed>) {
        if call.args.extent() >= WRITE_BYTES_MIN {
            let bytes = WriteSize::default().with(call.args).memory(self.registry.record_copies(store));
            self.make_room(Some(store), bytes, freed.get_or_insert_default());
        }
    }

    #[cold]
    fn make_room(&self, writer: Option<&Store>, bytes: usize, freed: &mut Freed) {
        self.evictor.make_room((writer, (bytes + BUDGET.reserved_bytes()) as u64), unix_millis(), freed);
    }

    /// Checks that a script's arguments fit. They are copied for the script thread, for `FUNCTION STATS`, and into the
    /// Lua state. The caller holds no lock.
    #[inline]
    pub fn admit_script_arguments(&self, args: Args<'_>) -> Result<(), ReplyError> {
        let bytes = 3 * args.extent() + ELEMENT_BYTES * args.len();
        if bytes >= BYTES_MIN && self.registry.all().any(Store::evicts) {
            let mut freed = Freed::default();
            self.make_room(None, bytes, &mut freed);
            self.note_freed(freed);
        }
        Ok(BUDGET.check(Purpose::Script, bytes)?)
    }

    /// Reserves memory for a single command, until it commits.
    #[inline(always)]
    pub(super) fn reserve_request(
        &self,
        call: &Call<'_>,
        store: &Store,
        locks: &mut Locks<'_>,
    ) -> Result<(), ReplyError> {
        if call.command.spec.flags.has(Flags::DENYOOM) && call.args.extent() >= WRITE_BYTES_MIN {
            return self.reserve_write(
                call,
                (Purpose::Write, WriteSize::default().with(call.args)),
                store,
                locks,
            );
        }
        Ok(())
    }

    /// Whether `reserve_in_script` will check the budget for this command.
    #[inline]
    pub fn is_reservation_due(call: &Call<'_>, unchecked: WriteSize) -> bool {
        call.command.spec.flags.has(Flags::WRITE) && unchecked.with(call.args).memory(0) >= BYTES_MIN
    }

    /// Evicts keys that are not in `used`, to free the memory that `reserve_in_script` will reserve. Adds the eviction
    /// to the script's `effects`.
    #[cold]
    pub fn make_room_in_script(
        &self,
        (call, unchecked, now): (&Call<'_>, WriteSize, UnixMillis),
        (store, used): (&Store, &mut Places),
        locks: &mut Locks<'_>,
        effects: &mut Effects,
    ) {
        let own = unchecked.with(call.args).memory(self.registry.record_copies(store));
        let bytes = locks.release_until_commit() + own;
        self.evict_in_script((bytes, SCRIPT_EVICTION, now), (store.index(), used), locks, effects);
    }

    /// Evicts keys that are not in `used` until a script can reserve `bytes`, and returns whether it can. At most `share`
    /// of the memory limit is evicted for one script.
    #[cold]
    pub fn evict_in_script(
        &self,
        (bytes, share, now): (usize, Share, UnixMillis),
        (store, used): (usize, &mut Places),
        locks: &mut Locks<'_>,
        effects: &mut Effects,
    ) -> bool {
        let fits = || bytes <= BUDGET.free_bytes(Purpose::Script);
        if fits() {
            return true;
        }
        used.sort_unstable();
        let is_used = |store, shard, hash| used.binary_search(&Place { store, shard, hash }).is_ok();
        let allowance = share.of(self.registry.pressure.limit().bytes).saturating_sub(effects.evicted_bytes);
        let (began, mut freed) = (Instant::now(), Freed::default());
        let shards = (&mut locks.shards(), &is_used as _);
        self.evictor.make_room_in_script(
            (self.registry.get(store), bytes as u64, allowance),
            shards,
            now,
            &mut freed,
        );
        freed.took = began.elapsed();
        effects.add(self.note_freed(freed));
        fits()
    }

    /// Reserves memory for a script's command. `unchecked` adds up its small writes between two checks.
    #[inline]
    pub fn reserve_in_script(
        &self,
        call: &Call<'_>,
        store: usize,
        unchecked: &mut WriteSize,
        locks: &mut Locks<'_>,
    ) -> Result<(), ReplyError> {
        if !call.command.spec.flags.has(Flags::WRITE) {
            return Ok(());
        }
        let size = unchecked.with(call.args);
        if size.memory(0) < BYTES_MIN {
            *unchecked = size;
            return Ok(());
        }
        let purpose = locks.purpose(Purpose::Script);
        match self.registry.get(store).filter(|_| call.command.spec.flags.has(Flags::DENYOOM)) {
            Some(store) => self.reserve_write(call, (purpose, size), store, locks)?,
            None => locks.reserve_until_commit(purpose, size.bytes)?,
        }
        *unchecked = WriteSize::default();
        Ok(())
    }

    /// Admits a write by a script that began with a memory limit already reached. The writes of many such scripts add
    /// up.
    #[cold]
    pub fn admit_in_full_script(
        &self,
        call: &Call<'_>,
        store: usize,
        locks: &Locks<'_>,
    ) -> Result<(), ReplyError> {
        let Some(store) = self.registry.get(store).filter(|_| call.command.spec.flags.has(Flags::DENYOOM))
        else {
            return Ok(());
        };
        let shard = call.keys().next().map_or(0, |key| Place::within(store, key).shard);
        let bytes = WriteSize::default().with(call.args).memory(0);
        let admitted = self.registry.admit_growth((store, shard), locks.purpose(Purpose::Script), bytes);
        admitted.map(drop).map_err(|reached| refuse_write(store, reached))
    }

    #[cold]
    fn reserve_write(
        &self,
        call: &Call<'_>,
        (purpose, size): (Purpose, WriteSize),
        store: &Store,
        locks: &mut Locks<'_>,
    ) -> Result<(), ReplyError> {
        locks.reserve_until_commit(purpose, size.memory(self.registry.record_copies(store)))?;
        self.check_replicas(call.command, call.args, store, size)
    }

    /// Reserves memory for all writes of a transaction, so that none of them fails for its size. Adds any eviction to
    /// `effects`.
    #[inline]
    pub fn reserve_transaction(
        &self,
        transaction: &Transaction,
        store: usize,
        effects: &mut Effects,
    ) -> Reserved {
        if transaction.bytes < WRITE_BYTES_MIN {
            return Ok(Reservation::default());
        }
        let mut writes =
            transaction.queued.iter().filter(|queued| queued.command.spec.flags.has(Flags::DENYOOM));
        let size = writes.clone().fold(WriteSize::default(), |size, queued| size.with(queued.args.view()));
        let Some((first, store)) = writes.next().zip(self.registry.get(store)) else {
            return Ok(Reservation::default());
        };
        // The transaction may select another store.
        let copies = self.registry.all().map(|store| self.registry.record_copies(store)).max();
        let bytes = size.memory(copies.unwrap_or(0));
        let mut freed = Freed::default();
        self.make_room(Some(store), bytes, &mut freed);
        effects.add(self.note_freed(freed));
        let reservation = BUDGET.charge(Purpose::Write, bytes)?;
        self.check_replicas(first.command, first.args.view(), store, size).map(|()| reservation)
    }

    fn check_replicas(
        &self,
        command: &Command,
        args: Args<'_>,
        store: &Store,
        size: WriteSize,
    ) -> Result<(), ReplyError> {
        let Some(key) = command.spec.keys.positions(args).next().and_then(|at| args.get(at)) else {
            return Ok(());
        };
        reserve_on_replicas(&self.registry, Place::within(store, key), size.memory(REPLICA_COPIES))
    }

    /// A write to keys of several partitions is replicated as the whole values of those keys. Reserves memory for those
    /// values.
    pub(super) fn reserve_across_partitions(
        &self,
        call: &Call<'_>,
        store: &Store,
        locks: &mut Locks<'_>,
    ) -> Result<(), ReplyError> {
        let spec = call.command.spec;
        // Commands that are split by key, such as `DEL` and `MSET`, do not retain the old values.
        if !spec.flags.has(Flags::WRITE)
            || locks.only_shard_of(store).is_some()
            || matches!(spec.answered_by(), Route::EachKey(_))
        {
            return Ok(());
        }
        let partition = |key| self.registry.section(store, Place::within(store, key).shard).partition;
        let Some(other) =
            call.keys().zip(call.keys().skip(1)).find(|(one, next)| partition(*one) != partition(*next))
        else {
            return Ok(());
        };
        let bytes = call.keys().map(|key| locks.value_bytes(store, key, |it| it.unpacked_bytes())).sum();
        if bytes < WRITE_BYTES_MIN {
            Ok(())
        } else {
            locks.reserve_record(&self.registry, store, other.1, bytes)
        }
    }
}
