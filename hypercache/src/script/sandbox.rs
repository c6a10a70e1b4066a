//! A Lua state in which scripts can do no harm: no files, no other modules, nothing shared that they could change.
//!
//! Lua 5.1 has no read-only tables. What scripts must not change stands in for the real table: an empty one whose
//! metatable reads from the real table and refuses to write, and which cannot be taken off.

use std::any::Any;
use std::cell::Cell;
use std::panic::AssertUnwindSafe;
use std::panic::catch_unwind;
use std::panic::resume_unwind;
use std::rc::Rc;

use mlua::Function;
use mlua::Lua;
use mlua::LuaOptions;
use mlua::MultiValue;
use mlua::Result;
use mlua::StdLib;
use mlua::Table;
use mlua::Value;
use mlua::chunk::ChunkMode;

use crate::budget;
use crate::budget::BUDGET;
use crate::resp::Args;
use crate::script::error_memory;
use crate::script::fault::Fault;
use crate::script::heap;
use crate::script::library;
use crate::script::library::native;
use crate::script::stack::Item;
use crate::script::stack::Stack;
use crate::script::stack::out_of_memory;

/// Memory that the state of scripts, or of functions, may take, in bytes.
pub const MEMORY_BYTES_MAX: usize = 512 << 20;
/// What one call may add to that, in bytes, without garbage being collected after it.
const GARBAGE_BYTES_MAX: usize = 32 << 20;

const READ_ONLY: &str = "Attempt to modify a readonly table";

/// The only names by which a script gets at what changes the state itself: the functions on lists write past metatables, threads can get
/// other globals, and the collector takes orders.
const WAYS_TO_LEAVE_TRACES: [&[u8]; 7] =
    [b"table", b"_G", b"getfenv", b"setfenv", b"load", b"loadstring", b"collectgarbage"];

/// The words of a source: whatever stands in it by a name is one of them.
pub fn words(source: &[u8]) -> impl Iterator<Item = &[u8]> {
    source.split(|byte| !byte.is_ascii_alphanumeric() && *byte != b'_')
}

/// Whether a script may leave something behind in the state that others share.
pub fn may_leave_traces(source: &[u8]) -> bool {
    words(source).any(|word| WAYS_TO_LEAVE_TRACES.contains(&word))
}

/// Whether a script may look at a global of this name.
pub fn may_read(source: &[u8], global: &[u8]) -> bool {
    may_leave_traces(source) || words(source).any(|word| word == global)
}

/// Functions of Lua itself that are as scripts expect them.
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
    /// Gives an error that ends a script its final form.
    handler: Function,
    /// The panic of a function of ours, on its way through Lua.
    panic: Panic,
    /// Takes away what a script has left behind.
    tidy: Function,
    /// What names nobody declared are looked up in; scripts cannot reach it.
    globals: Table,
    /// What stands in for it.
    visible: Table,
    /// What stands in for something, and what it stands in for.
    frozen: Table,
    /// What stands in for something, as a list.
    shown: Table,
    /// What scripts get for the metatable of something that stands in.
    told: Table,
}

type Panic = Rc<Cell<Option<Box<dyn Any + Send>>>>;

