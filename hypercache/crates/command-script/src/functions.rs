//! `FUNCTION` and `FCALL`: function libraries, which exist until they are deleted.

mod register;

use std::collections::BTreeMap;
use std::sync::Arc;

use hypercache_command::error::Cause;
use hypercache_command::{Outcome, ReplyError};
use hypercache_resp::{Args, ReplyWriter};
use mlua::{Lua, Table, Value};
use parking_lot::Mutex;

use crate::api::Host;
use crate::machine::Machine;
use crate::running::Running;
use crate::sandbox::Callee;
use crate::shebang::Flags;
use crate::track_record::TrackRecord;
use crate::{api, heap, payload, sandbox, shebang};

/// The only supported engine.
pub const ENGINE: &str = "LUA";

/// A function that a library has registered.
pub struct Registered {
    pub name: String,
    pub description: Option<Vec<u8>>,
    pub flags: Flags,
    /// The history of the function's runs, which decides the thread that the function runs on.
    pub record: TrackRecord,
    /// The key of the function's callback in `State::callbacks`.
    callback: u64,
    /// The result of `sandbox::may_leave_traces` for its library.
    may_leave_traces: bool,
}

/// A loaded function library.
pub struct Library {
    pub name: String,
    /// The library's source code, including the shebang line.
    pub source: Vec<u8>,
    /// The library's functions by name.
    pub functions: BTreeMap<String, Registered>,
}

/// How `FUNCTION RESTORE` treats the existing libraries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Policy {
    /// Keeps the existing libraries, and fails if a name is already in use.
    Append,
    /// Replaces the libraries that have the same names.
    Replace,
    /// Deletes all existing libraries.
    Flush,
}

/// The libraries, and the Lua state they are loaded in.
pub struct Functions {
    running: Arc<Running>,
    state: State,
    libraries: BTreeMap<String, Library>,
    /// Whether a client is loading a library. A library that was accepted before compiles regardless of the memory
    /// budget.
    pub is_for_client: bool,
}

struct State {
    machine: Machine,
    /// The table that replaces the globals while a library loads.
    loading_globals: Table,
    loading: Loading,
    /// The functions' callbacks. They are stored in a Lua table because a state has only a few thousand
    /// handles.
    callbacks: Table,
}

/// The functions that the loading library has registered so far. `None` outside a load.
type Loading = Arc<Mutex<Option<BTreeMap<String, Registered>>>>;

/// The reply to `FUNCTION DELETE` of an unknown library.
pub const NO_LIBRARY: ReplyError = ReplyError::err("Library not found");

const BAD_NAME: ReplyError = ReplyError::err(
    "Library names can only contain letters, numbers, or underscores(_) and must be at least one character long",
);

fn is_name(name: &[u8]) -> bool {
    !name.is_empty() && name.iter().all(|byte| byte.is_ascii_alphanumeric() || *byte == b'_')
}

impl State {
    fn new(running: &Arc<Running>) -> mlua::Result<Self> {
        let machine = Machine::new(running, |_: &Lua, _: &Table| Ok(()))?;
        let lua = machine.sandbox.lua();
        let loading = Loading::default();
        let (globals, redis, callbacks) = (lua.create_table()?, lua.create_table()?, lua.create_table()?);
        register::add(lua, &redis, &loading, &callbacks)?;
        api::log_and_version(lua, &redis, running.version)?;
        machine.sandbox.refuse_missing(&redis)?;
        let redis = machine.sandbox.freeze(&redis)?;
        globals.raw_set("server", &redis)?;
        globals.raw_set("redis", redis)?;
        machine.sandbox.refuse_missing(&globals)?;
        Ok(Self { loading_globals: globals, loading, callbacks, machine })
    }

    /// Releases the callbacks of these functions.
    fn forget<'a>(&self, functions: impl Iterator<Item = &'a Registered>) {
        for function in functions {
            // If removal fails for lack of memory, the callback stays but is never called.
            self.callbacks.raw_set(function.callback, Value::Nil).ok();
        }
    }
}

impl Functions {
    /// Starts with no libraries.
    pub fn new(running: Arc<Running>) -> mlua::Result<Self> {
        Ok(Self { state: State::new(&running)?, running, libraries: BTreeMap::new(), is_for_client: false })
    }

