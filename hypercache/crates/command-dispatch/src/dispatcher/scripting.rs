//! Runs scripts. Short scripts run on the client's I/O thread, and other scripts on the script thread, so that a long
//! script does not stall unrelated clients.

use std::num::NonZeroU64;
use std::time::{Duration, Instant};

use hypercache_base::memory_policy::{EVICTING_RESERVATION, SCRIPT_EVICTION};
use hypercache_cluster_routing::scripts;
use hypercache_command::context::{Effects, Locks, Place, Places};
use hypercache_command::error::{Cause, NotRun};
use hypercache_command::families::database::unused_databases;
use hypercache_command::names::with_own_name;
use hypercache_command::spec::{Flags, Run, ScriptCommand};
use hypercache_command::{Call, Execution, Flow, Outcome, ReplyError, error, propagate};
use hypercache_command_engine::reserve::WriteSize;
use hypercache_command_engine::{Engine, Reach, transaction};
use hypercache_command_script as script;
use hypercache_command_script::{Fault, Host, Interpreters, Rules, Stage};
use hypercache_diagnosis_workload::failures::{Class, Occurrence};
use hypercache_resp::{Args, ReplyWriter};
use hypercache_security::acl::log::DenialContext;
use hypercache_security::acl::{Denial, access};
use hypercache_session::Session;
use hypercache_session::monitors::Origin;
use hypercache_session::timing::Stopwatch;
use hypercache_store::Store;
use hypercache_store::pause_points::Point;
use hypercache_store::registry::{LimitKind, LimitReached};
use parking_lot::MutexGuard;

use crate::{Dispatch, read_only};

impl Dispatch {
    /// Runs a scripting command on this thread if it is quick. Otherwise parks the client and sends the command to the
    /// script thread.
    #[inline(never)]
    pub(super) fn script(
        &self,
        command: ScriptCommand,
        call: &Call<'_>,
        session: &mut Session,
        reply: &mut ReplyWriter,
    ) -> Result<Execution, ReplyError> {
        session.client.note_command(call.command.id);
        if self.node.scripting.answer_immediately(command, call.args, reply)? {
            return Ok(Execution::default());
        }
        if call.command.spec.flags.has(Flags::DENYOOM) {
            self.engine.evict_for(call, session)?;
        }
        self.engine.admit_script_arguments(call.args)?;
        // `SCRIPT SHOW` over HTTP must not block the HTTP thread behind a running script.
        let parks = session.may_wait() || command == ScriptCommand::ScriptShow;
        if parks && self.workers.is_some() {
            let outcome = self.try_script(command, call, session, reply);
            return outcome.unwrap_or_else(|| self.hand_over(call, session, reply));
        }
        let mut script_session = session.for_script();
        let outcome = self.run_in_turn(command, call, &mut script_session, reply);
        session.await_commit(script_session.take_pending_commit().unwrap_or_default());
        outcome
    }

    /// Tries to run a script or function on this I/O thread. Returns none, without any effect, if another script is
    /// running or this script would take long.
    pub(super) fn try_script(
        &self,
        command: ScriptCommand,
        call: &Call<'_>,
        session: &mut Session,
        reply: &mut ReplyWriter,
    ) -> Option<Result<Execution, ReplyError>> {
        if command == ScriptCommand::ScriptShow {
            reply.bulk(&*self.node.scripting.try_source(&call.args[2])?);
            return Some(Ok(Execution::default()));
        }
        // A retry would show the script's commands to the monitors twice.
        if !command.is_call() || self.node.profiler.monitors.any() {
            return None;
        }
        let interpreters = self.node.scripting.try_enter()?;
        let mut script_session = session.for_script();
        script_session.thread = session.thread;
        let outcome =
            self.run_script(interpreters, command, call, (&mut script_session, Some(script::LONG)), reply);
        if let Ok(Execution { flow: Flow::Hold, .. }) = outcome {
            return None;
        }
        session.await_commit(script_session.take_pending_commit().unwrap_or_default());
        Some(outcome)
    }

