//! A sandboxed Lua state: scripts cannot access files, load modules or modify shared state.
//!
//! Lua 5.1 has no read-only tables, so scripts see a proxy for each table that they must not modify. A proxy
//! is an empty table whose protected metatable reads from the real table and rejects writes.

use std::any::Any;
use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::rc::Rc;

use hypercache_base::budget;
use hypercache_base::budget::BUDGET;
use hypercache_command::ReplyError;
use hypercache_resp::Args;
use mlua::chunk::ChunkMode;
use mlua::{Function, Lua, LuaOptions, MultiValue, Result, StdLib, Table, Value};

use crate::fault::Fault;
use crate::library::native;
use crate::stack::{Item, Stack, out_of_memory};
use crate::{error_memory, heap, library};

/// The memory limit of each Lua state, in bytes.
pub const MEMORY_BYTES_MAX: usize = 512 << 20;
/// A call that grows the state by more than this many bytes is followed by a garbage collection.
const GARBAGE_BYTES_MAX: usize = 32 << 20;

const READ_ONLY: &str = "Attempt to modify a readonly table";

/// The only globals through which a script can change the state itself: the `table` functions bypass
/// metatables, a thread's globals can be replaced, and the collector can be reconfigured. The other names
/// give indirect access to these.
const WAYS_TO_LEAVE_TRACES: [&[u8]; 7] =
    [b"table", b"_G", b"getfenv", b"setfenv", b"load", b"loadstring", b"collectgarbage"];

/// Splits source code into words. Every identifier in it is one of them.
pub fn words(source: &[u8]) -> impl Iterator<Item = &[u8]> {
    source.split(|byte| !byte.is_ascii_alphanumeric() && *byte != b'_')
}

/// Whether a script could modify the state that it shares with other scripts.
pub fn may_leave_traces(source: &[u8]) -> bool {
    words(source).any(|word| WAYS_TO_LEAVE_TRACES.contains(&word))
}

/// Whether a script could read this global.
pub fn may_read(source: &[u8], global: &[u8]) -> bool {
    may_leave_traces(source) || words(source).any(|word| word == global)
}

/// The standard Lua globals that scripts get unchanged.
const KEPT: &[&str] = &[
    "tostring",
    "getfenv",
    "setfenv",
    "next",
    "assert",
    "tonumber",
    "rawequal",
    "getmetatable",
    "type",
    "select",
    "unpack",
    "gcinfo",
    "ipairs",
    "_VERSION",
    "error",
];

/// A Lua state for scripts.
pub struct Sandbox {
    lua: Lua,
    /// The message handler, which converts an uncaught error to its final form.
    handler: Function,
    /// A native function's panic, held while Lua unwinds.
    panic: Panic,
    /// Undoes a script's changes to the shared state.
    tidy: Function,
    /// The real globals, which scripts cannot reach.
    globals: Table,
    /// The proxy for `globals`.
    visible: Table,
    /// Maps each proxy to its real table.
    frozen: Table,
    /// A list of all proxies.
    shown: Table,
    /// The table that `getmetatable` returns for a proxy.
    public_metatable: Table,
    baseline: heap::Baseline,
}

type Panic = Rc<Cell<Option<Box<dyn Any + Send>>>>;

