//! The scripting and function commands. Those that need a Lua state run one at a time.

mod calls;
mod shared;

use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

pub use calls::{LONG, Rules};
use hypercache_base::budget::{BUDGET, Purpose};
use hypercache_command::spec::ScriptCommand;
use hypercache_command::{Outcome, ReplyError};
use hypercache_config::RedisVersion;
use hypercache_data::value::glob;
use hypercache_resp::{Args, ReplyWriter};
use hypercache_store::Registry;
use hypercache_store::script_gate::Overdue;
use parking_lot::MutexGuard;
pub use shared::{Preview, Sources};

use crate::api::Host;
use crate::functions::{ENGINE, Functions, Library, Policy};
use crate::running::Running;
use crate::scripts::Scripts;
use crate::turns::Turns;
use crate::usage::Usage;
use crate::{sandbox, thread_stack};

/// How long a thread waits for the Lua states before it checks again for an overdue script.
const SLICE: Duration = Duration::from_millis(1);

const NOT_CACHED: ReplyError = ReplyError::new("NOSCRIPT", "No matching script.");

/// The environment that a script runs in. It is prepared first, and then serves the script's calls.
pub trait Stage: Host {
    /// Prepares to run a script with these rules and declared keys.
    fn begin(&mut self, rules: Rules, keys: Args<'_>) -> Outcome;
    /// Counts a change to the function libraries.
    fn changed(&mut self);
    /// How long a script may run on this thread, or `None` for no limit.
    fn time_slice(&self) -> Option<Duration>;
    /// Reports that the script must run on the script thread instead. It has had no visible effect so far.
    fn defer(&mut self);
    /// At a replica, where `defer` forwards the script: whether it has called a command that only a leader can run.
    fn needs_leader(&self) -> Option<bool> {
        None
    }
}

/// A node's scripts and functions.
pub struct Scripting {
    registry: Arc<Registry>,
    /// The state of the running script, if there is one.
    pub running: Arc<Running>,
    interpreters: Turns<Interpreters>,
    /// The sizes after the last command. They can be read without the lock.
    sizes: Sizes<AtomicUsize>,
    keep: OnceLock<PersistFunctions>,
    /// The runs of each script and function.
    pub usage: Usage,
}

/// Persists all libraries, given in `FUNCTION DUMP` format, or returns the reason for a failure.
pub type PersistFunctions = Box<dyn Fn(&[u8]) -> Result<(), String> + Send + Sync>;

fn not_persisted(reason: String) -> ReplyError {
    ReplyError::with_prefix("MISCONF", format!("Errors writing to disk: {reason}"))
}

/// The two Lua states and their contents. Only one thread may use them at a time.
pub struct Interpreters {
    scripts: Scripts,
    functions: Functions,
}

impl Interpreters {
    /// The number of scripts that were added to the cache since startup.
    #[inline]
    pub fn scripts_added(&self) -> usize {
        self.scripts.added
    }

    /// Exempts all scripts from eviction and from the memory budget.
    pub(crate) fn keep_all_scripts(&mut self) {
        self.scripts.is_bounded = false;
    }

    /// Compiles the script with this digest from `source`, unless it is cached. A source with an error stays
    /// unknown.
    pub fn load_script_if_missing(&mut self, digest: &[u8], source: impl FnOnce() -> Option<Arc<[u8]>>) {
        if self.scripts.find(digest).is_none()
            && let Some(source) = source()
        {
            drop(self.scripts.load(&source));
        }
    }
}

// SAFETY: the parts that are not `Send` are the two Lua states, the handles to their values, and the data
// that our callbacks share, all of which use non-atomic reference counts. Every such handle is in the
// `Interpreters`, in those states, or on the stack of a call that borrows the `Interpreters`. None leaves this crate and none
// is stored in a static, so they all move to another thread together. Lua itself has no thread-local state.
#[expect(
    unsafe_code,
    reason = "the bindings' own way to be `Send` takes a lock for each value that is touched"
)]
unsafe impl Send for Interpreters {}

