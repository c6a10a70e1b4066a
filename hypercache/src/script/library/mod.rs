//! The libraries that scripts find beside Lua's own.

pub mod bit;
pub mod cjson;
pub mod cmsgpack;
pub mod os;
pub mod random;
pub mod structs;

use mlua::Function;
use mlua::Lua;
use mlua::Result;
use mlua::Table;

use crate::script::arguments::Arguments;
use crate::script::stack::Stack;

/// How deep data may be nested that our libraries read or write: their functions call themselves for each level.
pub const NESTING_MAX: usize = 2000;

/// Longest text that our libraries write, in bytes: data that holds itself, or has gaps, may be short in memory and long as a text.
pub const TEXT_BYTES_MAX: usize = 512 << 20;

/// Arguments that one call may have: its stack has 8000 slots, and some are needed to go on.
pub const ARGUMENTS_MAX: usize = 7900;

/// Adds a function to a library.
pub fn add<F>(lua: &Lua, table: &Table, name: &'static str, function: F) -> Result<()>
where
    F: Fn(&mut Arguments<'_, '_>) -> Result<()> + 'static,
{
    table.raw_set(name, native(lua, name, function)?)
}

/// A function of ours that scripts may call. It returns what it has pushed.
pub fn native<F>(lua: &Lua, name: &'static str, function: F) -> Result<Function>
where
    F: Fn(&mut Arguments<'_, '_>) -> Result<()> + 'static,
{
    Stack::function(lua, move |stack| {
        let mut args = Arguments { stack, function: name };
        if args.len() > ARGUMENTS_MAX { Err(args.fail("too many arguments")) } else { function(&mut args) }
    })
}
