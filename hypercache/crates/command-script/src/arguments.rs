//! The arguments of a native function that a script calls, with Lua's own errors for wrong types.

use mlua::{Error, Result, Table, Value};

use crate::fault;
use crate::stack::{Item, Stack};

pub struct Arguments<'s, 'lua> {
    /// The stack that holds the arguments. Values pushed onto it become the call's results.
    pub stack: &'s mut Stack<'lua>,
    /// The name of the called function, for error messages.
    pub function: &'static str,
}

impl<'lua> Arguments<'_, 'lua> {
    pub fn len(&self) -> usize {
        self.stack.given()
    }

    /// The argument at the zero-based `index`, or nil if it is missing.
    pub fn value(&self, index: usize) -> Item<'_> {
        self.stack.argument(index)
    }

    /// Whether the argument at `index` is nil or missing.
    pub fn is_nil(&self, index: usize) -> bool {
        matches!(self.value(index), Item::Nil)
    }

    /// A handle to a table argument.
    pub fn table(&self, index: usize) -> Result<Table> {
        match self.stack.handle(index)? {
            Value::Table(table) => Ok(table),
            _ => Err(self.unexpected(index, "table")),
        }
    }

    /// A string argument. A number is converted.
    pub fn string(&self, index: usize) -> Result<&'lua [u8]> {
        self.stack.text(index)?.ok_or_else(|| self.unexpected(index, "string"))
    }

    /// A number argument. A numeric string is converted.
    pub fn number(&self, index: usize) -> Result<f64> {
        self.stack.number(index).ok_or_else(|| self.unexpected(index, "number"))
    }

    /// A number argument, truncated to an integer.
    pub fn integer(&self, index: usize) -> Result<i64> {
        self.number(index).map(|number| number as i64)
    }

    /// Like `integer`, but returns `default` if the argument is nil or missing.
    pub fn integer_or(&self, index: usize, default: i64) -> Result<i64> {
        if self.is_nil(index) { Ok(default) } else { self.integer(index) }
    }

    /// The error for an argument that is not of the `wanted` type.
    pub fn unexpected(&self, index: usize, wanted: &str) -> Error {
        let found = if index < self.len() { self.value(index).type_name() } else { "no value" };
        self.refuse(index, &format!("{wanted} expected, got {found}"))
    }

    /// Lua's "bad argument" error for the argument at `index`.
    pub fn refuse(&self, index: usize, why: &str) -> Error {
        self.fail(format!("bad argument #{} to '{}' ({why})", index + 1, self.function))
    }

    /// An error with the calling code's position before `text`.
    pub fn fail(&self, text: impl AsRef<[u8]>) -> Error {
        fault::text(self.stack.lua(), text)
    }
}
