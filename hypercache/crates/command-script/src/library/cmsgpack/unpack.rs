//! Decodes MessagePack into Lua values.

use mlua::{Result, Value};

use crate::arguments::Arguments;
use crate::library::NESTING_MAX;
use crate::stack::Stack;

/// The maximum number of results of one call. It leaves some of the call's stack slots free.
const RESULTS_MAX: usize = 7000;

/// Why a value cannot be read.
#[derive(derive_more::From)]
enum UnpackError {
    Missing,
    Format,
    Nesting,
    #[from]
    Lua(mlua::Error),
}

type Read<T> = std::result::Result<T, UnpackError>;

struct Reader<'a, 'lua> {
    stack: &'a mut Stack<'lua>,
    rest: &'a [u8],
    depth: usize,
}

/// Decodes the values in the first argument, starting at `offset`. With a `limit`, pushes the next offset and
/// then at most that many values.
pub fn unpack(args: &mut Arguments<'_, '_>, limit: Option<i64>, offset: i64) -> Result<()> {
    let data = args.string(0)?;
    let (Ok(from), Ok(count)) = (usize::try_from(offset), usize::try_from(limit.unwrap_or(i64::MAX))) else {
        return Err(args.fail(format!(
            "Invalid request to unpack with offset of {} and limit of {}.",
            offset as i32,
            data.len() as i32
        )));
    };
    let mut rest = data
        .get(from..)
        .ok_or_else(|| args.fail(format!("Start offset {from} greater than input length {}.", data.len())))?;
    while !rest.is_empty() && args.stack.pushed() < count {
        if args.stack.pushed() >= RESULTS_MAX {
            return Err(args.fail(TOO_MANY));
        }
        let mut reader = Reader { stack: args.stack, rest, depth: 0 };
        let read = reader.value();
        rest = &data[data.len() - reader.rest.len()..];
        read.map_err(|error| match error {
            UnpackError::Missing => args.fail("Missing bytes in input."),
            UnpackError::Format => args.fail("Bad data format in input."),
            UnpackError::Nesting => args.fail(TOO_MANY),
            UnpackError::Lua(error) => error,
        })?;
    }
    if limit.is_some() {
        args.stack.push_number(if rest.is_empty() { -1.0 } else { (data.len() - rest.len()) as f64 })?;
        args.stack.rotate();
    }
    Ok(())
}

const TOO_MANY: &str =
    "stack overflow (too many return values at once; use unpack_one or unpack_limit instead.)";

impl<'a> Reader<'a, '_> {
    fn take(&mut self, count: usize) -> Read<&'a [u8]> {
        let (taken, rest) = self.rest.split_at_checked(count).ok_or(UnpackError::Missing)?;
        self.rest = rest;
        Ok(taken)
    }

    fn array<const N: usize>(&mut self) -> Read<[u8; N]> {
        Ok(self.take(N)?.try_into().expect("so many were taken"))
    }

    fn length(&mut self, bytes: usize) -> Read<usize> {
        Ok(self.take(bytes)?.iter().fold(0, |length, byte| length << 8 | usize::from(*byte)))
    }

    /// Pushes the next value.
    fn value(&mut self) -> Read<()> {
        let mark = self.take(1)?[0];
        let number = match mark {
            0x00..=0x7f => f64::from(mark),
            0xe0..=0xff => f64::from(mark.cast_signed()),
            0xcc => f64::from(self.array::<1>()?[0]),
            0xcd => f64::from(u16::from_be_bytes(self.array()?)),
            0xce => f64::from(u32::from_be_bytes(self.array()?)),
            0xcf => u64::from_be_bytes(self.array()?) as f64,
            0xd0 => f64::from(i8::from_be_bytes(self.array()?)),
            0xd1 => f64::from(i16::from_be_bytes(self.array()?)),
            0xd2 => f64::from(i32::from_be_bytes(self.array()?)),
            0xd3 => i64::from_be_bytes(self.array()?) as f64,
            0xca => f64::from(f32::from_be_bytes(self.array()?)),
            0xcb => f64::from_be_bytes(self.array()?),
            _ => return self.other(mark),
        };
        Ok(self.stack.push_number(number)?)
    }

    fn other(&mut self, mark: u8) -> Read<()> {
        match mark {
            0xc0 => Ok(self.stack.push(Value::Nil)?),
            0xc2 | 0xc3 => Ok(self.stack.push(mark == 0xc3)?),
            0xa0..=0xbf => self.string(usize::from(mark & 0x1f)),
            0xd9 => self.length(1).and_then(|length| self.string(length)),
            0xda => self.length(2).and_then(|length| self.string(length)),
            0xdb => self.length(4).and_then(|length| self.string(length)),
            0x90..=0x9f => self.list(usize::from(mark & 0xf)),
            0xdc => self.length(2).and_then(|length| self.list(length)),
            0xdd => self.length(4).and_then(|length| self.list(length)),
            0x80..=0x8f => self.map(usize::from(mark & 0xf)),
            0xde => self.length(2).and_then(|length| self.map(length)),
            0xdf => self.length(4).and_then(|length| self.map(length)),
            _ => Err(UnpackError::Format),
        }
    }

    fn string(&mut self, length: usize) -> Read<()> {
        let bytes = self.take(length)?;
        Ok(self.stack.push_string(bytes)?)
    }

    fn descend(&mut self) -> Read<()> {
        self.depth += 1;
        if self.depth > NESTING_MAX { Err(UnpackError::Nesting) } else { Ok(()) }
    }

    fn list(&mut self, length: usize) -> Read<()> {
        self.descend()?;
        // The length is untrusted, so the table grows only as elements are decoded.
        self.stack.push_table(length.min(16), 0)?;
        for index in 1..=length {
            self.value()?;
            self.stack.set_element(index)?;
        }
        self.depth -= 1;
        Ok(())
    }

    fn map(&mut self, length: usize) -> Read<()> {
        self.descend()?;
        self.stack.push_table(0, 0)?;
        for _ in 0..length {
            self.value()?;
            self.value()?;
            if !self.stack.set_field()? {
                return Err(UnpackError::Format);
            }
        }
        self.depth -= 1;
        Ok(())
    }
}
