//! Encodes Lua values as JSON.

use mlua::Result;

use crate::arguments::Arguments;
use crate::heap;
use crate::library::cjson::{ARRAY_MARK, InvalidNumbers, Settings, number};
use crate::library::{NESTING_MAX, TEXT_BYTES_MAX};
use crate::stack::{Entries, Item};

/// The maximum array length. Every element of a sparse array is written, including the missing ones.
const ARRAY_MAX: f64 = 2_147_483_647.0;

struct Encoder<'a, 'lua> {
    args: &'a Arguments<'a, 'lua>,
    settings: &'a Settings,
    json: Vec<u8>,
}

/// Encodes the first argument.
pub fn encode(args: &Arguments<'_, '_>, settings: &Settings) -> Result<Vec<u8>> {
    let mut encoder = Encoder { args, settings, json: Vec::with_capacity(512) };
    encoder.value(args.value(0), 0)?;
    Ok(encoder.json)
}

impl Encoder<'_, '_> {
    fn value(&mut self, value: Item<'_>, depth: usize) -> Result<()> {
        heap::reserve(&mut self.json, 0)?;
        match value {
            Item::String(text) => self.string(text)?,
            Item::Number(number) => self.number(number)?,
            Item::Boolean(true) => self.json.extend_from_slice(b"true"),
            Item::Boolean(false) => self.json.extend_from_slice(b"false"),
            Item::Table(table) => self.table(table, depth + 1)?,
            Item::Nil | Item::Null => self.json.extend_from_slice(b"null"),
            Item::Other(_) => return Err(self.refused(value, "type not supported")),
        }
        if self.json.len() > TEXT_BYTES_MAX { Err(self.refused(value, "result too long")) } else { Ok(()) }
    }

    fn refused(&self, value: Item<'_>, why: &str) -> mlua::Error {
        self.args.fail(format!("Cannot serialise {}: {why}", value.type_name()))
    }

    fn table(&mut self, table: Entries<'_>, depth: usize) -> Result<()> {
        if depth > NESTING_MAX || depth as u64 > self.settings.encode_max_depth.unsigned_abs().into() {
            return Err(self.args.fail(format!("Cannot serialise, excessive nesting ({depth})")));
        }
        match self.array_length(table)? {
            Some(length) if length > 0 || table.is_marked(ARRAY_MARK)? => self.array(table, length, depth),
            _ => self.object(table, depth),
        }
    }

    /// The table's length as a JSON array, or `None` if it must be encoded as an object.
    fn array_length(&self, table: Entries<'_>) -> Result<Option<usize>> {
        let (mut longest, mut items) = (0.0_f64, 0_u64);
        let has_only_indices = table.all(|key, _| {
            let Item::Number(index) = key else { return Ok(false) };
            longest = longest.max(index);
            items += 1;
            Ok(index >= 1.0 && index.floor() == index)
        })?;
        if !has_only_indices {
            return Ok(None);
        }
        let (ratio, safe) = (self.settings.sparse_ratio, self.settings.sparse_safe);
        let sparse = ratio > 0 && longest > items as f64 * f64::from(ratio) && longest > f64::from(safe);
        if sparse && !self.settings.sparse_convert {
            return Err(self.args.fail("Cannot serialise table: excessively sparse array"));
        }
        if longest > ARRAY_MAX {
            return Ok(None);
        }
        Ok((!sparse).then_some(longest as usize))
    }

    fn array(&mut self, table: Entries<'_>, length: usize, depth: usize) -> Result<()> {
        self.json.push(b'[');
        for index in 1..=length {
            if index > 1 {
                self.json.push(b',');
            }
            table.element(index, |value| self.value(value, depth))?;
        }
        self.json.push(b']');
        Ok(())
    }

    fn object(&mut self, table: Entries<'_>, depth: usize) -> Result<()> {
        self.json.push(b'{');
        let begin = self.json.len();
        table.all(|key, value| {
            if self.json.len() > begin {
                self.json.push(b',');
            }
            match key {
                Item::String(text) => self.string(text)?,
                Item::Number(number) => self.quoted(number)?,
                key => return Err(self.refused(key, "table key must be a number or string")),
            }
            self.json.push(b':');
            self.value(value, depth).map(|()| true)
        })?;
        self.json.push(b'}');
        Ok(())
    }

    fn quoted(&mut self, number: f64) -> Result<()> {
        self.json.push(b'"');
        self.number(number)?;
        self.json.push(b'"');
        Ok(())
    }

    fn number(&mut self, value: f64) -> Result<()> {
        let digits = self.settings.number_precision.unsigned_abs();
        if let Some(whole) = number::whole(value, digits) {
            self.json.extend_from_slice(itoa::Buffer::new().format(whole).as_bytes());
            return Ok(());
        }
        let text = match self.settings.encode_invalid {
            _ if value.is_finite() => number::general(value, digits as usize),
            InvalidNumbers::Refused => {
                return Err(self.refused(Item::Number(value), "must not be NaN or Inf"));
            }
            InvalidNumbers::Null => "null".to_owned(),
            InvalidNumbers::Written if value.is_nan() => "nan".to_owned(),
            InvalidNumbers::Written => number::general(value, 14),
        };
        self.json.extend_from_slice(text.as_bytes());
        Ok(())
    }

    fn string(&mut self, text: &[u8]) -> Result<()> {
        heap::reserve(&mut self.json, text.len())?;
        self.json.push(b'"');
        for byte in text {
            match byte {
                b'"' => self.json.extend_from_slice(b"\\\""),
                b'\\' => self.json.extend_from_slice(b"\\\\"),
                b'/' => self.json.extend_from_slice(b"\\/"),
                0x08 => self.json.extend_from_slice(b"\\b"),
                b'\t' => self.json.extend_from_slice(b"\\t"),
                b'\n' => self.json.extend_from_slice(b"\\n"),
                0x0c => self.json.extend_from_slice(b"\\f"),
                b'\r' => self.json.extend_from_slice(b"\\r"),
                // These escapes grow a string sixfold. Stop at the limit; the caller reports it.
                0..0x20 | 0x7f if self.json.len() > TEXT_BYTES_MAX => break,
                0..0x20 | 0x7f => {
                    heap::reserve(&mut self.json, 0)?;
                    self.json.extend_from_slice(format!("\\u{byte:04x}").as_bytes());
                }
                byte => self.json.push(*byte),
            }
        }
        self.json.push(b'"');
        Ok(())
    }
}