/// The number and memory usage of scripts and functions.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct Sizes<T> {
    /// The number of cached scripts.
    pub scripts: T,
    /// The number of scripts that were evicted since startup.
    pub evicted_scripts: T,
    /// Bytes of script source code.
    pub script_bytes: T,
    /// Bytes used by the scripts' Lua state.
    pub script_state_bytes: T,
    /// The number of function libraries.
    pub libraries: T,
    /// The number of functions in all libraries.
    pub functions: T,
    /// Bytes of library source code and function metadata.
    pub function_bytes: T,
    /// Bytes used by the functions' Lua state.
    pub function_state_bytes: T,
}

pub type Census = Sizes<usize>;

impl Census {
    /// The total bytes of source code and Lua states.
    pub fn held_bytes(&self) -> u64 {
        let sources = self.script_bytes + self.function_bytes;
        (sources + self.script_state_bytes + self.function_state_bytes) as u64
    }
}

impl Scripting {
    /// Starts with no scripts or functions.
    pub fn new(registry: Arc<Registry>, version: RedisVersion) -> Result<Self, ReplyError> {
        let running = Arc::new(Running::new(Arc::clone(&registry), version));
        let interpreters = Interpreters {
            scripts: Scripts::new(Arc::clone(&running)).map_err(sandbox::to_reply)?,
            functions: Functions::new(Arc::clone(&running)).map_err(sandbox::to_reply)?,
        };
        let (interpreters, sizes, keep) = (Turns::new(interpreters), Sizes::default(), OnceLock::new());
        let scripting = Self { registry, running, interpreters, sizes, keep, usage: Usage::default() };
        scripting.measure(&*scripting.enter()?);
        Ok(scripting)
    }

    /// The sizes after the last command. Never blocks.
    pub fn census(&self) -> Census {
        let sizes = &self.sizes;
        Census {
            scripts: sizes.scripts.load(Relaxed),
            evicted_scripts: sizes.evicted_scripts.load(Relaxed),
            script_bytes: sizes.script_bytes.load(Relaxed),
            script_state_bytes: sizes.script_state_bytes.load(Relaxed),
            libraries: sizes.libraries.load(Relaxed),
            functions: sizes.functions.load(Relaxed),
            function_bytes: sizes.function_bytes.load(Relaxed),
            function_state_bytes: sizes.function_state_bytes.load(Relaxed),
        }
    }

