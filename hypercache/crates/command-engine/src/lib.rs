//! Executes data commands on this node: takes the locks, runs the handler, commits, and serves blocked clients.
//!
//! `Engine::execute` is the path of a single command. `commit` submits its writes to the WAL and the replicas.
//! `Observed` measures every command, and passes it to the `profiler`.

mod agreed_swap;
pub mod blocking;
pub mod commit;
pub mod disposal;
mod eviction;
pub mod gate;
pub mod leadership;
pub mod lock_waits;
pub mod long;
pub mod observed;
mod prefixes;
pub mod profiler;
mod queues;
pub mod replay;
mod replica_eviction;
pub mod replica_read;
pub mod reserve;
mod shadow;
mod traffic;
pub mod transaction;
mod unusual;
pub mod version;

use std::hint::cold_path;
use std::sync::Arc;
use std::time::Duration;

pub use disposal::Disposal;
use hypercache_command::context::{Aside, Effects, Hashes, Locks, Place, Places, Stamp, Wait};
use hypercache_command::spec::{Flags, Keys, Run};
use hypercache_command::{Call, Command, Context, Execution, ReplyError, error};
use hypercache_resp::{Args, ReplyWriter};
use hypercache_session::caller::Caller;
use hypercache_session::deferred::Remote;
use hypercache_session::pubsub::Notifier;
use hypercache_session::{Client, Session};
use hypercache_store::admission::Arrival;
use hypercache_store::events::Listener;
use hypercache_store::eviction::Evictor;
use hypercache_store::pause_points::Point;
use hypercache_store::streams::ForwardReason;
use hypercache_store::{Registry, Selected, Store};
use hypercache_telemetry::{ExpiryMode, Telemetry};
pub use observed::Observed;

use crate::blocking::Waiters;
use crate::profiler::Profiler;
use crate::replica_read::ReplicaRead;

/// Runs a request and writes its reply. On an error, the caller discards any partial reply and sends the error.
/// `Observed`, `Guarded`, `Dispatch` and `Engine` are executors, and each wraps the next.
pub trait Executor: Send + Sync {
    fn execute(
        &self,
        call: &Call<'_>,
        session: &mut Session,
        reply: &mut ReplyWriter,
    ) -> Result<Execution, ReplyError>;

    /// Like `execute`, for a read whose keys another node leads. Only `Dispatch` serves it.
    fn read_replica(
        &self,
        _call: &Call<'_>,
        _session: &mut Session,
        _reply: &mut ReplyWriter,
    ) -> ReplicaRead {
        Err(ForwardReason::Disabled)
    }

    /// Reports that a parked or forwarded request has ended. Only `Observed` acts on it.
    fn completed(&self, _call: &Call<'_>, _session: &mut Session, _completion: Completion<'_>) {}

    /// Reports a request that was rejected without `execute`, to shed load.
    fn refused(&self, call: &Call<'_>, session: &mut Session, refusal: &ReplyError) {
        session.called = false;
        let result = &Err(refusal.clone());
        let completion = Completion { result, took: Duration::ZERO, remote: None, reply_bytes: 0 };
        self.completed(call, session, completion);
    }

    /// Reports the session's deferred commands. Call it when their replies are about to be sent or discarded.
    fn settle(&self, _session: &mut Session) {}
}

/// How a parked or forwarded request has ended.
#[derive(Clone, Copy)]
pub struct Completion<'a> {
    pub result: &'a Result<Execution, ReplyError>,
    /// The execution time on this node.
    pub took: Duration,
    /// Present if other nodes have answered the request.
    pub remote: Option<&'a Remote>,
    pub reply_bytes: usize,
}

/// What a data command touches.
pub enum Reach {
    /// The keys that it names.
    Keys(Places),
    /// Any key of the selected store.
    Store,
    /// Any key of any store. The handler takes its own locks.
    Anywhere,
}

impl Reach {
    /// `store` is the index of the selected store.
    pub fn of(
        registry: &Registry,
        command: &Command,
        args: Args<'_>,
        store: usize,
    ) -> Result<Self, ReplyError> {
        if let Some(only) = only_key(command, args).and_then(|key| Place::of(registry, store, key)) {
            return Ok(Self::Keys(Places::from([only])));
        }
        let spec = command.spec;
        if spec.uses_undeclared_keys(args) {
            return Ok(Self::Store);
        }
        if spec.keys == Keys::None {
            return Ok(Self::Anywhere);
        }
        let other = spec.other_store.map(|plan| plan(args, registry)).transpose()?.flatten();
        let own = spec.keys.positions(args).map(|at| (store, &args[at]));
        let others = other.iter().map(|(store, at)| (*store, &args[*at]));
        let keys = own.chain(others);
        let mut places = Places::with_capacity(keys.size_hint().1.unwrap_or(0).min(args.len()));
        // A chain of iterators is much faster with `for_each` than with `extend`.
        keys.filter_map(|(store, key)| Place::of(registry, store, key)).for_each(|place| places.push(place));
        Ok(Self::Keys(places))
    }
}

