//! `os`, with `clock` as its only function. Lua's own `os` library is never loaded.

use std::time::Instant;

use mlua::{Lua, Result, Table};

use crate::library::add;

/// Builds the `os` table. `clock` returns monotonic seconds, because the CPU time of the process would
/// include the other threads.
///
/// The WAL and the replicas get the commands that a script calls and never run it again, so it may write what
/// it measures.
pub fn open(lua: &Lua) -> Result<Table> {
    let (table, opened) = (lua.create_table()?, Instant::now());
    add(lua, &table, "clock", move |args| args.stack.push_number(opened.elapsed().as_secs_f64()))?;
    Ok(table)
}