    /// Waits for any running script, then runs the command.
    pub(super) fn run_in_turn(
        &self,
        command: ScriptCommand,
        call: &Call<'_>,
        session: &mut Session,
        reply: &mut ReplyWriter,
    ) -> Result<Execution, ReplyError> {
        let interpreters = self.node.scripting.enter()?;
        // The script's clock is frozen from here on.
        session.begin_batch(Instant::now());
        self.run_script(interpreters, command, call, (session, None), reply)
    }

    /// As `script_locked`, but takes and releases its own locks.
    fn run_script(
        &self,
        mut interpreters: MutexGuard<'_, Interpreters>,
        command: ScriptCommand,
        call: &Call<'_>,
        (session, time_slice): (&mut Session, Option<Duration>),
        reply: &mut ReplyWriter,
    ) -> Result<Execution, ReplyError> {
        let (locks, outcome) = self.script_locked(
            command,
            call,
            (session, time_slice),
            &mut interpreters,
            (Locks::none(&self.engine.registry), &mut Some(Places::new())),
            reply,
        );
        if outcome.as_ref().is_err_and(|error| error.not_run().is_some() || error.postponed().is_some()) {
            self.engine.finish_refused(locks, session);
        } else {
            self.engine.finish(locks, session);
        }
        drop(interpreters);
        self.engine.registry.script_gate.do_deferred();
        self.finish_flushes(session);
        outcome
    }

    /// Runs a scripting command under `locks`, extending them as needed. If a script exceeds `time_slice` before it has
    /// had any effect, it is abandoned and returns `Flow::Hold`. `used` is as in `ScriptHost`.
    pub(super) fn script_locked<'a>(
        &'a self,
        command: ScriptCommand,
        call: &Call<'_>,
        (session, time_slice): (&mut Session, Option<Duration>),
        interpreters: &mut Interpreters,
        (locks, used): (Locks<'a>, &mut Option<Places>),
        reply: &mut ReplyWriter,
    ) -> (Locks<'a>, Result<Execution, ReplyError>) {
        if command.changes_libraries() && self.admin.shares_libraries() {
            return (locks, Err(NOT_LOCAL));
        }
        let selected = session.selected();
        let monitors = &self.node.profiler.monitors;
        if monitors.any() {
            monitors.show(call.command, call.args, selected.index, session.origin());
        }
        session.in_script = true;
        let mark = reply.len();
        let mut host = ScriptHost {
            dispatch: self,
            call: *call,
            session,
            home: selected.index,
            locks: Some(locks),
            rules: Rules { read_only: true, ..Rules::default() },
            full: None,
            effects: Effects::default(),
            written: Places::new(),
            used,
            may_evict: false,
            unchecked: WriteSize::default(),
            time_slice,
            flow: Flow::Continue,
            has_acted: false,
            not_run: None,
        };
        self.load_shared_scripts(call, interpreters);
        let added = interpreters.scripts_added();
        let outcome = self.node.scripting.run(interpreters, command, call.args, &mut host, reply);
        let is_new = interpreters.scripts_added() > added;
        if is_new {
            self.node
                .clients
                .note_failure(&host.session.client, Occurrence::new(Class::NewScript, "new_script"));
        }
        if let Some(router) = &self.node.router {
            // An `EVAL` of a known script also counts as a use of the script's source.
            if is_new || outcome.is_ok() {
                router.scripts.record(call.command, call.args);
            }
            if command == ScriptCommand::ScriptLoad && outcome.is_ok() {
                router.scripts.pin(&call.args[2]);
            } else if command == ScriptCommand::ScriptFlush && outcome.is_ok() {
                router.scripts.clear();
                if host.session.in_transaction {
                    router.forget_scripts_elsewhere();
                }
            }
        }
        let ScriptHost { locks, effects, written, session, flow, not_run, .. } = host;
        let mut locks = locks.expect("each command returns the locks");
        locks.use_headroom_of(None);
        let outcome = if flow == Flow::Hold { Ok(()) } else { outcome };
        let outcome = not_run.map_or(outcome, Err);
        if outcome.is_err() || flow == Flow::Hold {
            reply.truncate(mark);
        }
        // A script's `SELECT` does not affect its client.
        session.select(selected);
        session.in_script = false;
        self.engine.escalate_for_waiters(&written, &mut locks);
        (locks, outcome.map(|()| Execution { effects, flow, ..Execution::default() }))
    }

