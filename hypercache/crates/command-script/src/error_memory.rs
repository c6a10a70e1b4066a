//! Accounts for the memory of errors raised in Rust.
//!
//! Lua sees such an error as a small userdata, whatever the length of its message and traceback. A script
//! that catches large errors in a loop would exhaust the node's memory long before Lua's own accounting
//! starts a collection.

use mlua::{Error, Lua, Result};

use crate::fault::Fault;

/// Errors may always hold this many bytes before they force a collection.
const BYTES_MIN: usize = 32 << 20;

/// Bytes held by the errors seen since the last forced collection.
struct Held(usize);

/// Records a caught error. Collects garbage when errors hold more memory than the state does, which keeps the
/// cost proportional.
pub fn record(lua: &Lua, error: &Error) -> Result<()> {
    let held = lua.remove_app_data::<Held>().map_or(0, |held| held.0) + bytes(error);
    if held > BYTES_MIN.max(lua.used_memory()) {
        return lua.gc_collect();
    }
    lua.set_app_data(Held(held));
    Ok(())
}

fn bytes(error: &Error) -> usize {
    match error {
        Error::CallbackError { traceback, cause } => traceback.len() + bytes(cause),
        Error::RuntimeError(text) => text.len(),
        other => match other.downcast_ref::<Fault>() {
            Some(Fault::Text(text) | Fault::Reply(text)) => text.len(),
            _ => 0,
        },
    }
}
