//! Attributes execution time to key patterns, and notes the expensive commands of clients.

use std::cell::{Cell, RefCell};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use hypercache_command::spec::{ReadKind, Run, ScriptCommand, SessionCommand};
use hypercache_command::{Call, Command};
use hypercache_data::keyspace::entry::UnixMillis;
use hypercache_diagnosis_workload::activity::{Activity, Event, Measure, Place, Source, Stream};
use hypercache_diagnosis_workload::names::SCRIPTS;
use hypercache_diagnosis_workload::prefixes::{Access, Figure, Sample, Sampler};
use hypercache_diagnosis_workload::usage::{Execution, Owner};
use hypercache_resp::Args;
use hypercache_session::parked::Parked;
use hypercache_session::{Client, Clients, Session};
use hypercache_store::clock::unix_millis;
use hypercache_store::slices::thread_time;
use hypercache_store::{Registry, Store};
use hypercache_telemetry::{catalogue, nanoseconds};
use parking_lot::Mutex;

use crate::profiler::Measured;

/// The CPU time from which a command counts as expensive, in nanoseconds.
pub const EXPENSIVE_NS: u64 = 1_000_000;
/// The maximum number of keys per command that execution time is attributed to. The first keys are used.
const KEYS_MAX: usize = 32;

thread_local! {
    static EXECUTIONS: Sampler = const { Sampler::new() };
    /// When the thread's CPU time was last read, and its value.
    static CPU_MARK: Cell<(UnixMillis, Duration)> = const { Cell::new((0, Duration::ZERO)) };
    /// The longest expensive script of the running transaction, and its nanoseconds.
    static TRANSACTION_SCRIPT: RefCell<Option<(u64, String)>> = const { RefCell::new(None) };
}

type RunningScript = (Arc<Client>, Arc<Parked>, Instant);

/// Where execution time is counted.
#[derive(Debug, Default)]
pub struct Costs {
    registry: OnceLock<Arc<Registry>>,
    clients: OnceLock<Arc<Clients>>,
    /// What the script thread runs, and since when.
    script: Mutex<Option<RunningScript>>,
}

impl Costs {
    /// Starts to count in these stores and in the ledger of these clients.
    pub fn attribute_to(&self, registry: &Arc<Registry>, clients: &Arc<Clients>) {
        self.clients.get_or_init(|| Arc::clone(clients));
        self.registry.get_or_init(|| Arc::clone(registry));
    }

    pub(super) fn registry(&self) -> Option<&Arc<Registry>> {
        self.registry.get()
    }

    pub fn clients(&self) -> Option<&Arc<Clients>> {
        self.clients.get()
    }

    /// Counts an executed command for its user and its keys' patterns, if it is sampled and this node has received it.
    #[inline(always)]
    pub(super) fn executed(&self, call: &Call<'_>, session: &Session, measured: Measured) {
        if EXECUTIONS.with(|sampler| sampler.is_due(measured.execution_ns)) {
            self.count(call, session, measured);
        }
    }

    #[cold]
    #[inline(never)]
    fn count(&self, call: &Call<'_>, session: &Session, measured: Measured) {
        let (registry, now, ns) = (self.registry.get(), session.now(), measured.execution_ns);
        let (settings, unshared) = (registry.map(|registry| &registry.prefix_settings), 0.into());
        let budget = settings.map_or((0, &unshared), |settings| (settings.samples(), &settings.executions));
        let weight = EXECUTIONS.with(|sampler| sampler.weigh(ns, budget, now));
        if CPU_MARK.get().0 != now && !session.in_script && !session.in_transaction {
            cpu_ns_since_mark(now);
        }
        // The commands that a script calls count as part of the script.
        if let Some(weight) = weight.filter(|_| !measured.is_forwarded && !session.in_script) {
            self.count_activity(call, session, measured, weight);
        }
        let (Some(weight), Some(registry), false) = (weight, registry, session.in_script || session.for_peer)
        else {
            return;
        };
        let Some(store) = registry.selected(session.selected()) else { return };
        if let Some(user) = session.client.user().filter(|_| call.command.spec.group.uses_store()) {
            store.users.add(user, weight);
        }
        if call.command.read_kind == ReadKind::Statistics {
            return;
        }
        let keys = || call.keys().take(KEYS_MAX);
        let group = keys().count();
        for key in keys() {
            let amounts = &[(Figure::Cpu, ns as f64 / 1e9 / group as f64)];
            let sample = Sample { key, amounts, weight, group, now, access: Access::default() };
            store.prefixes.add(&registry.prefix_settings, sample);
        }
    }

