//! Applies a leader's entries and full sync chunks on a replica.

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use hypercache_command::context::{Garbage, Locks, Place, Places, Stamp, ahead};
use hypercache_command::spec::{Flags, Run};
use hypercache_command::table::Recent;
use hypercache_command::{Command, Context};
use hypercache_command_engine::replay::ReplayError;
use hypercache_command_engine::{Disposal, Reach};
use hypercache_data::keyspace::capture::Captured;
use hypercache_data::keyspace::entry::Entry;
use hypercache_data::keyspace::shard::Shard;
use hypercache_data::value::number;
use hypercache_persistence_files::record;
use hypercache_persistence_files::record::{ReplayInputs, Request, Requests};
use hypercache_persistence_files::snapshot::parcel;
use hypercache_resp::{Args, OwnedArgs, Protocol, ReplyWriter};
use hypercache_session::pending_commit::PendingCommit;
use hypercache_store::admission::Arrival;
use hypercache_store::clock::unix_millis;
use hypercache_store::pause_points::Point;
use hypercache_store::streams::{Partition, WHOLE_STORE};
use hypercache_store::{Registry, Store};
use hypercache_system::allocator;
use hypercache_telemetry::Telemetry;
use smallvec::SmallVec;
use thiserror::Error;

use crate::backlog::Position;
use crate::positions::{Mark, Positions};
use crate::{Dependencies, Replication, verify};

/// The capacity that the buffer for discarded replies retains between requests.
const REPLY_BYTES_RETAINED: usize = 64 * 1024;
/// The retry delay while a script holds the locks.
const PAUSE: std::time::Duration = std::time::Duration::from_millis(1);

/// Why a replica cannot apply what its leader sent.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum ApplyError {
    #[error(transparent)]
    Replay(#[from] ReplayError),
    /// The store does not exist on this node yet.
    #[error("store {0} does not exist on this node yet")]
    NoStore(u64),
    #[error("replication panicked; see the node's log")]
    Panicked,
    /// Verification found keys that differ from the leader's.
    #[error("{0} keys differ from the leader's")]
    Differs(usize),
    #[error("cannot read a full sync chunk: {0}")]
    SyncChunk(String),
}

/// One request of an entry. All of an entry's requests run under the same locks.
struct Step<'e> {
    store: usize,
    command: &'static Command,
    with: ReplayInputs,
    args: Args<'e>,
}

impl Step<'_> {
    fn stamp(&self) -> Stamp {
        Stamp { now: self.with.now, seed: self.with.seed }
    }

    fn is_flush(&self) -> bool {
        let flags = self.command.spec.flags;
        flags.has(Flags::FLUSHES) && !flags.has(Flags::EVERY_STORE)
    }
}

/// Prefetches the keys of upcoming entries into the CPU cache, as for a client's pipeline.
pub struct Upcoming<E> {
    entries: E,
    /// The number of upcoming entries that are already prefetched.
    expected: usize,
    requests: Requests,
}

impl<'e, E: Iterator<Item = &'e [u8]>> Upcoming<E> {
    pub fn new(entries: E) -> Self {
        Self { entries, expected: 0, requests: Requests::default() }
    }

    /// Call this before each entry. Skipping a call only costs speed.
    pub fn step(&mut self, registry: &Registry) {
        if self.expected == 0 {
            let mut places = SmallVec::<Place, { ahead::TOGETHER }>::new();
            for entry in self.entries.by_ref().take(ahead::TOGETHER) {
                // Most commands have their key first. A malformed entry is reported when it is applied.
                let _malformed = self.requests.read(entry, |request| {
                    let key = registry.shared(request.inputs.store).zip(request.args.get(1));
                    let key = key.filter(|_| places.len() < ahead::TOGETHER);
                    places.extend(key.map(|(store, key)| Place::within(store, key)));
                });
            }
            if places.len() > 1 {
                ahead::expect(registry, &places);
            }
            self.expected = ahead::TOGETHER;
        }
        self.expected -= 1;
    }
}

/// The state of one thread that applies entries.
pub struct Apply<'a> {
    replication: &'a Replication,
    registry: &'a Registry,
    positions: &'a Positions,
    /// Frees large values in the background, because the leader's replies wait for this thread.
    disposal: &'a Disposal,
    telemetry: &'a Telemetry,
    requests: Requests,
    recent: Recent,
    reply: ReplyWriter,
    /// The WAL position that the acknowledgement must wait for.
    pub due: PendingCommit,
    /// Cleared while this thread waits for locks. See `Replication::is_applying`.
    pub is_running: Option<&'a AtomicBool>,
}

