//! The libraries that scripts find beside Lua's own.

pub mod bit;
pub mod cjson;
pub mod cmsgpack;
pub mod random;
pub mod structs;

use mlua::Function;
use mlua::Lua;
use mlua::MultiValue;
use mlua::Result;
use mlua::Table;
use mlua::Value;

use crate::script::arguments::Arguments;

/// How deep data may be nested that our libraries read or write: their functions call themselves for each level.
pub const NESTING_MAX: usize = 2000;

/// Arguments that one call may have: a state has handles for 8000 values at a time, and some are needed to go on.
const ARGUMENTS_MAX: usize = 7900;

/// Adds a function to a library.
pub fn add<F>(lua: &Lua, table: &Table, name: &'static str, function: F) -> Result<()>
where
    F: Fn(&Lua, Arguments<'_>) -> Result<MultiValue> + 'static,
{
    table.raw_set(name, native(lua, name, function)?)
}

/// A function of ours that scripts may call.
pub fn native<F>(lua: &Lua, name: &'static str, function: F) -> Result<Function>
where
    F: Fn(&Lua, Arguments<'_>) -> Result<MultiValue> + 'static,
{
    lua.create_function(move |lua, values: MultiValue| {
        let args = Arguments::new(lua, name, values);
        if args.len() > ARGUMENTS_MAX { Err(args.fail("too many arguments")) } else { function(lua, args) }
    })
}

/// Bytes whose values take a few megabytes at the most.
const FEW_BYTES: usize = 64 * 1024;

/// Makes values of so many bytes; of few without the limit for memory, unless that is reached: under it each takes several times as long.
pub fn values_of<R>(lua: &Lua, bytes: usize, make: impl FnOnce() -> Result<R>) -> Result<R> {
    let limit = lua.set_memory_limit(0)?;
    if bytes > FEW_BYTES || lua.used_memory() >= limit {
        lua.set_memory_limit(limit)?;
    }
    let made = make();
    lua.set_memory_limit(limit)?;
    made
}

/// Whether a table has the elements from 1 to `count` and nothing else.
pub fn is_list_of(table: &Table, count: usize) -> Result<bool> {
    let (mut found, mut all_within) = (0, true);
    // A value that is read as a truth needs no handle.
    table.for_each(|key: Value, _: bool| {
        found += 1;
        all_within &= key.as_usize().is_some_and(|index| (1..=count).contains(&index));
        Ok(())
    })?;
    Ok(all_within && found == count)
}

/// Bytes as the single result.
pub fn one_string(bytes: &[u8], lua: &Lua) -> Result<MultiValue> {
    one(values_of(lua, bytes.len(), || lua.create_string(bytes))?, lua)
}

/// A single result.
pub fn one(value: impl mlua::IntoLua, lua: &Lua) -> Result<MultiValue> {
    Ok(MultiValue::from_iter([value.into_lua(lua)?]))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A script can keep what it is given without asking for memory itself.
    #[test]
    fn values_of_few_bytes_do_not_add_up_beyond_the_limit() {
        let lua = Lua::new();
        lua.set_memory_limit(1 << 20).unwrap();
        let make = || values_of(&lua, 1000, || lua.create_table_with_capacity(1000, 0)).ok();
        let kept: Vec<Table> = std::iter::from_fn(make).take(1000).collect();
        assert!((10..100).contains(&kept.len()), "{}", kept.len());
        assert_eq!(lua.set_memory_limit(0).unwrap(), 1 << 20);
    }
}