    /// Waits until no other script is running, or returns `BUSY` if one is overdue. Call this before locking
    /// shards, because a running script locks shards too.
    pub fn enter(&self) -> Result<MutexGuard<'_, Interpreters>, ReplyError> {
        loop {
            if let Some(interpreters) = self.interpreters.take_within(SLICE) {
                return Ok(interpreters);
            }
            if let Some(overdue) = self.registry.script_gate.overdue() {
                return Err(ReplyError::busy(overdue));
            }
        }
    }

    /// Like `enter`, for a thread that must not block. Returns `None` while a long script runs.
    pub fn try_enter(&self) -> Option<MutexGuard<'_, Interpreters>> {
        self.interpreters.take_soon()
    }

    /// The source of a cached script. Also returns `None` while a long script runs.
    pub fn try_source(&self, digest: &[u8]) -> Option<Arc<[u8]>> {
        Some(Arc::clone(&self.try_enter()?.scripts.find(digest)?.source))
    }

    /// Runs a command. The caller has already tried `answer_immediately`.
    pub fn run(
        &self,
        interpreters: &mut Interpreters,
        command: ScriptCommand,
        args: Args<'_>,
        stage: &mut dyn Stage,
        reply: &mut ReplyWriter,
    ) -> Outcome {
        let outcome = self.dispatch(interpreters, command, args, stage, reply);
        if command.is_call() {
            self.measure_calls(interpreters);
        } else {
            self.measure(interpreters);
        }
        outcome
    }

    fn dispatch(
        &self,
        interpreters: &mut Interpreters,
        command: ScriptCommand,
        args: Args<'_>,
        stage: &mut dyn Stage,
        reply: &mut ReplyWriter,
    ) -> Outcome {
        use ScriptCommand as C;
        match command {
            C::Eval | C::EvalRo | C::EvalSha | C::EvalShaRo => {
                self.eval(interpreters, command, args, stage, reply)?
            }
            C::FCall | C::FCallRo => self.fcall(interpreters, command == C::FCallRo, args, stage, reply)?,
            C::ScriptLoad => {
                reply.bulk(&*interpreters.scripts.pin(&args[2])?.digest);
            }
            C::ScriptExists => {
                reply.array(args.len() - 2);
                for digest in args.from(2).iter() {
                    reply.integer(interpreters.scripts.find(digest).is_some().into());
                }
            }
            C::ScriptShow => reply.bulk(&*interpreters.scripts.find(&args[2]).ok_or(NOT_CACHED)?.source),
            C::ScriptFlush => {
                flush_mode(args, "SCRIPT FLUSH only support SYNC|ASYNC option")?;
                interpreters.scripts.flush()?;
                reply.ok();
            }
            C::FunctionLoad | C::FunctionDelete | C::FunctionFlush | C::FunctionRestore => {
                if matches!(command, C::FunctionLoad | C::FunctionRestore) {
                    admit_libraries(interpreters.functions.source_bytes(), args)?;
                }
                interpreters.functions.is_for_client = true;
                let outcome = self.change_libraries(interpreters, command, args, reply);
                interpreters.functions.is_for_client = false;
                outcome?;
                stage.changed();
            }
            C::FunctionList => list(&interpreters.functions, args, reply)?,
            C::FunctionDump => reply.bulk(interpreters.functions.dump()),
            C::FunctionKill | C::FunctionStats | C::ScriptKill | C::ScriptDebug => {
                self.answer_immediately(command, args, reply)?;
            }
        }
        Ok(())
    }

    fn change_libraries(
        &self,
        interpreters: &mut Interpreters,
        command: ScriptCommand,
        args: Args<'_>,
        reply: &mut ReplyWriter,
    ) -> Outcome {
        match command {
            ScriptCommand::FunctionLoad => {
                reply.bulk(self.change_functions(interpreters, |functions| load(functions, args))?);
                return Ok(());
            }
            ScriptCommand::FunctionDelete => {
                self.change_functions(interpreters, |functions| functions.delete(&args[2]))?;
            }
            ScriptCommand::FunctionFlush => {
                check_function_flush(args)?;
                self.change_functions(interpreters, Functions::flush)?;
            }
            _ => self.change_functions(interpreters, |functions| restore(functions, args))?,
        }
        reply.ok();
        Ok(())
    }

    /// Replays a library change that another server has propagated. `changes_libraries` must be true of the
    /// command.
    ///
    /// # Errors
    /// The command fails.
    pub fn change_libraries_again(
        &self,
        command: ScriptCommand,
        args: Args<'_>,
        reply: &mut ReplyWriter,
    ) -> Outcome {
        self.edit(|interpreters| self.change_libraries(interpreters, command, args, reply))
    }

    /// Changes the Lua states on a thread with enough stack for Lua, and updates their sizes.
    fn edit(&self, change: impl FnOnce(&mut Interpreters) -> Outcome + Send) -> Outcome {
        thread_stack::run(|| {
            let mut interpreters = self.enter()?;
            let outcome = change(&mut interpreters);
            self.measure(&interpreters);
            outcome
        })
    }

    /// Replaces all libraries with those of a persisted payload.
    ///
    /// # Errors
    /// The payload is corrupt, or a library cannot be loaded.
    pub fn restore_functions(&self, payload: &[u8]) -> Outcome {
        self.edit(|interpreters| interpreters.functions.restore(payload, Policy::Flush))
    }

    /// Loads a library, replacing any with the same name.
    ///
    /// # Errors
    /// The library cannot be loaded.
    pub fn load_library(&self, code: &[u8]) -> Outcome {
        self.edit(|interpreters| {
            self.change_functions(interpreters, |functions| functions.load(code, true)).map(drop)
        })
    }

    /// The source code of all libraries.
    ///
    /// # Errors
    /// A script is overdue.
    pub fn libraries(&self) -> Result<Vec<Vec<u8>>, ReplyError> {
        let interpreters = self.enter()?;
        Ok(interpreters.functions.libraries().map(|library| library.source.clone()).collect())
    }

    /// As `libraries`, for a thread that must not block. Returns `None` while a long script runs.
    pub fn try_libraries(&self) -> Option<Vec<Vec<u8>>> {
        Some(self.try_enter()?.functions.libraries().map(|library| library.source.clone()).collect())
    }

    /// Installs `keep` to persist the libraries after each change, and immediately persists any that exist.
    /// Only the first successful call installs it.
    ///
    /// # Errors
    /// `keep` fails, or a script is overdue.
    pub fn persist_functions_with(&self, keep: PersistFunctions) -> Outcome {
        let interpreters = self.enter()?;
        if self.keep.get().is_none() && interpreters.functions.count() > 0 {
            keep(&interpreters.functions.dump()).map_err(not_persisted)?;
        }
        self.keep.get_or_init(|| keep);
        Ok(())
    }

    /// Changes the libraries and persists them. Rolls the change back if it cannot be persisted.
    fn change_functions<R>(
        &self,
        interpreters: &mut Interpreters,
        change: impl FnOnce(&mut Functions) -> Result<R, ReplyError>,
    ) -> Result<R, ReplyError> {
        let Some(keep) = self.keep.get() else { return change(&mut interpreters.functions) };
        let before = interpreters.functions.dump();
        let done = change(&mut interpreters.functions)?;
        if let Err(reason) = keep(&interpreters.functions.dump()) {
            interpreters.functions.restore(&before, Policy::Flush)?;
            return Err(not_persisted(reason));
        }
        Ok(done)
    }

    /// Handles the commands that must not wait for a running script. Returns false for any other command.
    #[inline]
    pub fn answer_immediately(
        &self,
        command: ScriptCommand,
        args: Args<'_>,
        reply: &mut ReplyWriter,
    ) -> Result<bool, ReplyError> {
        match command {
            ScriptCommand::ScriptKill => {
                self.running.kill(Overdue::Script)?;
                reply.ok();
            }
            ScriptCommand::FunctionKill => {
                self.running.kill(Overdue::Function)?;
                reply.ok();
            }
            ScriptCommand::FunctionStats => self.stats(reply)?,
            ScriptCommand::ScriptDebug => debug(args, reply)?,
            _ => return Ok(false),
        }
        Ok(true)
    }

    fn stats(&self, reply: &mut ReplyWriter) -> Outcome {
        let current = self.running.current();
        if current.as_ref().is_some_and(|run| run.kind == Overdue::Script) {
            return Err(ReplyError::busy(Overdue::Script));
        }
        reply.map(2);
        reply.field("running_script").optional(current, |reply, run| {
            reply.map(3);
            reply.field("name").bulk(&run.name);
            reply.field("command").array(run.command.view().len());
            run.command.view().iter().for_each(|argument| reply.bulk(argument));
            reply.field("duration_ms").number(run.began.elapsed().as_millis());
        });
        let census = self.census();
        reply.field("engines").map(1);
        reply.field(ENGINE).map(2);
        reply.field("libraries_count").count(census.libraries);
        reply.field("functions_count").count(census.functions);
        Ok(())
    }

    fn measure(&self, interpreters: &Interpreters) {
        self.measure_calls(interpreters);
        let functions = &interpreters.functions;
        self.sizes.libraries.store(functions.libraries().len(), Relaxed);
        self.sizes.functions.store(functions.count(), Relaxed);
        self.sizes.function_bytes.store(functions.source_bytes(), Relaxed);
    }

    /// Updates only the sizes that a call can change. Measuring the other sizes takes time proportional to the number
    /// of functions.
    fn measure_calls(&self, interpreters: &Interpreters) {
        let Interpreters { scripts, functions, .. } = interpreters;
        self.sizes.scripts.store(scripts.count(), Relaxed);
        self.sizes.evicted_scripts.store(scripts.evicted, Relaxed);
        self.sizes.script_bytes.store(scripts.source_bytes(), Relaxed);
        self.sizes.script_state_bytes.store(scripts.used_bytes(), Relaxed);
        self.sizes.function_state_bytes.store(functions.used_bytes(), Relaxed);
    }
}