    /// Deletes all libraries and starts a new Lua state.
    pub fn flush(&mut self) -> Outcome {
        self.state = State::new(&self.running).map_err(sandbox::to_reply)?;
        self.libraries.clear();
        Ok(())
    }

    /// The libraries, ordered by name.
    pub fn libraries(&self) -> impl ExactSizeIterator<Item = &Library> {
        self.libraries.values()
    }

    /// The number of functions in all libraries.
    pub fn count(&self) -> usize {
        self.libraries.values().map(|library| library.functions.len()).sum()
    }

    /// Bytes of library source code and function metadata.
    pub fn source_bytes(&self) -> usize {
        let function = |function: &Registered| {
            function.name.len() + function.description.as_ref().map_or(0, Vec::len) + size_of::<Registered>()
        };
        let library = |library: &Library| {
            library.name.len()
                + library.source.len()
                + library.functions.values().map(function).sum::<usize>()
        };
        self.libraries.values().map(library).sum()
    }

    /// Bytes used by the Lua state.
    pub fn used_bytes(&self) -> usize {
        self.state.machine.used_bytes()
    }

    /// Loads a library and returns its name.
    pub fn load(&mut self, source: &[u8], replace: bool) -> Result<String, ReplyError> {
        let library = self.prepare(source, |name| !replace && self.libraries.contains_key(name))?;
        let name = library.name.clone();
        if let Err(error) = self.refuse_twice(&library, &[&name]) {
            self.state.forget(library.functions.values());
            return Err(error);
        }
        let replaced = self.libraries.insert(name.clone(), library);
        self.state.forget(replaced.iter().flat_map(|library| library.functions.values()));
        Ok(name)
    }

    pub fn delete(&mut self, name: &[u8]) -> Outcome {
        let found = std::str::from_utf8(name).ok().and_then(|name| self.libraries.remove(name));
        let library = found.ok_or(NO_LIBRARY)?;
        self.state.forget(library.functions.values());
        Ok(())
    }

    /// Serializes all libraries in the format that `restore` reads.
    pub fn dump(&self) -> Vec<u8> {
        payload::write(self.libraries.values().map(|library| library.source.as_slice()))
    }

    /// Restores the libraries of a payload atomically: if one fails, nothing changes.
    pub fn restore(&mut self, payload: &[u8], policy: Policy) -> Outcome {
        let mut restored: Vec<Library> = Vec::new();
        let outcome = self.restore_into(&mut restored, payload, policy);
        let gone = match outcome {
            Err(_) => restored,
            Ok(()) => {
                let mut gone = Vec::new();
                if policy == Policy::Flush {
                    gone.extend(std::mem::take(&mut self.libraries).into_values());
                }
                let added = restored.into_iter().map(|library| (library.name.clone(), library));
                gone.extend(added.filter_map(|(name, library)| self.libraries.insert(name, library)));
                gone
            }
        };
        self.state.forget(gone.iter().flat_map(|library| library.functions.values()));
        outcome
    }

    /// Loads a payload's libraries into `restored` without installing them, and checks for conflicts under
    /// `policy`.
    fn restore_into(&self, restored: &mut Vec<Library>, payload: &[u8], policy: Policy) -> Outcome {
        for source in payload::read(payload)? {
            let library =
                self.prepare(&source, |name| restored.iter().any(|library| library.name == name))?;
            let outcome = refuse_shared(&library, restored.iter());
            restored.push(library);
            outcome?;
        }
        let names: Vec<&str> = restored.iter().map(|library| library.name.as_str()).collect();
        if policy == Policy::Append
            && let Some(name) = names.iter().find(|name| self.libraries.contains_key(**name))
        {
            return Err(ReplyError::text(format!("Library {name} already exists"))
                .caused_by(Cause::DuplicateFunction));
        }
        if policy == Policy::Flush {
            return Ok(());
        }
        restored.iter().try_for_each(|library| self.refuse_twice(library, &names))
    }

    /// Finds a function by name, ignoring case.
    pub fn find(&self, name: &[u8]) -> Option<&Registered> {
        let named = |function: &&Registered| function.name.as_bytes().eq_ignore_ascii_case(name);
        self.libraries.values().find_map(|library| library.functions.values().find(named))
    }

