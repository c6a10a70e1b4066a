//! `cmsgpack`: MessagePack encoding and decoding, compatible with lua-cmsgpack.

mod pack;
mod unpack;

use mlua::{Lua, Result, Table};

use crate::arguments::Arguments;
use crate::library::add;

/// Builds the `cmsgpack` table.
pub fn open(lua: &Lua) -> Result<Table> {
    let table = lua.create_table()?;
    add(lua, &table, "pack", pack)?;
    add(lua, &table, "unpack", |args| unpack::unpack(args, None, 0))?;
    add(lua, &table, "unpack_one", |args| {
        let offset = args.integer_or(1, 0)?;
        unpack::unpack(args, Some(1), offset)
    })?;
    add(lua, &table, "unpack_limit", |args| {
        let (limit, offset) = (args.integer(1)?, args.integer_or(2, 0)?);
        // With a limit and an offset of 0, this behaves like `unpack` and returns no offset.
        let limit = (limit != 0 || offset != 0).then_some(limit);
        unpack::unpack(args, limit, offset)
    })?;
    table.raw_set("_NAME", "cmsgpack")?;
    table.raw_set("_VERSION", "lua-cmsgpack 0.4.0")?;
    table.raw_set("_COPYRIGHT", "Copyright (C) 2012, Salvatore Sanfilippo")?;
    table.raw_set("_DESCRIPTION", "MessagePack C implementation for Lua")?;
    Ok(table)
}

fn pack(args: &mut Arguments<'_, '_>) -> Result<()> {
    if args.len() == 0 {
        return Err(args.fail("bad argument #0 to 'pack' (MessagePack pack needs input.)"));
    }
    let mut packed = Vec::with_capacity(128);
    (0..args.len()).try_for_each(|index| pack::pack(args.value(index), 0, &mut packed))?;
    args.stack.push_string(packed)
}

#[cfg(test)]
mod tests;
