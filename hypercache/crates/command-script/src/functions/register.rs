//! `redis.register_function`.

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use mlua::{Error, Function, Lua, Result, Table, Value};

use crate::functions::{BAD_NAME, Loading, Registered, is_name};
use crate::shebang::Flags;
use crate::track_record::TrackRecord;
use crate::{fault, library};

/// The total size of one library's function names and descriptions, in bytes. They are copied out of Lua and
/// its memory limit.
const METADATA_BYTES_MAX: usize = 64 << 20;

/// Adds `register_function` to the `redis` table that loading libraries see.
pub fn add(lua: &Lua, table: &Table, loading: &Loading, callbacks: &Table) -> Result<()> {
    let (loading, callbacks) = (Arc::clone(loading), callbacks.clone());
    let last = AtomicU64::new(0);
    let metadata_bytes = Cell::new(0);
    library::add(lua, table, "register_function", move |args| {
        let mut loading = loading.lock();
        let registered = loading
            .as_mut()
            .ok_or_else(|| refused("redis.register_function can only be called on FUNCTION LOAD command"))?;
        let (mut function, callback) = match args.len() {
            1 => named(args.stack.lua(), &args.stack.handle(0)?)?,
            2 => positional(args.stack.lua(), &args.stack.handle(0)?, args.stack.handle(1)?)?,
            _ => return Err(refused("wrong number of arguments to redis.register_function")),
        };
        if registered.contains_key(&function.name) {
            return Err(refused("Function already exists in the library"));
        }
        let before = if registered.is_empty() { 0 } else { metadata_bytes.get() };
        metadata_bytes.set(before + function.name.len() + function.description.as_ref().map_or(0, Vec::len));
        if metadata_bytes.get() > METADATA_BYTES_MAX {
            return Err(refused("the function names and descriptions of a library exceed 64 MiB"));
        }
        function.callback = last.fetch_add(1, Relaxed) + 1;
        callbacks.raw_set(function.callback, callback)?;
        registered.insert(function.name.clone(), function);
        Ok(())
    })
}

fn refused(text: &str) -> Error {
    fault::reply(format!("ERR {text}"))
}

fn text(lua: &Lua, value: &Value, refusal: &str) -> Result<Vec<u8>> {
    let text = match value {
        Value::String(_) | Value::Integer(_) | Value::Number(_) => lua.coerce_string(value.clone())?,
        _ => None,
    };
    text.map(|text| text.as_bytes().to_vec()).ok_or_else(|| refused(refusal))
}

fn registered(
    name: Vec<u8>,
    description: Option<Vec<u8>>,
    flags: Flags,
    callback: Function,
) -> Result<(Registered, Function)> {
    let name = String::from_utf8(name).ok().filter(|name| is_name(name.as_bytes()));
    let name = name.ok_or_else(|| refused(&BAD_NAME.text))?;
    let record = TrackRecord::default();
    Ok((Registered { name, description, flags, record, callback: 0, may_leave_traces: true }, callback))
}

fn positional(lua: &Lua, name: &Value, callback: Value) -> Result<(Registered, Function)> {
    let name = text(lua, name, "first argument to redis.register_function must be a string")?;
    let Value::Function(callback) = callback else {
        return Err(refused("second argument to redis.register_function must be a function"));
    };
    registered(name, None, Flags::default(), callback)
}

fn named(lua: &Lua, given: &Value) -> Result<(Registered, Function)> {
    let Value::Table(table) = given else {
        return Err(refused(
            "calling redis.register_function with a single argument is only applicable to Lua table (representing named arguments).",
        ));
    };
    let (mut name, mut description, mut callback, mut flags) = (None, None, None, Flags::default());
    for pair in table.pairs::<Value, Value>() {
        let (key, value) = pair?;
        let key = text(lua, &key, "named argument key given to redis.register_function is not a string")?;
        match key.to_ascii_lowercase().as_slice() {
            b"function_name" => {
                let refusal = "function_name argument given to redis.register_function must be a string";
                name = Some(text(lua, &value, refusal)?);
            }
            b"description" => {
                let refusal = "description argument given to redis.register_function must be a string";
                description = Some(text(lua, &value, refusal)?);
            }
            b"callback" => {
                let refusal = "callback argument given to redis.register_function must be a function";
                let Value::Function(function) = value else { return Err(refused(refusal)) };
                callback = Some(function);
            }
            b"flags" => flags = read_flags(&value)?,
            _ => return Err(refused("unknown argument given to redis.register_function")),
        }
    }
    let name = name.ok_or_else(|| refused("redis.register_function must get a function name argument"))?;
    let callback = callback.ok_or_else(|| refused("redis.register_function must get a callback argument"))?;
    registered(name, description, flags, callback)
}

fn read_flags(value: &Value) -> Result<Flags> {
    let Value::Table(list) = value else {
        return Err(refused(
            "flags argument to redis.register_function must be a table representing function flags",
        ));
    };
    let mut flags = Flags::default();
    for name in list.sequence_values::<Value>() {
        let flag = match name? {
            Value::String(name) => Flags::named_in_any_case(&name.as_bytes()),
            _ => None,
        };
        flags = flags.and(flag.ok_or_else(|| refused("unknown flag given"))?);
    }
    Ok(flags)
}