/// Checks that there is memory to add to libraries of `source_bytes`. A change serializes all of them twice.
fn admit_libraries(source_bytes: usize, args: Args<'_>) -> Outcome {
    Ok(BUDGET.check(Purpose::Script, 3 * (source_bytes + args.bytes()))?)
}

fn check_function_flush(args: Args<'_>) -> Outcome {
    if args.len() > 3 {
        return Err(ReplyError::misused_subcommand(args));
    }
    flush_mode(args, "FUNCTION FLUSH only supports SYNC|ASYNC option")
}

fn flush_mode(args: Args<'_>, refusal: &'static str) -> Outcome {
    let known = |mode: &[u8]| mode.eq_ignore_ascii_case(b"SYNC") || mode.eq_ignore_ascii_case(b"ASYNC");
    if args.len() > 3 || args.get(2).is_some_and(|mode| !known(mode)) {
        return Err(ReplyError::err(refusal));
    }
    Ok(())
}

fn debug(args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let mode = &args[2];
    if mode.eq_ignore_ascii_case(b"NO") {
        reply.ok();
        return Ok(());
    }
    if mode.eq_ignore_ascii_case(b"YES") || mode.eq_ignore_ascii_case(b"SYNC") {
        return Err(ReplyError::err("the Lua debugger is not supported; only SCRIPT DEBUG NO is accepted"));
    }
    Err(ReplyError::err("Use SCRIPT DEBUG YES/SYNC/NO"))
}

