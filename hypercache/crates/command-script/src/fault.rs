//! Errors that native functions raise inside Lua.
//!
//! The bindings can raise only Rust errors. Wherever a script can observe one, `sandbox` converts it to what
//! scripts expect: a string, or a table with an `err` field.

use std::fmt;

use mlua::{Error, Lua};

/// An error raised by a native function or the instruction hook.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fault {
    /// A message, including any source position. Scripts see a string.
    Text(Vec<u8>),
    /// An error reply, including its error code. Scripts see a table with an `err` field.
    Reply(Vec<u8>),
    /// The script was killed. It cannot catch this error.
    Killed,
    /// A library took too long to load. It cannot catch this error.
    LoadTimeout,
    /// The script is aborted so that it can run again on the script thread. It cannot catch this error.
    PutOff,
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Text(text) | Self::Reply(text) => f.write_str(&String::from_utf8_lossy(text)),
            Self::Killed => f.write_str("script killed"),
            Self::LoadTimeout => f.write_str("FUNCTION LOAD timeout"),
            Self::PutOff => f.write_str("script rescheduled on the script thread"),
        }
    }
}

impl std::error::Error for Fault {}

/// An error with this text, prefixed with the source position of the calling code.
pub fn text(lua: &Lua, text: impl AsRef<[u8]>) -> Error {
    let mut message = position(lua).into_bytes();
    message.extend_from_slice(text.as_ref());
    Error::external(Fault::Text(message))
}

/// An error reply. `text` must begin with the error code.
pub fn reply(text: impl AsRef<[u8]>) -> Error {
    Error::external(Fault::Reply(text.as_ref().to_vec()))
}

/// The calling code's position as Lua prefixes it to messages. Empty if the caller is not Lua code.
fn position(lua: &Lua) -> String {
    let place = lua.inspect_stack(1, |caller| {
        let line = caller.current_line()?;
        Some(format!("{}:{line}: ", caller.source().short_src.unwrap_or_default()))
    });
    place.flatten().unwrap_or_default()
}