impl<'a> Apply<'a> {
    pub fn new(replication: &'a Replication) -> Self {
        let Dependencies { registry, disposal, telemetry, .. } = &replication.deps;
        let reply = ReplyWriter::new(Protocol::Resp3);
        Self {
            replication,
            registry,
            positions: &replication.positions,
            disposal,
            telemetry,
            requests: Requests::default(),
            recent: Recent::default(),
            reply,
            due: PendingCommit::default(),
            is_running: None,
        }
    }

    /// Applies an entry atomically, as its leader did. `at` is its partition and position.
    pub fn entry(&mut self, entry: &[u8], at: (Partition, Position)) -> Result<(), ApplyError> {
        let mut requests = std::mem::take(&mut self.requests);
        let applied = loop {
            let epoch = self.registry.epoch();
            let attempt = match requests.only(entry) {
                Some(request) => self.resolve(request).and_then(|step| match &step {
                    Some(step) if self.try_only_key(step, at, epoch)? => Ok(true),
                    _ => self.try_steps(step.as_slice(), at, epoch),
                }),
                None => self.try_requests(&mut requests, entry, at, epoch),
            };
            if attempt != Ok(false) {
                break attempt.map(drop);
            }
        };
        self.requests = requests;
        self.registry.admit(Arrival::Replicated);
        applied
    }