    /// Compiles the scripts that a command names by digest, if this node has only their sources (`cluster_routing::scripts`).
    fn load_shared_scripts(&self, call: &Call<'_>, interpreters: &mut Interpreters) {
        let Some(router) = &self.node.router else { return };
        for digest in scripts::digests(call.command, call.args) {
            interpreters.load_script_if_missing(&digest, || router.scripts.get(&digest));
        }
    }
}

/// The host side of a running script.
struct ScriptHost<'a, 's, 'c> {
    dispatch: &'a Dispatch,
    call: Call<'c>,
    session: &'s mut Session,
    /// The store that was selected when the script began.
    home: usize,
    /// None only while a command is using the locks.
    locks: Option<Locks<'a>>,
    rules: Rules,
    /// The memory limit that was reached when the script began.
    full: Option<LimitReached>,
    effects: Effects,
    /// The places of the keys that the script may have changed, possibly with duplicates.
    written: Places,
    /// The places of all keys that the script and its transaction have named. None if they may have written other keys.
    used: &'s mut Option<Places>,
    /// Whether keys that are not in `used` may be evicted for the script.
    may_evict: bool,
    /// The script's writes since the last check of the memory budget.
    unchecked: WriteSize,
    time_slice: Option<Duration>,
    flow: Flow,
    /// The script has called a command that is not read-only, so it cannot run a second time, or at a replica.
    has_acted: bool,
    /// The refusal of a command that has aborted the script before it had any effect.
    not_run: Option<ReplyError>,
}

impl Stage for ScriptHost<'_, '_, '_> {
    fn begin(&mut self, rules: Rules, keys: Args<'_>) -> Outcome {
        let engine = &self.dispatch.engine;
        if self.session.routing.on_replica {
            self.locks = Some(engine.lock_on_replica(&Vec::from_iter(keys.iter()), self.session)?);
            return Ok(());
        }
        let (eviction_effects, full) = engine.evict_for_script(&self.call, self.session);
        if let Some(eviction_effects) = eviction_effects {
            self.effects.add(eviction_effects);
        }
        self.full = full;
        if rules.refused_when_full && self.refuses_write() {
            return Err(FULL);
        }
        self.rules = rules;
        let registry = &engine.registry;
        self.may_evict = !rules.read_only && registry.all().any(Store::evicts);
        if self.locks.as_ref().is_some_and(Locks::are_whole) {
            return Ok(());
        }
        let mut epoch = registry.epoch();
        loop {
            let places = keys.iter().filter_map(|key| Place::of(registry, self.session.store, key));
            let mut places: Places = places.collect();
            if places.is_empty() && registry.streams().is_some() {
                // A leadership transfer waits only for a script that holds a lock.
                places.extend(transaction::unsharded_place(registry, self.session.store));
            }
            // A script may access any key of its shards, so it cannot run beside a loan.
            let locks =
                engine.lock_or_yield(self.session, || engine.lock(places, !rules.read_only), || None)?;
            self.effects.lock_wait_ns += locks.waited_ns;
            let now = registry.epoch();
            if now == epoch {
                let locks = self.locks.insert(locks.found_in(epoch));
                return engine.pin(self.session.store, locks).inspect(|()| registry.pause_at(Point::Locked));
            }
            epoch = now;
        }
    }

    fn changed(&mut self) {
        self.effects.changes = self.effects.changes.saturating_add(1);
    }

    fn time_slice(&self) -> Option<Duration> {
        self.time_slice
    }

    fn defer(&mut self) {
        self.flow = Flow::Hold;
    }

    fn needs_leader(&self) -> Option<bool> {
        self.session.routing.on_replica.then_some(self.has_acted)
    }
}