/// The key of a data command that touches exactly one key.
#[inline]
fn only_key<'a>(command: &Command, args: Args<'a>) -> Option<&'a [u8]> {
    if command.has_one_key(args) { args.get(1) } else { None }
}

/// Broadcast invalidations are batched up to this many keys, because a transaction or script can change any number.
const CHANGES_MAX: usize = 1024;

/// Runs data commands on the stores of this node.
pub struct Engine {
    pub registry: Arc<Registry>,
    disposal: Disposal,
    telemetry: Telemetry,
    waiters: Arc<Waiters>,
    notifier: Arc<Notifier>,
    evictor: Evictor,
    profiler: Arc<Profiler>,
    track_records: long::TrackRecords,
    lock_waits: lock_waits::LockWaits,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum BlockingMode {
    /// The command must reply immediately.
    Immediate,
    /// The command may block.
    MayWait,
    /// A script called the command, so it must reply immediately.
    Script,
}

impl Engine {
    pub fn new(
        registry: Arc<Registry>,
        disposal: Disposal,
        telemetry: Telemetry,
        notifier: Arc<Notifier>,
        waiters: Arc<Waiters>,
        profiler: Arc<Profiler>,
    ) -> Self {
        let evictor = Evictor::new(Arc::clone(&registry), Arc::clone(&notifier) as Arc<dyn Listener>);
        let (track_records, lock_waits) = Default::default();
        Self {
            registry,
            disposal,
            telemetry,
            waiters,
            notifier,
            evictor,
            profiler,
            track_records,
            lock_waits,
        }
    }

    pub fn reach(&self, call: &Call<'_>, session: &Session) -> Result<Reach, ReplyError> {
        Reach::of(&self.registry, call.command, call.args, session.store)
    }

    /// Whether the locks of a command's own keys suffice. Otherwise the command may serve a blocked command, whose keys
    /// must be locked too.
    #[inline]
    pub fn serves_no_waiters(&self, writes: bool) -> bool {
        !writes || self.waiters.is_empty()
    }

    /// Tries to lock the shards of a command with one or two keys without waiting. Returns whether the command can run
    /// under those locks.
    #[inline(always)]
    fn try_lock(&self, call: &Call<'_>, selected: Selected, context: &mut Context<'_>) -> bool {
        let has_them = match only_key(call.command, call.args) {
            Some(key) => context.try_lock_only(key),
            None => self.only_pair(call).is_some_and(|keys| context.try_lock_pair(keys)),
        };
        has_them
            && (self.serves_no_waiters(call.command.spec.flags.has(Flags::WRITE)) || {
                cold_path();
                !context.locks().have_waiters_of_several_keys()
            })
            && context.locks().are_current(&self.registry)
            && context.store().selected() == selected
    }

    /// Locks the shards that any data command touches, and checks that the command can run under those locks.
    #[inline(never)]
    fn lock_and_admit<'a>(
        &'a self,
        call: &Call<'_>,
        session: &Session,
        context: &mut Context<'a>,
    ) -> Result<(), ReplyError> {
        let locks = context.locks();
        // Release the held locks before waiting for other locks, to avoid a deadlock.
        *locks = Locks::default();
        let writes = call.command.spec.flags.has(Flags::WRITE);
        let lock = || self.wait_for_locks(call, session, writes);
        let places = || match self.reach(call, session) {
            Ok(Reach::Keys(places)) => Some((places, writes)),
            _ => None,
        };
        *locks = self.lock_or_yield(session, lock, places)?;
        let lock_wait_ns = self.note_lock_wait(locks);
        self.admit(call, &session.caller(), locks)?;
        if lock_wait_ns > 0 {
            context.add_effects(Effects { lock_wait_ns, ..Effects::default() });
        }
        know_keys(context, call, Hashes::default());
        Ok(())
    }