/// A function to call, with its keys and arguments.
pub struct Callee<'a> {
    /// The table that holds the function, and its key there.
    pub function: (&'a Table, u64),
    /// The keys and the arguments. A list is `None` if the function cannot read it.
    pub lists: [Option<Args<'a>>; 2],
    /// Whether the lists are passed as the globals `KEYS` and `ARGV` instead of as parameters.
    pub are_globals: bool,
    /// Whether the function could modify the shared state, which is then cleaned up after the call.
    pub may_leave_traces: bool,
}

impl Sandbox {
    /// Creates a state. `alive` fails once the script must stop. `extend` can add globals before they become
    /// read-only.
    pub fn new(
        alive: impl Fn() -> std::result::Result<(), Fault> + 'static,
        extend: impl FnOnce(&Lua, &Table) -> Result<()>,
    ) -> Result<Self> {
        crate::stack::install_growth();
        let lua = Lua::new_with(
            StdLib::TABLE | StdLib::STRING | StdLib::MATH,
            LuaOptions::new().catch_rust_panics(false),
        )?;
        let native = lua.globals();
        let (globals, frozen) = (lua.create_table()?, lua.create_table()?);
        for name in KEPT {
            globals.raw_set(*name, native.raw_get::<Value>(*name)?)?;
        }
        let alive = self::native(&lua, "alive", move |_| alive().map_err(mlua::Error::external))?;
        let tidier = protected_calls(&lua, &native, &globals, alive)?;
        table_functions(&lua, &native, &globals, &frozen)?;
        let math: Table = native.raw_get("math")?;
        library::random::replace(&lua, &math)?;
        globals.raw_set("math", math)?;
        let string: Table = native.raw_get("string")?;
        globals.raw_set("string", &string)?;
        globals.raw_set("table", native.raw_get::<Table>("table")?)?;
        globals.raw_set("bit", library::bit::open(&lua)?)?;
        globals.raw_set("cjson", library::cjson::open(&lua)?)?;
        globals.raw_set("cmsgpack", library::cmsgpack::open(&lua)?)?;
        globals.raw_set("os", library::os::open(&lua)?)?;
        globals.raw_set("struct", library::structs::open(&lua)?)?;
        extend(&lua, &globals)?;
        let (visible, shown, public_metatable) =
            (lua.create_table()?, lua.create_table()?, lua.create_table()?);
        let (tidy, panic) = (tidier.call((&visible, &shown))?, Panic::default());
        let handler = handler(&lua, Rc::clone(&panic))?;
        let baseline = heap::Baseline::default();
        let sandbox =
            Self { baseline, handler, panic, tidy, visible, globals, frozen, shown, public_metatable, lua };
        let nothing = sandbox.lua.create_table()?;
        sandbox.refuse_missing(&nothing)?;
        sandbox.make_proxy(&sandbox.public_metatable, &nothing, Value::Boolean(false))?;
        sandbox.close(&string)?;
        Ok(sandbox)
    }

    pub fn lua(&self) -> &Lua {
        &self.lua
    }

    /// Gives the global `name` a second name.
    pub fn alias(&self, alias: &str, name: &str) -> Result<()> {
        self.globals.raw_set(alias, self.globals.raw_get::<Value>(name)?)
    }

    /// Compiles a script with the sandbox's globals as its environment. With `is_refusable`, the memory budget limits
    /// the compilation.
    pub fn compile(&self, source: &[u8], name: &str, is_refusable: bool) -> Result<Function> {
        let limit = heap::begin_compilation(self.lua.used_memory(), is_refusable);
        self.baseline.reset();
        // The lexer counts lines in an `int`.
        if source.len() > MEMORY_BYTES_MAX {
            return Err(out_of_memory());
        }
        let chunk = self.lua.load(source).set_name(name).set_mode(ChunkMode::Text);
        self.lua.set_memory_limit(limit)?;
        let compiled = chunk.set_environment(self.visible.clone()).into_function();
        self.lua.set_memory_limit(0)?;
        compiled
    }

    /// Resolves global names in `other` from now on, or in the real globals again if it is `None`.
    pub fn look_up_in(&self, other: Option<&Table>) -> Result<()> {
        let metatable = self.visible.metatable().expect("it was given one when the sandbox was made");
        metatable.raw_set("__index", other.unwrap_or(&self.globals))
    }

    /// Calls a function and passes its first result to `see`. If the function fails, the inner error is a
    /// table with `err`, and with `source` and `line` if they are known.
    pub fn call<R>(
        &self,
        callee: Callee<'_>,
        see: impl FnOnce(Item<'_>) -> Result<R>,
    ) -> Result<std::result::Result<R, Value>> {
        let Callee { function: (functions, number), lists, are_globals, may_leave_traces } = callee;
        let mut stack = Stack::outside(&self.lua);
        if are_globals {
            stack.push(&self.globals)?;
            for (name, list) in ["KEYS", "ARGV"].into_iter().zip(lists) {
                stack.push_string(name)?;
                push_list(&mut stack, list)?;
                stack.set_field()?;
            }
            stack.clear();
        }
        stack.push(&self.handler)?;
        stack.push_element(functions, number)?;
        if !are_globals {
            lists.into_iter().try_for_each(|list| push_list(&mut stack, list))?;
        }
        let before = self.lua.used_memory();
        let limit = heap::begin(before, if are_globals { before } else { self.baseline.follow(before) });
        let fault = stack.call(limit)?;
        // Lua starts its next collection when its memory has doubled, which the limit may prevent.
        let after = self.lua.used_memory();
        let is_large = after > (before + GARBAGE_BYTES_MAX).min(before.midpoint(limit))
            || fault.is_some() && after > MEMORY_BYTES_MAX / 2;
        if is_large {
            self.lua.gc_collect()?;
        }
        if may_leave_traces {
            self.tidy.call::<()>(())?;
        }
        if let Some(panic) = self.panic.take() {
            resume_unwind(panic);
        }
        let outcome = fault.map_or_else(|| see(stack.last()).map(Ok), |fault| Ok(Err(fault)));
        if is_large {
            drop(stack);
            self.collect()?;
        }
        outcome
    }

    /// Frees all garbage. Each collection only halves Lua's concatenation buffer.
    #[cold]
    fn collect(&self) -> Result<()> {
        loop {
            let before = self.lua.used_memory();
            self.lua.gc_collect()?;
            if before.saturating_sub(self.lua.used_memory()) < budget::BYTES_MIN {
                BUDGET.reclaim();
                return Ok(());
            }
        }
    }

    /// Returns a read-only proxy for `real`.
    pub fn freeze(&self, real: &Table) -> Result<Table> {
        let shown = self.lua.create_table()?;
        self.make_proxy(&shown, real, Value::Table(self.public_metatable.clone()))?;
        Ok(shown)
    }

    /// Makes reading a missing key of `real` an error.
    pub fn refuse_missing(&self, real: &Table) -> Result<()> {
        let metatable = self.lua.create_table()?;
        metatable.raw_set("__index", missing(&self.lua)?)?;
        real.set_metatable(Some(metatable))
    }

    /// Makes `shown` a read-only proxy for `real`. `getmetatable` returns `public_metatable` for it.
    fn make_proxy(&self, shown: &Table, real: &Table, public_metatable: Value) -> Result<()> {
        let metatable = self.lua.create_table()?;
        metatable.raw_set("__index", real)?;
        metatable
            .raw_set("__newindex", native(&self.lua, "__newindex", |args| Err(args.fail(READ_ONLY)))?)?;
        metatable.raw_set("__metatable", public_metatable)?;
        shown.set_metatable(Some(metatable))?;
        self.frozen.raw_set(shown, real)?;
        self.shown.raw_push(shown)
    }

    fn close(&self, string: &Table) -> Result<()> {
        for pair in self.globals.clone().pairs::<Value, Value>() {
            if let (key, Value::Table(table)) = pair? {
                self.globals.raw_set(key, self.freeze(&table)?)?;
            }
        }
        // String methods are looked up in the real table, but `getmetatable('')` leads only to the proxy.
        let methods = self.lua.create_table()?;
        methods.raw_set("__index", string)?;
        let public_metatable = self.lua.create_table()?;
        public_metatable.raw_set("__index", self.globals.raw_get::<Table>("string")?)?;
        methods.raw_set("__metatable", self.freeze(&public_metatable)?)?;
        self.lua.set_type_metatable::<mlua::LuaString>(Some(methods));
        self.globals.raw_set("_G", &self.visible)?;
        self.refuse_missing(&self.globals)?;
        self.make_proxy(&self.visible, &self.globals, Value::Table(self.public_metatable.clone()))?;
        self.lua.set_globals(self.visible.clone())
    }
}

/// Pushes the strings as a list, or nil for `None`.
fn push_list(stack: &mut Stack<'_>, strings: Option<Args<'_>>) -> Result<()> {
    let Some(strings) = strings else { return stack.push(Value::Nil) };
    stack.push_table(strings.len(), 0)?;
    strings.iter().zip(1..).try_for_each(|(string, index)| {
        stack.push_string(string)?;
        stack.set_element(index)
    })
}

/// Installs the prelude's replacements for the built-ins that make protected calls, load code or control the
/// collector. Returns the factory of the `tidy` function.
fn protected_calls(lua: &Lua, original: &Table, globals: &Table, alive: Function) -> Result<Function> {
    let coroutine: Table = original.raw_get("coroutine")?;
    let of = |table: &Table, name: &str| table.raw_get::<Value>(name);
    let (string, table): (Table, Table) = (original.raw_get("string")?, original.raw_get("table")?);
    let plain =
        native(lua, "plain", |args| args.stack.push(plain(args.stack.lua(), args.stack.handle(0)?)?))?;
    let arguments = (
        of(original, "pcall")?,
        of(original, "xpcall")?,
        of(&coroutine, "resume")?,
        of(original, "loadstring")?,
        plain,
        of(original, "type")?,
        of(original, "error")?,
        of(&table, "concat")?,
        of(&string, "byte")?,
        alive,
        of(original, "collectgarbage")?,
        of(original, "rawset")?,
        of(original, "setfenv")?,
        of(original, "next")?,
    );
    let prelude = lua.load(include_str!("prelude.lua")).set_name("=[C]").set_environment(lua.create_table()?);
    let (builtins, tidier): (Table, Function) = prelude.call(arguments)?;
    for name in ["pcall", "xpcall", "load", "loadstring", "collectgarbage"] {
        globals.raw_set(name, builtins.raw_get::<Function>(name)?)?;
    }
    coroutine.raw_set("resume", builtins.raw_get::<Function>("resume")?)?;
    globals.raw_set("coroutine", coroutine)?;
    Ok(tidier)
}

/// Installs proxy-aware versions of the built-ins that bypass or replace metatables.
fn table_functions(lua: &Lua, original: &Table, globals: &Table, frozen: &Table) -> Result<()> {
    let next: Function = original.raw_get("next")?;
    // One iterator serves all read-only tables and never returns the real table. A closure per call would hold a handle
    // until it is collected, and a state has only a few thousand handles.
    let (known, native_next) = (frozen.clone(), next.clone());
    let next_of_frozen = native(lua, "next", move |args| {
        let table = args.table(0)?;
        let real = known.raw_get::<Option<Table>>(&table)?.unwrap_or(table);
        let found: MultiValue = native_next.call((real, args.stack.handle(1)?))?;
        found.iter().try_for_each(|value| args.stack.push(value))
    })?;
    let known = frozen.clone();
    library::add(lua, globals, "pairs", move |args| {
        let table = args.table(0)?;
        args.stack.push(if known.raw_get::<Option<Table>>(&table)?.is_some() {
            &next_of_frozen
        } else {
            &next
        })?;
        args.stack.push(&table)?;
        args.stack.push(Value::Nil)
    })?;
    let known = frozen.clone();
    library::add(lua, globals, "rawget", move |args| {
        let table = args.table(0)?;
        let real = known.raw_get::<Option<Table>>(&table)?.unwrap_or(table);
        args.stack.push(real.raw_get::<Value>(args.stack.handle(1)?)?)
    })?;
    let known = frozen.clone();
    library::add(lua, globals, "rawset", move |args| {
        let table = args.table(0)?;
        if known.contains_key(&table)? {
            return Err(mlua::Error::external(Fault::Text(READ_ONLY.into())));
        }
        match args.stack.handle(1)? {
            Value::Nil => return Err(args.fail("table index is nil")),
            Value::Number(number) if number.is_nan() => return Err(args.fail("table index is NaN")),
            key => table.raw_set(key, args.stack.handle(2)?)?,
        }
        args.stack.push(&table)
    })?;
    let known = frozen.clone();
    library::add(lua, globals, "setmetatable", move |args| {
        let table = args.table(0)?;
        let metatable = match args.stack.handle(1)? {
            Value::Nil if args.len() > 1 => None,
            Value::Table(metatable) => Some(metatable),
            _ => return Err(args.refuse(1, "nil or table expected")),
        };
        if known.contains_key(&table)? {
            return Err(mlua::Error::external(Fault::Text(READ_ONLY.into())));
        }
        if let Some(present) = table.metatable()
            && !present.raw_get::<Value>("__metatable")?.is_nil()
        {
            return Err(args.fail("cannot change a protected metatable"));
        }
        table.set_metatable(metatable)?;
        args.stack.push(&table)
    })
}

/// The `__index` function that raises an error for an undefined name.
fn missing(lua: &Lua) -> Result<Function> {
    native(lua, "__index", |args| {
        let Some(name) = args.stack.text(1)?.map(String::from_utf8_lossy) else {
            return Err(args.fail("Second argument to luaProtectedTableError must be a string or number"));
        };
        Err(args.fail(format!("Script attempted to access nonexistent global variable '{name}'")))
    })
}

/// Converts an error from a native function to the value that a script sees. Other values are unchanged.
fn plain(lua: &Lua, value: Value) -> Result<Value> {
    let Value::Error(error) = value else { return Ok(value) };
    error_memory::record(lua, &error)?;
    match error.downcast_ref::<Fault>() {
        Some(Fault::Text(text)) => lua.create_string(text).map(Value::String),
        Some(Fault::Reply(text)) => error_table(lua, text).map(Value::Table),
        Some(fault) => Err(mlua::Error::external(fault.clone())),
        None => lua.create_string(message(&error)).map(Value::String),
    }
}

/// The message of an error that is not a `Fault`.
pub fn message(error: &mlua::Error) -> String {
    match error {
        mlua::Error::SyntaxError { message, .. } | mlua::Error::RuntimeError(message) => message.clone(),
        mlua::Error::MemoryError(_) => "not enough memory".to_owned(),
        mlua::Error::CallbackError { cause, .. } => message(cause),
        other => other.to_string(),
    }
}

/// The error reply for a failure of the Lua state.
pub fn to_reply(error: mlua::Error) -> ReplyError {
    ReplyError::relayed("ERR", message(&error))
}

/// Builds the message handler. It converts an uncaught error to its final form while the error's source
/// position is still known.
fn handler(lua: &Lua, panic: Panic) -> Result<Function> {
    native(lua, "handler", move |args| {
        // An error in this handler would invoke the handler again.
        let lua = args.stack.lua();
        args.stack.lift_limit()?;
        let raised = match catch_unwind(AssertUnwindSafe(|| args.stack.handle(0))) {
            Ok(raised) => raised?,
            Err(payload) => {
                panic.set(Some(payload));
                return Ok(());
            }
        };
        if let Value::Error(error) = &raised {
            error_memory::record(lua, error)?;
        }
        let table = match &raised {
            Value::Table(table) => table.clone(),
            Value::Error(error) => match error.downcast_ref::<Fault>() {
                Some(Fault::Reply(text)) => error_table(lua, text)?,
                Some(Fault::Text(text)) => error_table(lua, &[b"ERR ", text.as_slice()].concat())?,
                Some(Fault::Killed) => error_table(lua, b"ERR Script killed by user with SCRIPT KILL...")?,
                Some(_) => error_table(lua, b"ERR FUNCTION LOAD timeout")?,
                None => error_table(lua, format!("ERR {}", message(error)).as_bytes())?,
            },
            other => {
                let shown = lua.coerce_string(other.clone())?.map_or_else(
                    || other.to_string().unwrap_or_default().into_bytes(),
                    |text| heap::message(&text.as_bytes()).to_vec(),
                );
                error_table(lua, &[b"ERR ".as_slice(), &shown].concat())?
            }
        };
        if let Some((source, line)) = place(lua) {
            table.raw_set("source", source)?;
            table.raw_set("line", line)?;
        }
        args.stack.push(&table)
    })
}

fn error_table(lua: &Lua, text: &[u8]) -> Result<Table> {
    let table = lua.create_table()?;
    table.raw_set("err", lua.create_string(text)?)?;
    Ok(table)
}

/// The source and line of the function that raised the error, or of its caller if the function is native.
fn place(lua: &Lua) -> Option<(String, i64)> {
    let poll = |level| {
        lua.inspect_stack(level, |function| {
            let source = function.source();
            let line = function.current_line().and_then(|line| i64::try_from(line).ok()).unwrap_or(-1);
            (source.what == "C", source.source.unwrap_or_default().into_owned(), line)
        })
    };
    let (native, source, line) = poll(1)?;
    if !native {
        return Some((source, line));
    }
    poll(2).map(|(_, source, line)| (source, line))
}