    /// Counts a command's activity on the node that runs it, because only that node can exclude preemption from the CPU
    /// time. The CPU time of key patterns is counted on the receiving node instead.
    fn count_activity(&self, call: &Call<'_>, session: &Session, measured: Measured, weight: f64) {
        let bytes = call.args.extent() + measured.reply_bytes;
        let Some(weight) =
            Stream::Executions.sample(measured.elapsed_ns + bytes as u64, weight, session.now())
        else {
            return;
        };
        let (cpu_ns, bytes) = match measured.execution_ns {
            _ if is_exec(call) => (0, 0),
            ns @ ..EXPENSIVE_NS => (ns, bytes),
            ns if session.in_transaction => (ns.min(cpu_ns_at_most()), bytes),
            // `judge` has already counted the CPU time of an expensive command.
            _ => (0, bytes),
        };
        let amounts = &[
            (Measure::Commands, 1.0),
            (Measure::Cpu, cpu_ns as f64 / 1e9),
            (Measure::Bytes, bytes as f64),
            (Measure::Waited, measured.elapsed_ns.saturating_sub(measured.execution_ns) as f64 / 1e9),
        ];
        self.add_call(call, session, Event { amounts, weight });
    }

    pub fn activity(&self) -> Option<&Activity> {
        Some(&self.clients.get()?.ledger.activity)
    }

    fn add_call(&self, call: &Call<'_>, session: &Session, event: Event<'_>) {
        if let Some((activity, registry)) = self.activity().zip(self.registry())
            && registry.prefix_settings.samples() > 0
            && let Some(store) = registry.selected(session.selected())
        {
            add_call(activity, (&session.client, call), (registry, store), event);
        }
    }

    /// Counts an event for the store with this index, and for the pattern of a key.
    pub fn add_event(&self, source: Source, (store, key): (usize, Option<&[u8]>), event: Event<'_>) {
        let Some((activity, registry)) = self.activity().zip(self.registry()) else { return };
        match registry.get(store) {
            Some(store) => {
                let key = key.filter(|_| registry.prefix_settings.samples() > 0);
                activity.add_keys(source, (key.into_iter(), key.iter().len()), place(registry, store), event);
            }
            None => activity.add(source, event),
        }
    }

    /// Counts an `EXEC` that a change of this key, in the store with this index, has aborted.
    #[cold]
    pub fn aborted(&self, call: &Call<'_>, session: &Session, (index, key): (usize, &[u8])) {
        let Some(store) = self.registry().and_then(|registry| registry.get(index)) else { return };
        catalogue::TRANSACTIONS_ABORTED.of(&[&store.name()]).increment(1);
        store.conflicts.aborted(key, session.client.host(), session.now());
        if let Some(weight) = Stream::Failures.sample(0, 1.0, session.now()) {
            let event = Event { amounts: &[(Measure::Aborts, 1.0)], weight };
            self.add_event(session.client.source(Some(call.command)), (index, Some(key)), event);
        }
    }

    /// Remembers a script that `EXEC` has just run for `ns`, so that it is named if the transaction is expensive.
    #[inline(always)]
    pub fn judge_nested(&self, call: &Call<'_>, ns: u64) {
        if ns >= EXPENSIVE_NS
            && let Some(script) = script_name(call.command, call.args)
        {
            TRANSACTION_SCRIPT.with_borrow_mut(|longest| *longest = longest.take().max(Some((ns, script))));
        }
    }

    /// Call it on the script thread or a worker before it runs a command.
    pub fn begin_job(&self, client: &Arc<Client>, parked: &Arc<Parked>) {
        if matches!(parked.command.spec.run, Run::Script(_)) {
            *self.script.lock() = Some((Arc::clone(client), Arc::clone(parked), Instant::now()));
        }
        cpu_ns_since_mark(0);
    }

    /// As `judge`, after `begin_job`.
    pub fn end_job(&self, call: &Call<'_>, session: &Session, ns: u64) {
        if matches!(call.command.spec.run, Run::Script(_)) {
            *self.script.lock() = None;
        }
        if ns >= EXPENSIVE_NS {
            self.judge(call, session, ns);
        }
    }