    /// The keys of a data command that touches exactly two keys, both in the selected store.
    fn only_pair<'k>(&self, call: &Call<'k>) -> Option<[&'k [u8]; 2]> {
        let stays =
            || call.command.spec.other_store.is_none_or(|plan| plan(call.args, &self.registry) == Ok(None));
        call.command.pair_of_keys(call.args).filter(|_| stays())
    }

    fn wait_for_locks(
        &self,
        call: &Call<'_>,
        session: &Session,
        writes: bool,
    ) -> Result<Locks<'_>, ReplyError> {
        loop {
            let epoch = self.registry.epoch();
            let locks = match self.reach(call, session)? {
                Reach::Keys(places) => self.lock(places, writes)?,
                Reach::Store => Locks::of_store(&self.registry, session.store)?,
                Reach::Anywhere => Locks::for_whole_node(&self.registry),
            };
            if self.registry.epoch() == epoch {
                return Ok(locks.found_in(epoch));
            }
        }
    }

    /// Checks that the locks still cover a command after a store was created, dropped or restructured.
    #[cold]
    fn check_reach(&self, call: &Call<'_>, store: &Store, locks: &Locks<'_>) -> Result<(), ReplyError> {
        let covered = match Reach::of(&self.registry, call.command, call.args, store.index())? {
            Reach::Keys(places) => places.iter().all(|place| locks.cover(*place)),
            Reach::Store => locks.cover_store(store),
            // Without locks, the handler takes its own.
            Reach::Anywhere => locks.is_empty() || locks.cover_store(store),
        };
        if covered { Ok(()) } else { Err(error::DB_OUT_OF_RANGE) }
    }

    /// Runs a data command under locks that cover the command. Never blocks. `finish` serves the clients that are
    /// blocked on the command's changes.
    pub fn run_locked<'a>(
        &'a self,
        call: &Call<'_>,
        session: &mut Session,
        locks: &mut Locks<'a>,
        reply: &mut ReplyWriter,
    ) -> Result<Execution, ReplyError> {
        self.registry.pause_at(Point::InnerCommand);
        let stamp = session.stamp();
        let blocking_mode = if session.in_script { BlockingMode::Script } else { BlockingMode::Immediate };
        self.run_under(call, (stamp, blocking_mode), &session.caller(), locks, reply).map(|(done, _)| done)
    }

    /// Runs a data command under locks that cover it. Returns its effects, and what it waits for if it blocks.
    fn run_under<'a>(
        &'a self,
        call: &Call<'_>,
        (stamp, blocking_mode): (Stamp, BlockingMode),
        caller: &Caller<'_>,
        locks: &mut Locks<'a>,
        reply: &mut ReplyWriter,
    ) -> Result<(Execution, Option<Wait>), ReplyError> {
        let hashes = self.take_hashes(locks);
        let store = self.admit(call, caller, locks)?;
        let mut context = Context::with_locks(stamp, &self.registry, store, std::mem::take(locks));
        know_keys(&mut context, call, hashes);
        prepare_context(&mut context, call.command, || *caller, blocking_mode);
        let outcome = self.run(call, caller.client, &mut context, reply);
        let effects = *context.effects();
        *locks = context.into_locks();
        locks.admit_next(&self.registry, Arrival::Write);
        outcome.map(|wait| (Execution { effects, ..Execution::default() }, wait.map(|wait| *wait)))
    }

    /// Ends one or more calls of `run_locked`: commits their writes, serves blocked clients and releases the locks.
    pub fn finish<'a>(&'a self, mut locks: Locks<'a>, session: &mut Session) {
        self.commit(&mut locks, session);
        // Each blocked command is admitted on its own.
        if let Some(lead) = &mut locks.lead {
            lead.pinned = None;
        }
        self.serve_blocked(&mut locks, session);
    }

    /// As `finish`, for a refusal that reveals no data. Unless there were writes, its reply waits for no replica.
    pub fn finish_refused<'a>(&'a self, locks: Locks<'a>, session: &mut Session) {
        if !locks.writes.is_nothing() {
            self.finish(locks, session);
        }
    }

    /// Records and returns the time spent waiting for these locks, in nanoseconds.
    #[inline]
    pub fn note_lock_wait(&self, locks: &Locks<'_>) -> u64 {
        if locks.waited_ns > 0 {
            self.telemetry.meters().lock_waited(locks.waited_ns);
        }
        locks.waited_ns
    }

    /// Sends the broadcast invalidations for the changes under these locks, one message per prefix.
    fn broadcast(&self, locks: &mut Locks<'_>) {
        if !locks.changes.is_empty() {
            cold_path();
            self.notifier.tracking.broadcast(&std::mem::take(&mut locks.changes));
        }
    }

    /// Takes the precomputed key hashes for the next command. The hashes are discarded if the stores have changed,
    /// because the hashing may differ.
    #[inline]
    fn take_hashes(&self, locks: &mut Locks<'_>) -> Hashes {
        let hashes = std::mem::take(&mut locks.hashes);
        if locks.are_current(&self.registry) { hashes } else { Hashes::default() }
    }

    /// Checks that a command can run under these locks, and returns its store.
    #[inline(always)]
    fn admit(
        &self,
        call: &Call<'_>,
        caller: &Caller<'_>,
        locks: &mut Locks<'_>,
    ) -> Result<&Store, ReplyError> {
        let Some(store) = self.registry.selected(caller.store) else {
            return Err(error::NO_STORE);
        };
        if !locks.are_current(&self.registry) {
            self.check_reach(call, store, locks)?;
        }
        self.admit_in_cluster((call, store), || *caller, locks)?;
        Ok(store)
    }

    /// The part of `admit` that does nothing on a standalone node.
    #[inline(always)]
    fn admit_in_cluster<'c>(
        &self,
        (call, store): (&Call<'_>, &Store),
        caller: impl FnOnce() -> Caller<'c>,
        locks: &mut Locks<'_>,
    ) -> Result<(), ReplyError> {
        if let Some(streams) = self.registry.streams() {
            // Replication costs far more than this branch, so the standalone path is the hot one.
            cold_path();
            if self.leads_only_key(streams, (call, store), locks) {
                return Ok(());
            }
            if let Err(error) = self.check_lead(streams, (call, store), locks)
                && !(error.not_run().is_some()
                    && self.can_serve_from_replica(streams, (call, store), &caller(), locks))
            {
                return Err(error);
            }
            self.reserve_across_partitions(call, store, locks)?;
        }
        Ok(())
    }

    /// Runs a command's handler under the context's locks, then records the write, sends notifications and updates the
    /// metrics. Returns what the command waits for, if it blocks.
    #[inline(always)]
    fn run<'a>(
        &'a self,
        call: &Call<'_>,
        client: &Client,
        context: &mut Context<'a>,
        reply: &mut ReplyWriter,
    ) -> Result<Option<Box<Wait>>, ReplyError> {
        let Run::Data(handler) = call.command.spec.run else {
            unreachable!("{}: only data commands reach the engine", call.command.name);
        };
        let (store, seed, mark) = (context.store(), context.stamp().seed, reply.len());
        // A write must not lose its reply after it has changed data, so its handler guards the reply itself.
        reply.guard(!call.command.spec.flags.has(Flags::WRITE));
        context.budgeted = true;
        let mut outcome = handler(context, call.args, reply);
        let bytes = call.args.extent() + reply.len().saturating_sub(mark);
        let (counts_key, counts_pattern) = choose_samples(bytes);
        if counts_key {
            traffic::note(store, call, bytes);
        }
        if counts_pattern {
            prefixes::count(context, call, (client, &self.profiler.costs), bytes as u64);
        }
        prefixes::look_for_stampede(context, call, client);
        if let Err(refusal) = reply.end_guard(mark) {
            cold_path();
            outcome = outcome.and(Err(refusal.into()));
        }
        if context.effects().changes > 0 {
            prefixes::look_for_refill(context, call, client);
            self.record(context, (call, store), seed);
        }
        let wait = match context.take_aside() {
            Some(aside) => self.handle_side_effects(*aside, (client, store), context.locks()),
            None => None,
        };
        if call.command.spec.flags.has(Flags::READONLY) && client.tracking.remembers() {
            cold_path();
            self.notifier.tracking.remember(client, call.keys());
        }
        self.count_effects(store, context.effects());
        outcome.map(|()| wait)
    }

    /// Handles a command's notifications, garbage and expiry lags. Returns what the command waits for, if it blocks.
    #[cold]
    fn handle_side_effects(
        &self,
        aside: Aside,
        (client, store): (&Client, &Store),
        locks: &mut Locks<'_>,
    ) -> Option<Box<Wait>> {
        if !aside.notices.is_empty() {
            self.notifier.notify(aside.notices, client.id, &mut locks.changes);
            if locks.changes.len() >= CHANGES_MAX {
                self.broadcast(locks);
            }
        }
        queues::note_followed(&aside.followed, client, store);
        self.disposal.discard(aside.garbage);
        for index in aside.changed_stores {
            self.telemetry.meters().changed(index as u16, 1);
        }
        if let Some(lags) = aside.lags {
            let meters = self.telemetry.meters();
            meters.expiry_lags(store.index() as u16, &lags.counts, lags.sum_ms);
        }
        aside.wait.map(Box::new)
    }

    #[inline(always)]
    fn count_effects(&self, store: &Store, effects: &Effects) {
        let meters = self.telemetry.meters();
        if effects.hits + effects.misses > 0 {
            let departed: u32 = effects.departed.iter().sum();
            meters.lookups(store.index() as u16, effects.hits, effects.misses - departed);
            if departed > 0 {
                cold_path();
                meters.missed(store.index() as u16, effects.departed);
            }
        }
        if effects.changes > 0 {
            meters.changed(store.index() as u16, effects.changes);
        }
        if effects.expired | effects.expired_fields | effects.expired_sessions != 0 {
            self.count_expired(store.index() as u16, effects);
        }
    }

    #[cold]
    fn count_expired(&self, store: u16, effects: &Effects) {
        let meters = self.telemetry.meters();
        let (keys, fields, sessions) = (effects.expired, effects.expired_fields, effects.expired_sessions);
        meters.expired(store, ExpiryMode::Lazy, keys.into(), fields.into(), sessions.into());
    }
}