    /// Finds the store and the command of a request. None if the store was dropped.
    fn resolve<'e>(&mut self, request: Request<'e>) -> Result<Option<Step<'e>>, ApplyError> {
        let Request { inputs: with, args } = request;
        let store = locate(self.registry, with.store)?;
        Ok(store.map(|store| Step { store: store.index(), command: self.recent.resolve(args), with, args }))
    }

    /// Like `try_steps`, for an entry with any number of requests.
    fn try_requests(
        &mut self,
        requests: &mut Requests,
        entry: &[u8],
        at: (Partition, Position),
        epoch: u64,
    ) -> Result<bool, ApplyError> {
        let mut owned = Vec::new();
        let read = requests.read(entry, |request| owned.push((request.inputs, request.args.to_owned())));
        read.map_err(ReplayError::from)?;
        let mut steps = Vec::with_capacity(owned.len());
        for (inputs, args) in &owned {
            steps.extend(self.resolve(Request { inputs: *inputs, args: args.view() })?);
        }
        self.try_steps(&steps, at, epoch)
    }

    /// The common case of `try_steps`: one request with one key, whose shard is not locked. It hashes the key once and
    /// never moves the lock. Returns false, having changed nothing, in any other case.
    fn try_only_key(
        &mut self,
        step: &Step<'_>,
        at: (Partition, Position),
        epoch: u64,
    ) -> Result<bool, ApplyError> {
        let key = step.args.get(1).filter(|_| step.command.has_one_key(step.args));
        let Some((key, store)) = key.zip(self.registry.get(step.store)) else { return Ok(false) };
        let steps = std::slice::from_ref(step);
        let mut context = Context::unlocked(step.stamp(), self.registry, store);
        if !context.try_lock_only(key) || self.has_store_moved(steps, epoch) {
            return Ok(false);
        }
        let Some(hash) = context.only_hash() else { return Ok(false) };
        context.selected = store.selected();
        self.replication.stream(at.0).inspect(|stream| stream.reads.note_write(hash, at.1.index));
        self.run(step, store, &mut context)?;
        context.locks().admit_next(self.registry, Arrival::Replicated);
        self.commit(steps, at, context.locks());
        if context.try_empty() {
            std::mem::forget(context);
        }
        Ok(true)
    }

    /// Applies the requests of an entry. Returns false, having changed nothing, if a store has moved since they were
    /// resolved in this `epoch` of the registry.
    fn try_steps(
        &mut self,
        steps: &[Step<'_>],
        at: (Partition, Position),
        epoch: u64,
    ) -> Result<bool, ApplyError> {
        let (mut places, mut names_all_keys) = (Places::new(), true);
        for step in steps {
            let command = step.command;
            let refused = |reason| ReplayError::Refused { command: command.name.clone(), reason };
            match Reach::of(self.registry, command, step.args, step.store).map_err(refused)? {
                Reach::Keys(keys) => places.extend(keys),
                Reach::Store | Reach::Anywhere => names_all_keys = false,
            }
        }
        // A store that has just left its index yields no shards to lock, although the entry has keys.
        if places.is_empty() && self.registry.epoch() == epoch {
            return self.entry_without_keys(steps, at).map(|()| true);
        }
        // A transaction or a script may empty an unsharded store between its other writes.
        for step in steps.iter().filter(|step| step.is_flush()) {
            places.extend(self.registry.shards_of(at.0).map(|shard| Place {
                store: step.store,
                shard,
                hash: 0,
            }));
        }
        let mut locks = self.lock(&places);
        if self.has_store_moved(steps, epoch) {
            return Ok(false);
        }
        if let Some(reads) = self.replication.stream(at.0).map(|stream| &stream.reads) {
            places.iter().for_each(|place| reads.note_write(place.hash, at.1.index));
            if !names_all_keys {
                reads.note_write_to_all(at.1.index);
            }
        }
        for step in steps {
            locks = self.step(step, locks)?;
            locks.admit_next(self.registry, Arrival::Replicated);
            self.registry.pause_at(Point::CommandApplied);
        }
        self.commit(steps, at, &mut locks);
        Ok(true)
    }

    /// Whether a store has moved since the requests were resolved in this `epoch`. Their shards must be locked.
    #[inline]
    fn has_store_moved(&self, steps: &[Step<'_>], epoch: u64) -> bool {
        let is_swapped = |step: &Step<'_>| {
            self.registry.get(step.store).is_some_and(|store| store.shared_as() != step.with.store)
        };
        self.registry.epoch() != epoch || steps.iter().any(is_swapped)
    }

    /// Appends an applied entry to the WAL, with its position.
    #[inline(always)]
    fn commit(&mut self, steps: &[Step<'_>], at: (Partition, Position), locks: &mut Locks<'a>) {
        let mut slot = self.positions.lock(at.0);
        if let Some(slot) = &mut slot {
            let is_unlogged = self.is_unlogged(steps);
            slot.mark.resumable = true;
            if !locks.writes.extend_record(|record| slot.add_to(record, at.1, is_unlogged)) {
                slot.skip(self.registry, at.1, is_unlogged);
            }
        }
        self.submit(locks);
    }

    /// Applies an entry that names no keys: it compares stores with the leader's, or empties their part of a partition.
    fn entry_without_keys(
        &mut self,
        steps: &[Step<'_>],
        at: (Partition, Position),
    ) -> Result<(), ApplyError> {
        let mut has_emptied = false;
        for step in steps {
            let (args, with) = (step.args, step.with);
            if verify::is_comparison(args) {
                self.compare(with.store, args, with.now)?;
                continue;
            }
            self.replication.stream(at.0).inspect(|stream| stream.reads.note_write_to_all(at.1.index));
            let number = args.get(2).and_then(number::decimal).and_then(|number| u16::try_from(number).ok());
            self.disposal.discard(self.empty_store(
                with.store,
                number.ok_or_else(|| unknown(args))?,
                with.now,
            ));
            has_emptied = true;
        }
        let Some(mut slot) = self.positions.lock(at.0) else { return Ok(()) };
        if !has_emptied && slot.mark.resumable {
            slot.skip(self.registry, at.1, false);
            return Ok(());
        }
        (slot.mark.position, slot.mark.resumable) = (at.1, true);
        slot.mark.unlogged |= has_emptied && self.is_unlogged(steps);
        if let Some((sequence, fsync)) = slot.save(self.registry) {
            self.due.add_logged(sequence, fsync);
        }
        Ok(())
    }

    /// Whether one of these requests is for a store without a WAL.
    fn is_unlogged(&self, steps: &[Step<'_>]) -> bool {
        steps
            .iter()
            .any(|step| self.registry.get(step.store).is_some_and(|store| store.wal_policy().is_none()))
    }

    /// Replaces the mark of a partition. The acknowledgement waits for its WAL record.
    pub fn set_mark(&mut self, partition: Partition, mark: Mark) {
        let Some(mut slot) = self.positions.lock(partition) else { return };
        slot.mark = mark;
        if let Some((sequence, fsync)) = slot.save(self.registry) {
            self.due.add_logged(sequence, fsync);
        }
    }

    pub(super) fn registry(&self) -> &'a Registry {
        self.registry
    }

    /// Locks shards of the store with this cluster-wide ID. Returns none if it was dropped. The store can be dropped,
    /// or swapped to another index, until one of its shards is locked.
    pub(super) fn lock_store(
        &self,
        number: u64,
        places: impl Fn(&Store) -> Places,
    ) -> Option<(&'a Store, Locks<'a>)> {
        loop {
            let store = self.registry.shared(number)?;
            let locks = self.lock(&places(store));
            if store.is_shared_as(number) {
                return Some((store, locks));
            }
        }
    }

    /// Like `lock_store`, for all shards of one partition. An unsharded store has one partition, so `partition` is
    /// ignored.
    pub(super) fn lock_partition(&self, store: u64, partition: usize) -> Option<(&'a Store, Locks<'a>)> {
        self.lock_store(store, |store| {
            let group = store.group();
            let number = u16::try_from(partition).ok().filter(|_| group.is_sharded()).unwrap_or(0);
            self.registry
                .shards_of(Partition { group, number })
                .map(|shard| Place { store: store.index(), shard, hash: 0 })
                .collect()
        })
    }

    /// Locks shards, however long a script holds them.
    fn lock(&self, places: &Places) -> Locks<'a> {
        self.set_running(false);
        let locks = loop {
            let locked = match places[..] {
                [only] => Locks::of_place(self.registry, only),
                _ => Locks::of_places(self.registry, places.clone()),
            };
            match locked {
                Ok(locks) => break locks,
                Err(_) => std::thread::sleep(PAUSE),
            }
        };
        self.set_running(true);
        locks
    }

    fn set_running(&self, is_running: bool) {
        self.is_running.inspect(|flag| flag.store(is_running, Relaxed));
    }

    /// Appends the pending writes to the WAL. The response must wait for them.
    #[inline(always)]
    fn submit(&mut self, locks: &mut Locks<'a>) {
        if let Some((sequence, wal_policy)) = locks.writes.submit() {
            self.due.add_logged(sequence, wal_policy.fsync);
        }
    }

    fn step(&mut self, step: &Step<'_>, locks: Locks<'a>) -> Result<Locks<'a>, ApplyError> {
        let store = self.registry.get(step.store).ok_or(ApplyError::NoStore(step.with.store))?;
        let mut context = Context::unlocked(step.stamp(), self.registry, store);
        *context.locks() = locks;
        self.run(step, store, &mut context)?;
        Ok(context.into_locks())
    }

    /// Runs a request in a context that holds its locks and has not begun.
    #[inline(always)]
    fn run(&mut self, step: &Step<'_>, store: &Store, context: &mut Context<'a>) -> Result<(), ApplyError> {
        let (command, args, with, locks) = (step.command, step.args, step.with, context.locks());
        let Run::Data(handler) = command.spec.run else {
            return Err(unknown(args));
        };
        // A replica uses its leader's time.
        locks.set_time(with.now);
        self.count_changes(store, 1);
        if step.is_flush() && !store.group().is_sharded() {
            let shards = locks.shards_of(store.index());
            let taken = shards.map(|shard| shard.take(store.keyspace().empty_shard())).collect();
            self.disposal.discard(Garbage::of_shards(taken));
            add_to_wal(self.registry, store, with, args, locks);
            return Ok(());
        }
        if store.keyspace().by_session() {
            // Reads extend a session's TTL but are not replicated, so the session may look expired here. It is still
            // alive, because the leader would have sent an entry for its expiry.
            for key in command.spec.keys.positions(args).map(|at| &args[at]) {
                locks.touch_session(self.registry, step.store, key, with.now);
            }
        }
        context.begin();
        context.replay_with(with.default_ttl);
        self.reply.clear(REPLY_BYTES_RETAINED);
        let outcome = handler(context, args, &mut self.reply);
        if let Some(aside) = context.take_aside() {
            self.disposal.discard(aside.garbage);
        }
        add_to_wal(self.registry, store, with, args, context.locks());
        outcome.map_err(|reason| ReplayError::Refused { command: command.name.clone(), reason })?;
        Ok(())
    }

    /// Makes a store due for a snapshot. The caller holds the locks of the changes.
    fn count_changes(&self, store: &Store, changes: usize) {
        self.telemetry.meters().changed(store.index() as u16, u32::try_from(changes).unwrap_or(u32::MAX));
    }

    /// Deletes all keys of a partition. Frees them on this thread, so that a full sync can reuse their memory.
    pub fn empty(&mut self, partition: Partition) {
        let before = self.registry.held_bytes();
        self.set_mark(partition, Mark::default());
        for store in self.registry.shared_numbers(partition.group) {
            drop(self.empty_store(store, partition.number, unix_millis()));
        }
        allocator::purge_after_freeing(before.saturating_sub(self.registry.held_bytes()));
    }

    fn empty_store(&mut self, store: u64, number: u16, now: u64) -> Garbage {
        let Some((store, mut locks)) = self.lock_partition(store, number.into()) else {
            return Garbage::default();
        };
        let shards = locks.shards_of(store.index());
        let take = if store.group().is_sharded() { Shard::take_for_sync } else { Shard::take };
        let taken: Vec<_> = shards.map(|shard| take(shard, store.keyspace().empty_shard())).collect();
        self.count_changes(store, 1);
        let number = if store.group().is_sharded() { number } else { WHOLE_STORE };
        let args = OwnedArgs::new(["FLUSHDB", "PARTITION", &number.to_string()]);
        add_to_wal(
            self.registry,
            store,
            ReplayInputs { now, ..ReplayInputs::default() },
            args.view(),
            &mut locks,
        );
        self.submit(&mut locks);
        Garbage::of_shards(taken)
    }

    /// Inserts the keys of a full sync chunk that was captured at `time`.
    pub fn piece(&mut self, store: u64, time: u64, entries: &[u8]) -> Result<(), ApplyError> {
        locate(self.registry, store)?;
        let limits = self.registry.limits();
        let entries =
            parcel::unpack(entries, &limits).map_err(|error| ApplyError::SyncChunk(error.to_string()))?;
        let places_in = |store: &Store| -> Places {
            entries.iter().map(|captured| Place::within(store, captured.entry.key())).collect()
        };
        let Some((store, mut locks)) = self.lock_store(store, places_in) else { return Ok(()) };
        let places = places_in(store);
        self.count_changes(store, entries.len());
        for (captured, place) in entries.into_iter().zip(places) {
            self.put(store, captured, (place, time), &mut locks);
        }
        self.submit(&mut locks);
        drop(locks);
        self.registry.admit(Arrival::Copied);
        Ok(())
    }

    /// Runs the `RESTORE` command for one part of a large value that was captured at `time`.
    pub fn part(&mut self, store: u64, time: u64, record: &[u8]) -> Result<(), ApplyError> {
        locate(self.registry, store)?;
        let mut requests = Requests::default();
        let args = requests.only(record).map(|request| request.args);
        let args = args.filter(|args| args.len() >= 4 && args[0] == *b"RESTORE");
        let args = args.ok_or_else(|| ApplyError::SyncChunk("expected a RESTORE command".to_owned()))?;
        let with = ReplayInputs { store, now: time, ..ReplayInputs::default() };
        let place = |store: &Store| std::iter::once(Place::within(store, &args[1])).collect();
        let Some((store, locks)) = self.lock_store(store, place) else { return Ok(()) };
        let step = Step { store: store.index(), command: self.recent.resolve(args), with, args };
        self.step(&step, locks).map(|mut locks| self.submit(&mut locks))?;
        self.registry.admit(Arrival::Copied);
        Ok(())
    }

    fn put(
        &self,
        store: &Store,
        captured: Captured<Entry>,
        (place, time): (Place, u64),
        locks: &mut Locks<'a>,
    ) {
        let is_logged = store.wal_policy().is_some() && self.registry.recorder().is_some();
        let key: Option<Box<[u8]>> = is_logged.then(|| captured.entry.key().into());
        if let Some(shard) = locks.shard(place) {
            shard.put_back(place.hash, captured, time);
        }
        if let Some(key) = key
            && let Some(request) = locks.remake(self.registry, store.index(), &key)
        {
            let with = ReplayInputs { now: time, ..ReplayInputs::default() };
            add_to_wal(self.registry, store, with, request.view(), locks);
        }
    }
}

/// The store with a cluster-wide ID, or none if it was dropped and its writes no longer matter.
fn locate(registry: &Registry, number: u64) -> Result<Option<&Store>, ApplyError> {
    match registry.shared(number) {
        None if !registry.has_followed(number) => Err(ApplyError::NoStore(number)),
        found => Ok(found),
    }
}

fn unknown(args: Args<'_>) -> ApplyError {
    ReplayError::Unknown(String::from_utf8_lossy(args.get(0).unwrap_or_default()).into_owned()).into()
}

/// Adds a request to the pending WAL record, if the store has a WAL.
fn add_to_wal<'a>(
    registry: &'a Registry,
    store: &Store,
    with: ReplayInputs,
    args: Args<'_>,
    locks: &mut Locks<'a>,
) {
    if let (Some(recorder), Some(wal_policy)) = (registry.recorder(), store.wal_policy()) {
        let with = ReplayInputs { store: store.disk_id(), ..with };
        locks
            .writes
            .add(recorder, (store.index(), wal_policy), |record| record::push(record, with, args.iter()));
    }
}
