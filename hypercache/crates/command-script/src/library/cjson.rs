//! `cjson`: JSON encoding and decoding, compatible with Lua CJSON 2.1, including its settings.

mod decode;
mod encode;
mod number;

use std::cell::RefCell;
use std::rc::Rc;

use mlua::{Lua, Result, Table, Value};

use crate::arguments::Arguments;
use crate::library::add;
use crate::stack::Item;

/// The metatable field that makes an empty table encode as `[]`.
const ARRAY_MARK: &str = "__is_cjson_array";

/// How to encode NaN and infinity, which JSON cannot represent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum InvalidNumbers {
    Refused,
    Written,
    Null,
}

/// The settings of one instance.
#[derive(Debug, Clone, Copy)]
struct Settings {
    sparse_convert: bool,
    sparse_ratio: i32,
    sparse_safe: i32,
    encode_max_depth: i32,
    decode_max_depth: i32,
    number_precision: i32,
    keep_buffer: bool,
    encode_invalid: InvalidNumbers,
    decode_invalid: bool,
    /// The metatable field that decoded arrays get, if any.
    array_mark: Option<&'static str>,
}

const DEFAULTS: Settings = Settings {
    sparse_convert: false,
    sparse_ratio: 2,
    sparse_safe: 10,
    encode_max_depth: 1000,
    decode_max_depth: 1000,
    number_precision: 14,
    keep_buffer: true,
    encode_invalid: InvalidNumbers::Refused,
    decode_invalid: true,
    array_mark: None,
};

/// Builds a `cjson` table with its own settings.
pub fn open(lua: &Lua) -> Result<Table> {
    let table = lua.create_table()?;
    let settings = Rc::new(RefCell::new(DEFAULTS));
    table.raw_set("null", Value::NULL)?;
    table.raw_set("_NAME", "cjson")?;
    table.raw_set("_VERSION", "2.1.0")?;
    let add_with_settings = |name, function: fn(&mut Arguments<'_, '_>, &mut Settings) -> Result<()>| {
        let settings = Rc::clone(&settings);
        add(lua, &table, name, move |args| function(args, &mut settings.borrow_mut()))
    };
    add_with_settings("encode", encode)?;
    add_with_settings("decode", decode)?;
    add(lua, &table, "new", |args| args.stack.push(open(args.stack.lua())?))?;
    add_with_settings("encode_sparse_array", encode_sparse_array)?;
    add_with_settings("encode_max_depth", |args, it| depth(args, &mut it.encode_max_depth))?;
    add_with_settings("decode_max_depth", |args, it| depth(args, &mut it.decode_max_depth))?;
    add_with_settings("encode_number_precision", encode_number_precision)?;
    add_with_settings("encode_keep_buffer", |args, it| switch_alone(args, &mut it.keep_buffer))?;
    add_with_settings("encode_invalid_numbers", encode_invalid_numbers)?;
    add_with_settings("decode_invalid_numbers", |args, it| switch_alone(args, &mut it.decode_invalid))?;
    add_with_settings("decode_array_with_array_mt", mark_arrays)?;
    Ok(table)
}

fn encode(args: &mut Arguments<'_, '_>, settings: &mut Settings) -> Result<()> {
    if args.len() != 1 {
        return Err(args.refuse(0, "expected 1 argument"));
    }
    let json = encode::encode(args, settings)?;
    args.stack.push_string(json)
}

fn decode(args: &mut Arguments<'_, '_>, settings: &mut Settings) -> Result<()> {
    if args.len() != 1 {
        return Err(args.refuse(0, "expected 1 argument"));
    }
    decode::decode(args, settings)
}

fn mark_arrays(args: &mut Arguments<'_, '_>, settings: &mut Settings) -> Result<()> {
    let mut is_on = settings.array_mark.is_some();
    switch_alone(args, &mut is_on)?;
    settings.array_mark = is_on.then_some(ARRAY_MARK);
    Ok(())
}

fn at_most(args: &Arguments<'_, '_>, count: usize) -> Result<()> {
    if args.len() > count { Err(args.refuse(count, "found too many arguments")) } else { Ok(()) }
}

/// Sets an integer setting from the argument at `index`, if there is one, and pushes the setting's value.
fn integer(args: &mut Arguments<'_, '_>, index: usize, setting: &mut i32, from: i32, to: i32) -> Result<()> {
    if !args.is_nil(index) {
        let wanted = args.integer(index)?;
        let fits = i32::try_from(wanted).ok().filter(|wanted| (from..=to).contains(wanted));
        *setting =
            fits.ok_or_else(|| args.refuse(0, &format!("expected integer between {from} and {to}")))?;
    }
    args.stack.push(*setting)
}

fn word(args: &Arguments<'_, '_>, index: usize, words: &[&str]) -> Result<usize> {
    let word = args.string(index)?;
    let found = words.iter().position(|known| known.as_bytes() == word);
    found.ok_or_else(|| args.refuse(index, &format!("invalid option '{}'", String::from_utf8_lossy(word))))
}

/// Like `integer`, for a boolean setting.
fn switch(args: &mut Arguments<'_, '_>, index: usize, setting: &mut bool) -> Result<()> {
    match args.value(index) {
        Item::Nil => {}
        Item::Boolean(on) => *setting = on,
        _ => *setting = word(args, index, &["off", "on"])? == 1,
    }
    args.stack.push(*setting)
}

fn switch_alone(args: &mut Arguments<'_, '_>, setting: &mut bool) -> Result<()> {
    at_most(args, 1)?;
    switch(args, 0, setting)
}

fn depth(args: &mut Arguments<'_, '_>, setting: &mut i32) -> Result<()> {
    at_most(args, 1)?;
    integer(args, 0, setting, 1, i32::MAX)
}

fn encode_number_precision(args: &mut Arguments<'_, '_>, settings: &mut Settings) -> Result<()> {
    at_most(args, 1)?;
    integer(args, 0, &mut settings.number_precision, 1, 14)
}

fn encode_sparse_array(args: &mut Arguments<'_, '_>, settings: &mut Settings) -> Result<()> {
    at_most(args, 3)?;
    switch(args, 0, &mut settings.sparse_convert)?;
    integer(args, 1, &mut settings.sparse_ratio, 0, i32::MAX)?;
    integer(args, 2, &mut settings.sparse_safe, 0, i32::MAX)
}

fn encode_invalid_numbers(args: &mut Arguments<'_, '_>, settings: &mut Settings) -> Result<()> {
    at_most(args, 1)?;
    settings.encode_invalid = match args.value(0) {
        Item::Nil => settings.encode_invalid,
        Item::Boolean(false) => InvalidNumbers::Refused,
        Item::Boolean(true) => InvalidNumbers::Written,
        _ => match word(args, 0, &["off", "on", "null"])? {
            0 => InvalidNumbers::Refused,
            1 => InvalidNumbers::Written,
            _ => InvalidNumbers::Null,
        },
    };
    match settings.encode_invalid {
        InvalidNumbers::Refused => args.stack.push(false),
        InvalidNumbers::Written => args.stack.push(true),
        InvalidNumbers::Null => args.stack.push_string("null"),
    }
}

#[cfg(test)]
mod tests;
