//! Converts command replies to Lua values, and Lua values to replies.

use hypercache_command::error::REPLY_TOO_LONG;
use hypercache_data::value::number;
use hypercache_resp::{Protocol, ReplyWriter};
use mlua::{Result, Value};

use crate::heap;
use crate::library::NESTING_MAX;
use crate::stack::{Entries, Item, Stack};

/// Up to this length, `write_table` scans a list instead of looking up each tag.
const SHORT_LIST: usize = 16;

/// Formats a number as a command argument. Integers get no point or exponent; other numbers get the shortest
/// form that round-trips.
pub fn number_text(number: f64) -> String {
    const WHOLE_MAX: f64 = (i64::MAX / 2) as f64;
    if number.fract() == 0.0 && number.abs() <= WHOLE_MAX {
        return (number as i64).to_string();
    }
    if number.is_nan() {
        return "nan".to_owned();
    }
    if number.is_infinite() {
        return if number > 0.0 { "inf" } else { "-inf" }.to_owned();
    }
    let shortest = format!("{:e}", number.abs());
    let (mantissa, exponent) = shortest.split_once('e').unwrap_or((&shortest, "0"));
    let digits = mantissa.replace('.', "");
    let exponent: i32 = exponent.parse().unwrap_or(0);
    let sign = if number < 0.0 { "-" } else { "" };
    let count = i32::try_from(digits.len()).unwrap_or(i32::MAX);
    let scale = exponent - (count - 1);
    if scale >= 0 && exponent.abs() < count + 7 {
        return format!("{sign}{digits}{}", "0".repeat(scale.unsigned_abs() as usize));
    }
    if scale < 0 && (scale > -7 || exponent.abs() < 4) {
        return format!("{sign}{:.*}", scale.unsigned_abs() as usize, number.abs());
    }
    let point = if count > 1 { format!("{}.{}", &digits[..1], &digits[1..]) } else { digits };
    let exponent_sign = if exponent < 0 { '-' } else { '+' };
    format!("{sign}{point}e{exponent_sign}{}", exponent.abs())
}

/// Pushes a table with a single string field.
pub fn push_tagged(stack: &mut Stack<'_>, field: &str, text: &[u8]) -> Result<()> {
    stack.push_table(0, 1)?;
    add_string(stack, field, text)
}

fn add_string(stack: &mut Stack<'_>, field: &str, text: &[u8]) -> Result<()> {
    stack.push_string(field)?;
    stack.push_string(text)?;
    stack.set_field().map(drop)
}

/// Pushes the table that represents an error reply. `text` begins with the error code.
pub fn push_error(stack: &mut Stack<'_>, text: &[u8]) -> Result<()> {
    push_tagged(stack, "err", text)?;
    stack.push_string("ignore_error_stats_update")?;
    stack.push(true)?;
    stack.set_field().map(drop)
}

/// Converts a reply that this server wrote to a Lua value, and pushes it.
pub fn to_lua(stack: &mut Stack<'_>, reply: &[u8]) -> Result<()> {
    Reader { stack, rest: reply }.value()
}

struct Reader<'a, 'lua> {
    stack: &'a mut Stack<'lua>,
    rest: &'a [u8],
}