    /// The client and the name of the script that the script thread has run for at least `duration`, and that time.
    pub fn script_running_for(&self, duration: Duration) -> Option<(Owner, String, Duration)> {
        let (client, parked, began) = self.script.lock().clone().filter(|it| it.2.elapsed() >= duration)?;
        let call = parked.call();
        Some((client.owner(), script_name(call.command, call.args)?, began.elapsed()))
    }

    /// Notes a command that this thread has just run for `ns`, if it was expensive. Returns an upper bound of its CPU
    /// time.
    ///
    /// A command also takes long if its thread is preempted or waits for a lock, so only CPU time counts here.
    #[cold]
    #[inline(never)]
    pub fn judge(&self, call: &Call<'_>, session: &Session, ns: u64) -> u64 {
        let ns = ns.min(cpu_ns_since_mark(session.now()));
        let nested = TRANSACTION_SCRIPT.take().map(|(_, script)| script);
        if let Some(clients) = self.clients.get().filter(|_| ns >= EXPENSIVE_NS) {
            let is_exec = is_exec(call);
            if !is_exec {
                self.add_call(
                    call,
                    session,
                    Event { amounts: &[(Measure::Cpu, ns as f64 / 1e9)], weight: 1.0 },
                );
            }
            let script = if is_exec { nested } else { script_name(call.command, call.args) };
            let holds_locks = is_exec || script.is_some() || matches!(call.command.spec.run, Run::Data(_));
            let began = unix_millis().saturating_sub(ns / 1_000_000);
            let execution = Execution { command: &call.command.name, script, began, ns, holds_locks };
            clients.ledger.note_expensive(session.client.owner(), session.client.host(), execution);
        }
        ns
    }
}

/// Counts a command for the patterns of its keys.
pub fn add_call(
    activity: &Activity,
    (client, call): (&Client, &Call<'_>),
    (registry, store): (&Registry, &Store),
    event: Event<'_>,
) {
    let keys = (call.keys(), call.keys().count());
    let script = script_name(call.command, call.args).map_or(0, |name| SCRIPTS.number_if_known(&name));
    let source = Source { script, position: call.position, ..client.source(Some(call.command)) };
    activity.add_keys(source, keys, place(registry, store), event);
}

fn place<'a>(registry: &'a Registry, store: &'a Store) -> Place<'a> {
    Place { store: store.index(), prefixes: &store.prefixes, settings: &registry.prefix_settings }
}

/// The digest of the script that a command calls, or the name of the function. None if the argument cannot be one.
pub fn script_name(command: &Command, args: Args<'_>) -> Option<String> {
    let Run::Script(kind) = command.spec.run else { return None };
    let given = args.get(1)?;
    let text = || String::from_utf8_lossy(given).into_owned();
    match kind {
        ScriptCommand::Eval | ScriptCommand::EvalRo => {
            Some(sha1_smol::Sha1::from(given).digest().to_string())
        }
        ScriptCommand::EvalSha | ScriptCommand::EvalShaRo => (given.len() == 40
            && given.iter().all(u8::is_ascii_hexdigit))
        .then(|| text().to_ascii_lowercase()),
        ScriptCommand::FCall | ScriptCommand::FCallRo => (given.len() <= 128
            && given.iter().all(|byte| byte.is_ascii_alphanumeric() || *byte == b'_'))
        .then(text),
        _ => None,
    }
}

fn is_exec(call: &Call<'_>) -> bool {
    matches!(call.command.spec.run, Run::Session(SessionCommand::Exec))
}

/// An upper bound of the CPU time of the command that this thread is running.
pub(crate) fn cpu_ns_at_most() -> u64 {
    nanoseconds(thread_time().saturating_sub(CPU_MARK.get().1))
}

/// The thread's CPU time since the last call. Reading the CPU time is a system call, so not every command does it.
/// Sampled commands also update `CPU_MARK`, so the mark is at most a few hundred commands old.
#[inline]
fn cpu_ns_since_mark(now: UnixMillis) -> u64 {
    let used = thread_time();
    nanoseconds(used.saturating_sub(CPU_MARK.replace((now, used)).1))
}