/// Whether a command that has moved these bytes is counted for the hot keys, and for its key pattern.
// Within a large function, the compiler does not inline the accesses to the thread-locals.
#[inline(never)]
fn choose_samples(bytes: usize) -> (bool, bool) {
    (traffic::is_due(bytes), prefixes::is_due(bytes))
}

/// Caches the locations of a command's keys in its context, if it has one or two.
#[inline(always)]
fn know_keys(context: &mut Context<'_>, call: &Call<'_>, hashes: Hashes) {
    if let Some(key) = only_key(call.command, call.args) {
        context.know(key, hashes[0]);
    } else if let Some(keys) = call.command.pair_of_keys(call.args) {
        context.know_pair(keys, hashes);
    }
}

/// Sets the caller and the blocking mode in a command's context. `caller` is a function, so that a read does not
/// gather the fields that only a write needs.
#[inline(always)]
fn prepare_context<'c>(
    context: &mut Context<'_>,
    command: &Command,
    caller: impl Fn() -> Caller<'c>,
    blocking_mode: BlockingMode,
) {
    let Caller { client, store, unrestricted, .. } = caller();
    context.selected = store;
    if client.no_touch() && !command.spec.flags.has(Flags::TOUCHES) {
        cold_path();
        context.touches = false;
    }
    if command.spec.flags.has(Flags::WRITE) {
        let caller = caller();
        context.author = Some(caller.author());
        if caller.is_primary {
            cold_path();
            context.is_from_primary = true;
        }
        if let Some(arrival) = caller.arrival {
            cold_path();
            context.keep_in(arrival);
        }
    } else if unrestricted {
        context.shows_authors = true;
    }
    match blocking_mode {
        BlockingMode::Immediate => {}
        BlockingMode::MayWait => context.may_wait = true,
        BlockingMode::Script => context.in_script = true,
    }
}