impl Host for ScriptHost<'_, '_, '_> {
    fn call(&mut self, args: Args<'_>, reply: &mut ReplyWriter) -> Result<(), Fault> {
        let names = &self.dispatch.node.names;
        let command = names.resolve(args);
        let own = self.dispatch.node.authenticator.select_home(command, args, self.session);
        let own = if own.is_some() || names.is_default() { own } else { with_own_name(command, args) };
        let inner = Call { command, args: own.as_ref().map_or(args, |own| own.view()), ..self.call };
        let (began, running) = (Stopwatch::start(), &self.dispatch.node.scripting.running);
        let on_replica = self.session.routing.on_replica;
        // Replication waits for the locks of a script at a replica, so its time is checked before each command too.
        if on_replica && (!command.suits_lease() || running.poll().is_err()) {
            self.has_acted |= !command.suits_lease();
            running.defer();
            return Err(Fault::PutOff);
        }
        if let Err(refusal) = self.check(&inner) {
            let error = ReplyError::relayed("ERR", refusal.clone());
            if !matches!(command.spec.run, Run::Unknown | Run::Container) {
                self.dispatch.measure(&inner, self.session, (began, 0), &Err(error));
            }
            return Err(Fault::Reply(refusal.into_bytes()));
        }
        if !command.spec.flags.has(Flags::READONLY) && !self.may_act_here() {
            running.defer();
            return Err(Fault::PutOff);
        }
        running.note_command(command.spec.flags)?;
        let (mark, store) = (reply.len(), self.session.store);
        let outcome = self.create_databases(&inner).and_then(|()| match command.spec.run {
            Run::Data(_) => self.run_data_with_retries(&inner, reply),
            _ => self.dispatch.answer(&inner, self.session, reply).inspect(|_| {
                let locks = self.locks.as_mut().expect("each command returns the locks");
                propagate::message(&self.dispatch.engine.registry, locks, command.spec, inner.args);
            }),
        });
        if let Err(refusal) = &outcome
            && (refusal.not_run() == Some(NotRun::LeaderChanging) || on_replica && refusal.is(Cause::Server))
            && !self.has_acted
            && !self.session.in_transaction
        {
            self.not_run = Some(if on_replica { error::NOT_LED } else { refusal.clone() });
            running.defer();
            return Err(Fault::PutOff);
        }
        self.has_acted |= !command.spec.flags.has(Flags::READONLY);
        let reply_bytes = reply.len().saturating_sub(mark);
        self.dispatch.measure(&inner, self.session, (began, reply_bytes), &outcome);
        self.dispatch.show(&inner, store, || Origin::Script);
        match outcome {
            Ok(done) => self.effects.add(done.effects),
            Err(error) => {
                reply.truncate(mark);
                reply.error(error.prefix, &error.text);
            }
        }
        Ok(())
    }

    fn make_room(&mut self, bytes: usize) -> bool {
        let (Some(used), Some(locks), true) = (self.used.as_mut(), &mut self.locks, self.may_evict) else {
            return false;
        };
        // Until its first write, a script can still be refused like any other request.
        let has_begun = self.effects.changes > 0 || self.session.in_transaction;
        let wanted =
            (bytes, if has_begun { SCRIPT_EVICTION } else { EVICTING_RESERVATION }, self.session.now());
        self.dispatch.engine.evict_in_script(wanted, (self.session.store, used), locks, &mut self.effects)
    }

    fn may_run(&mut self, args: Args<'_>) -> Option<bool> {
        let command = self.dispatch.node.names.resolve(args);
        let known = !matches!(command.spec.run, Run::Unknown | Run::Container);
        known.then(|| {
            let user = self.dispatch.node.authenticator.users.of(self.session.user.as_ref());
            let scope = self.dispatch.node.authenticator.scope(self.session);
            access::check(&user.account, command, args, scope).err().is_none_or(|it| it == Denial::NoIndex)
        })
    }
}

impl<'a> ScriptHost<'a, '_, '_> {
    /// Whether the script may run a command that cannot be repeated. The script then holds this thread until it ends.
    fn may_act_here(&self) -> bool {
        self.time_slice.is_none() || self.rules.is_straight || self.rules.is_proven
    }

