//! The libraries that scripts can use in addition to Lua's standard ones.

pub mod bit;
pub mod cjson;
pub mod cmsgpack;
pub mod os;
pub mod random;
pub mod structs;

use mlua::{Function, Lua, Result, Table};

use crate::arguments::Arguments;
use crate::stack::Stack;

/// The maximum nesting depth that these libraries encode or decode. They recurse once per level.
pub const NESTING_MAX: usize = 2000;

/// The maximum size of an encoder's output, in bytes. Cyclic or sparse data can be small in memory but huge
/// when encoded.
pub const TEXT_BYTES_MAX: usize = 512 << 20;

/// The maximum number of arguments of one call. Its stack has 8000 slots, and the function needs some of
/// them.
pub const ARGUMENTS_MAX: usize = 7900;

/// Adds a function to a library.
pub fn add<F>(lua: &Lua, table: &Table, name: &'static str, function: F) -> Result<()>
where
    F: Fn(&mut Arguments<'_, '_>) -> Result<()> + 'static,
{
    table.raw_set(name, native(lua, name, function)?)
}

/// Wraps a Rust function so that scripts can call it. The values that it pushes are its results.
pub fn native<F>(lua: &Lua, name: &'static str, function: F) -> Result<Function>
where
    F: Fn(&mut Arguments<'_, '_>) -> Result<()> + 'static,
{
    Stack::function(lua, move |stack| {
        let mut args = Arguments { stack, function: name };
        if args.len() > ARGUMENTS_MAX { Err(args.fail("too many arguments")) } else { function(&mut args) }
    })
}