fn load(functions: &mut Functions, args: Args<'_>) -> Result<String, ReplyError> {
    let mut replace = false;
    for option in args.from(2).first(args.len() - 3).iter() {
        if !option.eq_ignore_ascii_case(b"REPLACE") {
            return Err(ReplyError::text(format!(
                "Unknown option given: {}",
                String::from_utf8_lossy(option)
            )));
        }
        replace = true;
    }
    functions.load(&args[args.len() - 1], replace)
}

fn restore(functions: &mut Functions, args: Args<'_>) -> Outcome {
    if args.len() > 4 {
        return Err(ReplyError::misused_subcommand(args));
    }
    let policy = match args.get(3).map(<[u8]>::to_ascii_uppercase).as_deref() {
        None | Some(b"APPEND") => Policy::Append,
        Some(b"REPLACE") => Policy::Replace,
        Some(b"FLUSH") => Policy::Flush,
        Some(_) => {
            return Err(ReplyError::err(
                "Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE.",
            ));
        }
    };
    functions.restore(&args[2], policy)
}

fn list(functions: &Functions, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let (mut with_code, mut pattern) = (false, None);
    let mut words = args.from(2).iter();
    while let Some(word) = words.next() {
        if !with_code && word.eq_ignore_ascii_case(b"WITHCODE") {
            with_code = true;
        } else if pattern.is_none() && word.eq_ignore_ascii_case(b"LIBRARYNAME") {
            pattern = Some(words.next().ok_or(ReplyError::err("library name argument was not given"))?);
        } else {
            return Err(ReplyError::text(format!("Unknown argument {}", String::from_utf8_lossy(word))));
        }
    }
    let wanted: Vec<&Library> = functions
        .libraries()
        .filter(|library| {
            pattern.is_none_or(|pattern| glob::matches_ignoring_case(pattern, library.name.as_bytes()))
        })
        .collect();
    reply.array(wanted.len());
    for library in wanted {
        reply.map(if with_code { 4 } else { 3 });
        reply.field("library_name").bulk(&library.name);
        reply.field("engine").bulk(ENGINE);
        reply.field("functions").array(library.functions.len());
        for function in library.functions.values() {
            reply.map(3);
            reply.field("name").bulk(&function.name);
            reply.field("description").optional(function.description.as_ref(), ReplyWriter::bulk);
            reply.field("flags").set(function.flags.names().count());
            function.flags.names().for_each(|flag| reply.simple(flag));
        }
        if with_code {
            reply.field("library_code").bulk(&library.source);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