    /// Calls a function.
    pub fn run(
        &self,
        function: &Registered,
        (keys, arguments): (Args<'_>, Args<'_>),
        host: &mut dyn Host,
        reply: &mut ReplyWriter,
    ) -> Outcome {
        let callee = Callee {
            function: (&self.state.callbacks, function.callback),
            lists: [Some(keys), Some(arguments)],
            are_globals: false,
            may_leave_traces: function.may_leave_traces,
        };
        self.state.machine.run(&function.name, callee, host, reply)
    }

    /// Fails if a function of `library` also exists in a library that is not being `replaced`.
    fn refuse_twice(&self, library: &Library, replaced: &[&str]) -> Outcome {
        refuse_shared(
            library,
            self.libraries.values().filter(|other| !replaced.contains(&other.name.as_str())),
        )
    }

    /// Runs a library's source so that it registers its functions. Fails first if its name `is_taken`.
    fn prepare(&self, source: &[u8], is_taken: impl Fn(&str) -> bool) -> Result<Library, ReplyError> {
        let line = shebang::of_library(source)?;
        let name =
            std::str::from_utf8(&line.name).ok().filter(|name| is_name(name.as_bytes())).ok_or(BAD_NAME)?;
        if !line.engine.eq_ignore_ascii_case(ENGINE.as_bytes()) {
            let engine = String::from_utf8_lossy(&line.engine);
            return Err(ReplyError::text(format!("Engine '{engine}' not found")));
        }
        if is_taken(name) {
            return Err(ReplyError::text(format!("Library '{name}' already exists"))
                .caused_by(Cause::DuplicateFunction));
        }
        let mut functions = self.register(line.code)?;
        let may_leave_traces = sandbox::may_leave_traces(line.code);
        functions.values_mut().for_each(|function| function.may_leave_traces = may_leave_traces);
        if functions.is_empty() {
            return Err(ReplyError::err("No functions registered"));
        }
        Ok(Library { name: name.to_owned(), source: source.to_vec(), functions })
    }

    fn register(&self, code: &[u8]) -> Result<BTreeMap<String, Registered>, ReplyError> {
        let State { machine, loading_globals, loading, .. } = &self.state;
        let sandbox = &machine.sandbox;
        let function = sandbox.compile(code, "@user_function", self.is_for_client).map_err(|error| {
            let text = format!("Error compiling function: {}", sandbox::message(&error));
            heap::explain(sandbox.lua(), ReplyError::text(text))
        })?;
        let function = sandbox.lua().create_sequence_from([function]).map_err(sandbox::to_reply)?;
        sandbox.look_up_in(Some(loading_globals)).map_err(sandbox::to_reply)?;
        *loading.lock() = Some(BTreeMap::new());
        let outcome = {
            let _ending = self.running.begin_load();
            let callee = Callee {
                function: (&function, 1),
                lists: [None; 2],
                are_globals: false,
                may_leave_traces: true,
            };
            sandbox.call(callee, |_| Ok(()))
        };
        let registered = loading.lock().take().unwrap_or_default();
        sandbox.look_up_in(None).map_err(sandbox::to_reply)?;
        if !matches!(outcome, Ok(Ok(()))) {
            self.state.forget(registered.values());
        }
        let text = match outcome {
            Ok(Ok(())) => return Ok(registered),
            Ok(Err(Value::Table(table))) => {
                table.raw_get::<mlua::LuaString>("err").ok().map(|text| text.to_string_lossy())
            }
            Ok(Err(_)) => None,
            Err(error) => Some(format!("ERR {}", sandbox::message(&error))),
        };
        let text = text.as_deref().unwrap_or("ERR unknown error");
        Err(ReplyError::text(format!("Error registering functions: {text}")))
    }
}

fn refuse_shared<'a>(library: &Library, others: impl Iterator<Item = &'a Library>) -> Outcome {
    for other in others {
        let there = |name: &&String| other.functions.keys().any(|other| other.eq_ignore_ascii_case(name));
        if let Some(name) = library.functions.keys().find(there) {
            return Err(ReplyError::text(format!("Function {name} already exists"))
                .caused_by(Cause::DuplicateFunction));
        }
    }
    Ok(())
}