/// A function that is to be called, and what it gets.
pub struct Callee<'a> {
    /// A table, and the number under which that has it.
    pub function: (&'a Table, u64),
    /// Its keys and what it gets besides, unless it has no use for them.
    pub lists: [Option<Args<'a>>; 2],
    /// It finds both lists as the globals `KEYS` and `ARGV`, and not as its arguments.
    pub are_globals: bool,
    /// Whether it may leave something behind in the state, which is taken away then.
    pub may_leave_traces: bool,
}

impl Sandbox {
    /// A fresh state; `alive` fails once a script is to end, and `extend` adds to the globals before they are closed.
    pub fn new(
        alive: impl Fn() -> std::result::Result<(), Fault> + 'static,
        extend: impl FnOnce(&Lua, &Table) -> Result<()>,
    ) -> Result<Self> {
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
        let (visible, shown, told) = (lua.create_table()?, lua.create_table()?, lua.create_table()?);
        let (tidy, panic) = (tidier.call((&visible, &shown))?, Panic::default());
        let handler = handler(&lua, Rc::clone(&panic))?;
        let sandbox = Self { handler, panic, tidy, visible, globals, frozen, shown, told, lua };
        let nothing = sandbox.lua.create_table()?;
        sandbox.refuse_missing(&nothing)?;
        sandbox.dress(&sandbox.told, &nothing, Value::Boolean(false))?;
        sandbox.close(&string)?;
        Ok(sandbox)
    }

    /// The state.
    pub fn lua(&self) -> &Lua {
        &self.lua
    }

    /// Gives the global `name` a second name.
    pub fn alias(&self, alias: &str, name: &str) -> Result<()> {
        self.globals.raw_set(alias, self.globals.raw_get::<Value>(name)?)
    }

    /// Compiles a script, which finds the globals of the sandbox.
    pub fn compile(&self, source: &[u8], name: &str) -> Result<Function> {
        // The lexer counts lines in an `int`.
        if source.len() > MEMORY_BYTES_MAX {
            return Err(out_of_memory());
        }
        let chunk = self.lua.load(source).set_name(name).set_mode(ChunkMode::Text);
        self.lua.set_memory_limit(MEMORY_BYTES_MAX)?;
        let compiled = chunk.set_environment(self.visible.clone()).into_function();
        self.lua.set_memory_limit(0)?;
        compiled
    }

    /// What names are looked up in from here on: another table than the globals, or they again.
    pub fn look_up_in(&self, other: Option<&Table>) -> Result<()> {
        let metatable = self.visible.metatable().expect("it was given one when the sandbox was made");
        metatable.raw_set("__index", other.unwrap_or(&self.globals))
    }

    /// Calls a function. What `see` makes of what it returns first, or what its error has become: a table with `err`, and with `source` and `line` where
    /// these are known.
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
        let limit = heap::begin(before);
        let fault = stack.call(limit)?;
        // Lua collects garbage again when its memory has doubled, which the limit may never let it do.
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

    /// A table in the place of `real` that reads as it and cannot be changed.
    pub fn freeze(&self, real: &Table) -> Result<Table> {
        let shown = self.lua.create_table()?;
        self.dress(&shown, real, Value::Table(self.told.clone()))?;
        Ok(shown)
    }

    /// Gives `real` a lookup of missing names that is an error.
    pub fn refuse_missing(&self, real: &Table) -> Result<()> {
        let metatable = self.lua.create_table()?;
        metatable.raw_set("__index", missing(&self.lua)?)?;
        real.set_metatable(Some(metatable))
    }

    /// Has `shown` stand in for `real`; `told` is what scripts get for its metatable.
    fn dress(&self, shown: &Table, real: &Table, told: Value) -> Result<()> {
        let metatable = self.lua.create_table()?;
        metatable.raw_set("__index", real)?;
        metatable
            .raw_set("__newindex", native(&self.lua, "__newindex", |args| Err(args.fail(READ_ONLY)))?)?;
        metatable.raw_set("__metatable", told)?;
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
        // Methods of strings are looked up in the real table; the way there ends at the frozen one.
        let methods = self.lua.create_table()?;
        methods.raw_set("__index", string)?;
        let told = self.lua.create_table()?;
        told.raw_set("__index", self.globals.raw_get::<Table>("string")?)?;
        methods.raw_set("__metatable", self.freeze(&told)?)?;
        self.lua.set_type_metatable::<mlua::LuaString>(Some(methods));
        self.globals.raw_set("_G", &self.visible)?;
        self.refuse_missing(&self.globals)?;
        self.dress(&self.visible, &self.globals, Value::Table(self.told.clone()))?;
        self.lua.set_globals(self.visible.clone())
    }
}

/// Pushes strings as a list; nil for none.
fn push_list(stack: &mut Stack<'_>, strings: Option<Args<'_>>) -> Result<()> {
    let Some(strings) = strings else { return stack.push(Value::Nil) };
    stack.push_table(strings.len(), 0)?;
    strings.iter().zip(1..).try_for_each(|(string, index)| {
        stack.push_string(string)?;
        stack.set_element(index)
    })
}

/// Functions of Lua that call others in protected mode, in our edition; and what makes the function that tidies up.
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

/// Functions of Lua that look behind metatables, in an edition that knows what is frozen.
fn table_functions(lua: &Lua, original: &Table, globals: &Table, frozen: &Table) -> Result<()> {
    let next: Function = original.raw_get("next")?;
    // One iterator serves all read-only tables and never returns the real one. A closure per call would hold a handle until it is
    // collected, and a state has only a few thousand handles.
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

/// What looks up names that do not exist.
fn missing(lua: &Lua) -> Result<Function> {
    native(lua, "__index", |args| {
        let Some(name) = args.stack.text(1)?.map(String::from_utf8_lossy) else {
            return Err(args.fail("Second argument to luaProtectedTableError must be a string or number"));
        };
        Err(args.fail(format!("Script attempted to access nonexistent global variable '{name}'")))
    })
}

/// What the script may see of an error that one of our functions raised; other values as they are.
fn plain(lua: &Lua, value: Value) -> Result<Value> {
    let Value::Error(error) = value else { return Ok(value) };
    error_memory::record(lua, &error)?;
    match error.downcast_ref::<Fault>() {
        Some(Fault::Text(text)) => lua.create_string(text).map(Value::String),
        Some(Fault::Reply(text)) => {
            let table = lua.create_table()?;
            table.raw_set("err", lua.create_string(text)?)?;
            Ok(Value::Table(table))
        }
        Some(fault) => Err(mlua::Error::external(fault.clone())),
        None => lua.create_string(message(&error)).map(Value::String),
    }
}

/// The text of an error that is not one of ours.
pub fn message(error: &mlua::Error) -> String {
    match error {
        mlua::Error::SyntaxError { message, .. } | mlua::Error::RuntimeError(message) => message.clone(),
        mlua::Error::MemoryError(_) => "not enough memory".to_owned(),
        mlua::Error::CallbackError { cause, .. } => message_of_cause(cause),
        other => other.to_string(),
    }
}

fn message_of_cause(cause: &mlua::Error) -> String {
    match cause {
        mlua::Error::CallbackError { cause, .. } => message_of_cause(cause),
        other => message(other),
    }
}

/// What gives an error that ends a script its final form, while it is still known where it was raised.
fn handler(lua: &Lua, panic: Panic) -> Result<Function> {
    native(lua, "handler", move |args| {
        // Whatever fails here is handed to this function again.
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
                Some(Fault::Reply(text)) => final_table(lua, text)?,
                Some(Fault::Text(text)) => final_table(lua, &[b"ERR ", text.as_slice()].concat())?,
                Some(fault) => final_table(lua, fault_text(fault).as_bytes())?,
                None => final_table(lua, format!("ERR {}", message(error)).as_bytes())?,
            },
            other => {
                let shown = lua.coerce_string(other.clone())?.map_or_else(
                    || other.to_string().unwrap_or_default().into_bytes(),
                    |text| heap::message(&text.as_bytes()).to_vec(),
                );
                final_table(lua, &[b"ERR ".as_slice(), &shown].concat())?
            }
        };
        if let Some((source, line)) = place(lua) {
            table.raw_set("source", source)?;
            table.raw_set("line", line)?;
        }
        args.stack.push(&table)
    })
}

fn fault_text(fault: &Fault) -> &'static str {
    match fault {
        Fault::Killed => "ERR Script killed by user with SCRIPT KILL...",
        _ => "ERR FUNCTION LOAD timeout",
    }
}

fn final_table(lua: &Lua, text: &[u8]) -> Result<Table> {
    let table = lua.create_table()?;
    table.raw_set("err", lua.create_string(text)?)?;
    Ok(table)
}

/// Source and line of the function that raised the error; of its caller where it is not written in Lua.
fn place(lua: &Lua) -> Option<(String, i64)> {
    let look = |level| {
        lua.inspect_stack(level, |function| {
            let source = function.source();
            let line = function.current_line().and_then(|line| i64::try_from(line).ok()).unwrap_or(-1);
            (source.what == "C", source.source.unwrap_or_default().into_owned(), line)
        })
    };
    let (native, source, line) = look(1)?;
    if !native {
        return Some((source, line));
    }
    look(2).map(|(_, source, line)| (source, line))
}