impl<'a> Reader<'a, '_> {
    fn line(&mut self) -> &'a [u8] {
        let end = memchr::memchr(b'\r', self.rest).unwrap_or(self.rest.len());
        let (line, rest) = self.rest.split_at(end);
        self.rest = rest.get(2..).unwrap_or_default();
        line
    }

    fn string(&mut self, length: usize) -> &'a [u8] {
        let (text, rest) = self.rest.split_at(length.min(self.rest.len()));
        self.rest = rest.get(2..).unwrap_or_default();
        text
    }

    /// Pushes a table with a single field, whose value `push` pushes.
    fn with(&mut self, field: &str, push: impl FnOnce(&mut Self) -> Result<()>) -> Result<()> {
        self.stack.push_table(0, 1)?;
        self.stack.push_string(field)?;
        push(self)?;
        self.stack.set_field().map(drop)
    }

    fn value(&mut self) -> Result<()> {
        let Some((mark, rest)) = self.rest.split_first() else { return self.stack.push(Value::Nil) };
        self.rest = rest;
        let line = self.line();
        let number = number::decimal(line);
        match (mark, number.and_then(|count| usize::try_from(count).ok())) {
            (b':', _) => self.stack.push_number(number.unwrap_or_default() as f64),
            (b'$', Some(length)) => {
                let text = self.string(length);
                self.stack.push_string(text)
            }
            (b'$' | b'*', None) => self.stack.push(false),
            (b'+', _) => push_tagged(self.stack, "ok", line),
            (b'-', _) => push_error(self.stack, line),
            (b'*' | b'>', Some(count)) => self.array(count),
            (b'%', Some(count)) => self.with("map", |own| own.entries(count, Self::value)),
            (b'~', Some(count)) => self.with("set", |own| own.entries(count, |own| own.stack.push(true))),
            (b'#', _) => self.stack.push(line == b"t"),
            (b',', _) => {
                let number = String::from_utf8_lossy(line).parse().unwrap_or(f64::NAN);
                self.with("double", |own| own.stack.push_number(number))
            }
            (b'(', _) => push_tagged(self.stack, "big_number", line),
            (b'=', Some(length)) => self.with("verbatim_string", |own| own.verbatim(length)),
            _ => self.stack.push(Value::Nil),
        }
    }

    fn array(&mut self, count: usize) -> Result<()> {
        self.stack.push_table(count, 0)?;
        (1..=count).try_for_each(|index| {
            self.value()?;
            self.stack.set_element(index)
        })
    }

    /// Pushes a table whose keys are the next `count` values. `push` pushes the value for each key.
    fn entries(&mut self, count: usize, push: fn(&mut Self) -> Result<()>) -> Result<()> {
        self.stack.push_table(0, count)?;
        (0..count).try_for_each(|_| {
            self.value()?;
            push(self)?;
            if self.stack.set_field()? { Ok(()) } else { Err(mlua::Error::runtime("table index is nil")) }
        })
    }

    fn verbatim(&mut self, length: usize) -> Result<()> {
        let text = self.string(length);
        push_tagged(self.stack, "format", text.get(..3).unwrap_or_default())?;
        add_string(self.stack, "string", text.get(4..).unwrap_or_default())
    }
}

/// Writes a script's return value as a reply. `spoken` is the protocol version that the script selected.
/// Fails if `reply` reaches its limit.
pub fn from_lua(value: Item<'_>, spoken: Protocol, reply: &mut ReplyWriter) -> Result<()> {
    write(value, spoken, 0, reply)
}

fn write(value: Item<'_>, spoken: Protocol, depth: usize, reply: &mut ReplyWriter) -> Result<()> {
    // A table that contains itself twice would produce a practically unbounded reply.
    if reply.is_full() || !reply.admits(0) {
        return Err(mlua::Error::runtime(REPLY_TOO_LONG.text));
    }
    if depth > NESTING_MAX {
        reply.error("ERR", "reached lua stack limit");
        return Ok(());
    }
    match value {
        Item::String(text) => reply.bulk(text),
        Item::Boolean(truth) if spoken == Protocol::Resp3 => reply.boolean(truth),
        Item::Boolean(true) => reply.integer(1),
        Item::Number(number) => reply.integer(truncated(number)),
        Item::Table(table) => write_table(table, spoken, depth + 1, reply)?,
        _ => reply.null(),
    }
    Ok(())
}

/// Truncates a number to an integer. Out of range, the result is `i64::MIN`, as with a C cast on x86.
fn truncated(number: f64) -> i64 {
    const BEYOND: f64 = 9_223_372_036_854_775_808.0;
    if (-BEYOND..BEYOND).contains(&number) { number as i64 } else { i64::MIN }
}