impl Executor for Engine {
    fn execute(
        &self,
        call: &Call<'_>,
        session: &mut Session,
        reply: &mut ReplyWriter,
    ) -> Result<Execution, ReplyError> {
        let selected = session.selected();
        let Some(store) = self.registry.selected(selected) else {
            cold_path();
            return Err(error::NO_STORE);
        };
        let mut context = Context::unlocked(session.stamp(), &self.registry, store);
        self.evict_before(call, session, &mut context)?;
        if self.try_lock(call, selected, &mut context) {
            self.admit_in_cluster((call, store), || session.caller(), context.locks())?;
        } else {
            cold_path();
            self.lock_and_admit(call, session, &mut context)?;
        }
        let mut unusual = None;
        if call.command.may_be_long(call.args) {
            cold_path();
            unusual = self.begin_unusual(call, session, &mut context, reply.len())?;
        }
        self.registry.pause_at(Point::Locked);
        self.reserve_request(call, store, context.locks())?;
        context.begin();
        let blocking_mode = if session.may_wait() { BlockingMode::MayWait } else { BlockingMode::Immediate };
        prepare_context(
            &mut context,
            call.command,
            #[inline(always)]
            || session.caller(),
            blocking_mode,
        );
        let outcome = self.run(call, &session.client, &mut context, reply);
        if let Some(unusual) = unusual {
            cold_path();
            self.end_unusual(unusual, (call, &outcome), session, &mut context, reply);
        }
        self.commit(context.locks(), session);
        // Serve other waiters before queueing this command, so that its own changes, such as a new consumer, do not
        // wake it.
        self.serve_blocked(context.locks(), session);
        if let Some(wait) = outcome? {
            cold_path();
            return self.block_on_keys(call, session, *wait, context.locks());
        }
        let effects = *context.effects();
        if context.try_empty() {
            std::mem::forget(context);
        }
        Ok(Execution { effects, ..Execution::default() })
    }
}

// The tests need the admin commands in the table.
#[cfg(test)]
use hypercache_admin as _;