    fn check(&self, call: &Call<'_>) -> Result<(), String> {
        let spec = call.command.spec;
        if matches!(spec.run, Run::Unknown) || (!spec.subcommands.is_empty() && call.args.len() > 1) {
            return Err("ERR Unknown Redis command called from script".to_owned());
        }
        if !spec.takes(call.args.len()) {
            return Err("ERR Wrong number of args calling Redis command from script".to_owned());
        }
        if spec.flags.has(Flags::NOSCRIPT) {
            return Err("ERR This Redis command is not allowed from script".to_owned());
        }
        if let Err((denied, user)) =
            self.dispatch.node.authenticator.check(call, self.session, DenialContext::Lua)
        {
            return Err(match denied.text(&user, call.command) {
                Some(text) => format!("ERR ACL failure in script: {text}"),
                None => denied.reply(&user, call).to_string(),
            });
        }
        if let Some(router) = self.dispatch.node.router.as_ref().filter(|_| !self.session.routing.on_replica)
        {
            router
                .admit_from_script(call, self.session.store, self.home)
                .map_err(|error| error.to_string())?;
        }
        let writes = spec.flags.has(Flags::WRITE) || spec.flags.has(Flags::MAY_REPLICATE);
        if self.rules.read_only && writes {
            return Err("ERR Write commands are not allowed from read-only scripts.".to_owned());
        }
        let running = &self.dispatch.node.scripting.running;
        // As in Redis, a disk failure does not stop a script halfway.
        if !running.has_written() {
            self.dispatch.admit(call, self.session).map_err(|error| error.to_string())?;
        } else if self.dispatch.engine.registry.following.only().is_some() {
            // The script may have written to another store.
            let admitted = read_only::admit(&self.dispatch.engine.registry, call, self.session);
            admitted.map_err(|error| error.to_string())?;
        }
        let is_refused = || match self.session.store == self.home && spec.other_store.is_none() {
            true => !running.has_written() && self.refuses_write(),
            false => self.refuses_write_elsewhere(call, running.has_written()),
        };
        if spec.flags.has(Flags::DENYOOM) && !self.rules.allow_oom && is_refused() {
            return Err(error::OUT_OF_MEMORY.to_string());
        }
        Ok(())
    }

    /// Whether a memory limit refuses the script's write. Reports the refusal.
    fn refuses_write(&self) -> bool {
        let Some(reached) = self.full else { return false };
        if let Some(store) = self.dispatch.engine.registry.get(self.home) {
            reached.report_refusal(store);
        }
        true
    }

    /// As `refuses_write`, for a write that may go to another store than the script began in. As in Redis, the node's
    /// limits do not stop a script that `has_written`. A store's own limit stops only its first write to that store.
    #[cold]
    fn refuses_write_elsewhere(&self, call: &Call<'_>, has_written: bool) -> bool {
        let registry = &self.dispatch.engine.registry;
        let plan = call.command.spec.other_store.and_then(|plan| plan(call.args, registry).ok()?);
        let index = plan.map_or(self.session.store, |(destination, _)| destination);
        let Some(store) = registry.get(index) else { return false };
        let is_first = !self.written.iter().any(|place| place.store == index);
        let applies = |it: &LimitReached| {
            !has_written || is_first && matches!(it.reason, LimitKind::Store | LimitKind::Shared)
        };
        registry.limit_reached(store).filter(applies).inspect(|it| it.report_refusal(store)).is_some()
    }

    /// Creates the unused databases that a command names. A script cannot be held and run again, so this call blocks.
    #[inline]
    fn create_databases(&mut self, call: &Call<'_>) -> Outcome {
        if !call.command.spec.flags.has(Flags::NAMES_DATABASE) {
            return Ok(());
        }
        let registry = &self.dispatch.engine.registry;
        for index in unused_databases(call.command, call.args, registry) {
            self.dispatch.admin.create_database(index, self.session)?;
            if let Some(locks) = self.locks.as_mut().filter(|locks| locks.are_whole()) {
                locks.escalate_to_store(registry, index);
            }
        }
        Ok(())
    }

