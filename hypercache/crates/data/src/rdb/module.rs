//! Redis's encoding of module types: a type ID, tagged items, and an end mark.

use std::borrow::Cow;

use crate::rdb::Malformed;
use crate::rdb::Reader;
use crate::rdb::Writer;
use crate::rdb::filter;
use crate::rdb::json;
use crate::rdb::kind;
use crate::rdb::sketch;
use crate::value::Value;

/// The characters of type names, 6 bits each.
const DIGITS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
/// Bits of the encoding version, which follows the name in a type ID.
pub const VERSION_BITS: u32 = 10;

/// The tags of items. Redis writes signed integers with the tag `UNSIGNED` too.
pub const END: u64 = 0;
pub const SIGNED: u64 = 1;
pub const UNSIGNED: u64 = 2;
pub const FLOAT: u64 = 3;
pub const DOUBLE: u64 = 4;
pub const STRING: u64 = 5;

pub const CORRUPT: Malformed = Malformed("corrupt module data");

/// The ID of one encoding version of a type.
pub const fn type_id(name: &[u8; 9], version: u64) -> u64 {
    let (mut number, mut at) = (0, 0);
    while at < name.len() {
        let mut digit = 0;
        while DIGITS[digit] != name[at] {
            digit += 1;
        }
        number = number << 6 | digit as u64;
        at += 1;
    }
    number << VERSION_BITS | version
}

/// The name in a type ID.
pub fn type_name(id: u64) -> String {
    let digit = |place: u32| char::from(DIGITS[(id >> (VERSION_BITS + 6 * place) & 0x3f) as usize]);
    (0..9).rev().map(digit).collect()
}

/// The name of the module type that comes next, unless this server can read it.
pub fn foreign_type(mut reader: Reader<'_>) -> Result<Option<String>, Malformed> {
    let id = reader.length()?;
    let is_known = filter::is_type(id) || json::is_type(id) || sketch::is_type(id);
    Ok((!is_known).then(|| type_name(id)))
}

/// Reads a value, from its type ID to its end mark.
pub fn read_value(reader: &mut Reader<'_>) -> Result<Value, Malformed> {
    match reader.length()? {
        id if filter::is_type(id) => filter::read(id, reader),
        id if json::is_type(id) => json::read(id, reader).map(Value::from),
        id if sketch::is_type(id) => sketch::read(id, reader).map(Value::from),
        _ => Err(Malformed("unknown module type")),
    }
}

/// Writes the RDB type and the type ID.
pub fn begin(id: u64, writer: &mut Writer) {
    writer.byte(kind::MODULE);
    writer.length(id);
}

pub fn write_unsigned(number: u64, writer: &mut Writer) {
    writer.length(UNSIGNED);
    writer.length(number);
}

pub fn write_double(number: f64, writer: &mut Writer) {
    writer.length(DOUBLE);
    writer.double(number);
}

pub fn write_string(string: &[u8], writer: &mut Writer) {
    writer.length(STRING);
    writer.string(string);
}

/// Writes the end mark.
pub fn end(writer: &mut Writer) {
    writer.length(END);
}

pub fn read_unsigned(reader: &mut Reader<'_>) -> Result<u64, Malformed> {
    read_tag(UNSIGNED, reader)?;
    reader.length()
}

pub fn read_double(reader: &mut Reader<'_>) -> Result<f64, Malformed> {
    read_tag(DOUBLE, reader)?;
    reader.double()
}

pub fn read_string<'a>(reader: &mut Reader<'a>) -> Result<Cow<'a, [u8]>, Malformed> {
    read_tag(STRING, reader)?;
    reader.string()
}

pub fn read_end(reader: &mut Reader<'_>) -> Result<(), Malformed> {
    read_tag(END, reader)
}

fn read_tag(expected: u64, reader: &mut Reader<'_>) -> Result<(), Malformed> {
    if reader.length()? == expected { Ok(()) } else { Err(CORRUPT) }
}

/// Skips the content of an item whose tag has been read.
pub fn skip_item(tag: u64, reader: &mut Reader<'_>) -> Result<(), Malformed> {
    match tag {
        SIGNED | UNSIGNED => reader.length().map(drop),
        FLOAT => reader.array::<4>().map(drop),
        DOUBLE => reader.array::<8>().map(drop),
        STRING => reader.skip_string(),
        _ => Err(CORRUPT),
    }
}