/// The fields that make a table something other than a list, in the order in which Redis checks them.
const TAGS: [&str; 7] = ["err", "ok", "double", "big_number", "verbatim_string", "map", "set"];

fn write_table(table: Entries<'_>, spoken: Protocol, depth: usize, reply: &mut ReplyWriter) -> Result<()> {
    let mut count = table.border();
    // Scanning a short list is faster than looking up each tag.
    if count > SHORT_LIST || !table.is_list_of(count)? {
        for tag in TAGS {
            if table.field(tag, |value| write_tagged(tag, value, spoken, depth, reply))? {
                return Ok(());
            }
        }
        // The list ends at the first nil.
        count = 0;
        while table.element(count + 1, |value| Ok(!matches!(value, Item::Nil)))? {
            count += 1;
        }
    }
    reply.array(count);
    (1..=count).try_for_each(|index| table.element(index, |value| write(value, spoken, depth, reply)))
}

/// Writes the reply for a table that has `value` under one of the `TAGS`. Returns false if the value has the
/// wrong type for the tag.
fn write_tagged(
    tag: &str,
    value: Item<'_>,
    spoken: Protocol,
    depth: usize,
    reply: &mut ReplyWriter,
) -> Result<bool> {
    match (value, tag) {
        (Item::String(text), "err") => error(heap::message(text), reply),
        (Item::String(text), "ok") => reply.status(&one_line(text)),
        (Item::Number(number), "double") => reply.double(number),
        (Item::String(digits), "big_number") => reply.big_number(&one_line(digits)),
        (Item::Table(parts), "verbatim_string") => return write_verbatim(parts, reply),
        (Item::Table(map), "map") => {
            reply.map(map.count()?);
            return map.all(|key, value| {
                write(key, spoken, depth, reply)?;
                write(value, spoken, depth, reply).map(|()| true)
            });
        }
        (Item::Table(set), "set") => {
            reply.set(set.count()?);
            return set.all(|member, _| write(member, spoken, depth, reply).map(|()| true));
        }
        _ => return Ok(false),
    }
    Ok(true)
}

fn write_verbatim(parts: Entries<'_>, reply: &mut ReplyWriter) -> Result<bool> {
    parts.field("format", |format| {
        parts.field("string", |text| {
            let (Item::String(format), Item::String(text)) = (format, text) else { return Ok(false) };
            let mut letters = [b' '; 3];
            letters.iter_mut().zip(format).for_each(|(to, from)| *to = *from);
            reply.verbatim_bytes(letters, text);
            Ok(true)
        })
    })
}

/// Writes an error reply from text that begins with an error code.
pub fn error(text: &[u8], reply: &mut ReplyWriter) {
    let text = String::from_utf8_lossy(text);
    let (prefix, text) = text.split_once(' ').unwrap_or((&text, ""));
    reply.error(prefix, text);
}

fn one_line(text: &[u8]) -> Vec<u8> {
    text.iter().map(|byte| if matches!(byte, b'\r' | b'\n') { b' ' } else { *byte }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn number_arguments_are_formatted_as_in_redis() {
        for (number, text) in [
            (3.0, "3"),
            (-0.0, "0"),
            (1e15, "1000000000000000"),
            (0.1, "0.1"),
            (-1.5, "-1.5"),
            (1e30, "1e+30"),
            (1e19, "1e+19"),
            (12_345_678_901_234e6, "12345678901234000000"),
            (1e-7, "1e-7"),
            (0.001_234, "0.001234"),
            (1.25e-9, "1.25e-9"),
            (123.456, "123.456"),
            (f64::INFINITY, "inf"),
        ] {
            assert_eq!(number_text(number), text);
        }
    }

    #[test]
    fn out_of_range_numbers_become_the_minimum_integer() {
        assert_eq!([truncated(3.99), truncated(-3.99)], [3, -3]);
        assert_eq!([truncated(f64::NAN), truncated(1e30), truncated(-1e30)], [i64::MIN; 3]);
    }
}