    /// Repeats a read whose reply does not fit, for as long as more keys can be evicted.
    #[inline(always)]
    fn run_data_with_retries(
        &mut self,
        call: &Call<'_>,
        reply: &mut ReplyWriter,
    ) -> Result<Execution, ReplyError> {
        let mark = reply.len();
        loop {
            match self.run_data(call, reply) {
                Err(error)
                    if call.command.spec.flags.has(Flags::READONLY) && self.make_room_after(&error) =>
                {
                    reply.truncate(mark);
                }
                outcome => return outcome,
            }
        }
    }

    fn run_data(&mut self, call: &Call<'_>, reply: &mut ReplyWriter) -> Result<Execution, ReplyError> {
        let engine = &self.dispatch.engine;
        let registry = &engine.registry;
        let epoch = registry.epoch();
        let reach = engine.reach(call, self.session)?;
        if let Some(locks) = self.locks.as_mut().filter(|_| self.session.routing.on_replica) {
            engine.check_on_replica(call.keys(), self.session, locks)?;
        }
        let mut locks = self.locks.take().expect("each command returns the locks");
        match &reach {
            Reach::Keys(places) => locks.escalate(registry, places),
            Reach::Store => locks.escalate_to_store(registry, self.session.store),
            Reach::Anywhere => locks.escalate_to_all(registry),
        }
        // If the stores have changed meanwhile, the engine checks that these locks still apply.
        let mut locks = locks.found_in(epoch);
        if let Reach::Keys(places) = &reach
            && call.command.has_one_key(call.args)
        {
            locks.hashes[0] = places.first().and_then(|place| NonZeroU64::new(place.hash));
        }
        // A script that declares no keys takes its first locks here.
        let pinned = if locks.are_whole() { Ok(()) } else { engine.pin(self.session.store, &mut locks) };
        if self.effects.changes > 0 {
            locks.use_headroom_of(registry.get(self.session.store));
        }
        if self.may_evict && pinned.is_ok() {
            self.make_room_for(call, &reach, &mut locks);
        }
        let outcome = pinned
            .and_then(|()| match self.full {
                Some(_) => engine.admit_in_full_script(call, self.session.store, &locks),
                None => Ok(()),
            })
            .and_then(|()| {
                engine.reserve_in_script(call, self.session.store, &mut self.unchecked, &mut locks)
            })
            .and_then(|()| self.dispatch.run_locked(call, self.session, &mut locks, reply));
        self.locks = Some(locks);
        if let (Reach::Keys(places), true) = (reach, call.command.spec.flags.has(Flags::WRITE)) {
            places.into_iter().for_each(|place| note_place(&mut self.written, place));
        }
        outcome
    }

    /// Records the keys of a command, and evicts other keys if the command would be refused for lack of memory.
    fn make_room_for(&mut self, call: &Call<'_>, reach: &Reach, locks: &mut Locks<'_>) {
        let (Some(used), Reach::Keys(places)) = (self.used.as_mut(), reach) else {
            // An eviction is replayed before the script, which could change the result of a write that uses any key.
            self.used.take_if(|_| call.command.spec.flags.has(Flags::WRITE));
            return;
        };
        places.iter().for_each(|place| note_place(used, *place));
        let engine = &self.dispatch.engine;
        if Engine::is_reservation_due(call, self.unchecked)
            && let Some(store) = engine.registry.get(self.session.store)
        {
            let write = (call, self.unchecked, self.session.now());
            engine.make_room_in_script(write, (store, used), locks, &mut self.effects);
        }
    }
}

/// Adds a place. Removes duplicates only when the list is full, so that a command never searches the list.
fn note_place(places: &mut Places, place: Place) {
    if places.len() == places.capacity() {
        places.sort_unstable();
        places.dedup();
        places.reserve(places.len());
    }
    places.push(place);
}

/// The reply to a change that would affect only one node.
const NOT_LOCAL: ReplyError = ReplyError::err(
    "function libraries are cluster state and cannot be changed in a transaction or on one node",
);

const FULL: ReplyError = ReplyError::new(
    "OOM",
    "allow-oom flag is not set on the script, can not run it when used memory > 'maxmemory'",
);
