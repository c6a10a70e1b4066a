//! The arguments of a function that a script calls, with Lua's own errors where they are of the wrong kind.

use mlua::Error;
use mlua::Result;
use mlua::Table;
use mlua::Value;

use crate::script::fault;
use crate::script::stack::Item;
use crate::script::stack::Stack;

/// Arguments of one call.
pub struct Arguments<'s, 'lua> {
    /// Where they lie. What is pushed there is what the call returns.
    pub stack: &'s mut Stack<'lua>,
    /// The name of what was called.
    pub function: &'static str,
}

impl<'lua> Arguments<'_, 'lua> {
    /// How many there are.
    pub fn len(&self) -> usize {
        self.stack.given()
    }

    /// The argument at `index`, from 0; nil where there are not so many.
    pub fn value(&self, index: usize) -> Item<'_> {
        self.stack.argument(index)
    }

    /// Whether the argument at `index` is nil or missing.
    pub fn is_nil(&self, index: usize) -> bool {
        matches!(self.value(index), Item::Nil)
    }

    /// A handle for a table.
    pub fn table(&self, index: usize) -> Result<Table> {
        match self.stack.handle(index)? {
            Value::Table(table) => Ok(table),
            _ => Err(self.unexpected(index, "table")),
        }
    }

    /// A string, or a number as one.
    pub fn string(&self, index: usize) -> Result<&'lua [u8]> {
        self.stack.text(index)?.ok_or_else(|| self.unexpected(index, "string"))
    }

    /// A number, or a string that reads as one.
    pub fn number(&self, index: usize) -> Result<f64> {
        self.stack.number(index).ok_or_else(|| self.unexpected(index, "number"))
    }

    /// A number without its fraction.
    pub fn integer(&self, index: usize) -> Result<i64> {
        self.number(index).map(|number| number as i64)
    }

    /// As `integer`; `default` where there is none.
    pub fn integer_or(&self, index: usize, default: i64) -> Result<i64> {
        if self.is_nil(index) { Ok(default) } else { self.integer(index) }
    }

    /// The error that the argument at `index` is not of the `wanted` type.
    pub fn unexpected(&self, index: usize, wanted: &str) -> Error {
        let found = if index < self.len() { self.value(index).type_name() } else { "no value" };
        self.refuse(index, &format!("{wanted} expected, got {found}"))
    }

    /// The error that the argument at `index` will not do.
    pub fn refuse(&self, index: usize, why: &str) -> Error {
        self.fail(format!("bad argument #{} to '{}' ({why})", index + 1, self.function))
    }

    /// An error of the function.
    pub fn fail(&self, text: impl AsRef<[u8]>) -> Error {
        fault::text(self.stack.lua(), text)
    }
}
