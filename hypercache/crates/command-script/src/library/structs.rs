//! `struct`: packs and unpacks binary data, with the formats of Roberto Ierusalimschy's library.

use mlua::{Lua, Result, Table};

use crate::arguments::Arguments;
use crate::heap;
use crate::library::{TEXT_BYTES_MAX, add};

/// The maximum size of an integer, in bytes.
const INTEGER_BYTES_MAX: usize = 32;
/// The alignment that `!` selects without a number.
const ALIGNMENT_DEFAULT: usize = 8;
/// The maximum number of results of one call. It leaves some of the call's stack slots free.
const RESULTS_MAX: usize = 7000;

/// Builds the `struct` table.
pub fn open(lua: &Lua) -> Result<Table> {
    let table = lua.create_table()?;
    add(lua, &table, "pack", pack)?;
    add(lua, &table, "unpack", unpack)?;
    add(lua, &table, "size", size)?;
    Ok(table)
}

/// The unread part of a format string, with the byte order and alignment selected so far.
struct Format<'a> {
    text: &'a [u8],
    little_endian: bool,
    alignment: usize,
}

/// One item of a format.
struct Item {
    option: u8,
    size: usize,
}

impl Format<'_> {
    fn number(&mut self, args: &Arguments<'_, '_>, default: usize) -> Result<usize> {
        if !self.text.first().is_some_and(u8::is_ascii_digit) {
            return Ok(default);
        }
        let mut number: i32 = 0;
        while let Some(digit) = self.text.first().filter(|digit| digit.is_ascii_digit()) {
            let next = number.checked_mul(10).and_then(|number| number.checked_add(i32::from(digit - b'0')));
            number = next.ok_or_else(|| args.fail("integral size overflow"))?;
            self.text = &self.text[1..];
        }
        Ok(number.unsigned_abs() as usize)
    }

    fn next(&mut self, args: &Arguments<'_, '_>) -> Result<Option<Item>> {
        let Some((option, rest)) = self.text.split_first() else { return Ok(None) };
        self.text = rest;
        let size = match option {
            b'B' | b'b' | b'x' => 1,
            b'H' | b'h' => 2,
            b'f' => 4,
            b'L' | b'l' | b'T' | b'd' => 8,
            b'c' => self.number(args, 1)?,
            b'i' | b'I' => {
                let size = self.number(args, 4)?;
                if size > INTEGER_BYTES_MAX {
                    return Err(args
                        .fail(format!("integral size {size} is larger than limit of {INTEGER_BYTES_MAX}")));
                }
                size
            }
            _ => 0,
        };
        Ok(Some(Item { option: *option, size }))
    }

    /// The number of padding bytes that align an item at `position`.
    fn padding(&self, position: usize, item: &Item) -> usize {
        if item.size == 0 || item.option == b'c' {
            return 0;
        }
        let size = item.size.min(self.alignment);
        size.wrapping_sub(position & (size - 1)) & (size - 1)
    }

    fn control(&mut self, args: &Arguments<'_, '_>, option: u8) -> Result<()> {
        match option {
            b' ' => {}
            b'>' => self.little_endian = false,
            b'<' => self.little_endian = true,
            b'!' => {
                let alignment = self.number(args, ALIGNMENT_DEFAULT)?;
                if !alignment.is_power_of_two() {
                    return Err(args.fail(format!("alignment {alignment} is not a power of 2")));
                }
                self.alignment = alignment;
            }
            _ => return Err(args.refuse(0, &format!("invalid format option '{}'", char::from(option)))),
        }
        Ok(())
    }

    fn integer(&self, number: f64, size: usize) -> [u8; INTEGER_BYTES_MAX] {
        // As in the original library, bytes beyond 64 bits are zero, even for negative numbers.
        let value = if number < 0.0 { (number as i64).cast_unsigned() } else { number as u64 };
        let mut bytes = [0; INTEGER_BYTES_MAX];
        bytes[..8].copy_from_slice(&value.to_le_bytes());
        if !self.little_endian {
            bytes[..size].reverse();
        }
        bytes
    }

    fn ordered<const N: usize>(&self, mut bytes: [u8; N]) -> [u8; N] {
        if !self.little_endian {
            bytes.reverse();
        }
        bytes
    }

    fn read_integer(&self, bytes: &[u8], signed: bool) -> f64 {
        let add = |value: u64, byte: &u8| value << 8 | u64::from(*byte);
        let value = if self.little_endian { bytes.iter().rfold(0, add) } else { bytes.iter().fold(0, add) };
        if !signed {
            return value as f64;
        }
        let missing = 64_u32.saturating_sub(8 * bytes.len() as u32);
        if missing >= 64 { 0.0 } else { (value.cast_signed() << missing >> missing) as f64 }
    }
}

fn format<'a>(text: &'a [u8]) -> Format<'a> {
    // Like a C string, the format ends at its first zero byte.
    let end = text.iter().position(|byte| *byte == 0).unwrap_or(text.len());
    Format { text: &text[..end], little_endian: true, alignment: 1 }
}

fn pack(args: &mut Arguments<'_, '_>) -> Result<()> {
    let text = args.string(0)?;
    let mut format = format(text);
    let (mut packed, mut at) = (Vec::new(), 1);
    while let Some(item) = format.next(args)? {
        heap::reserve(&mut packed, 0)?;
        packed.resize(packed.len() + format.padding(packed.len(), &item), 0);
        match item.option {
            b'b' | b'B' | b'h' | b'H' | b'l' | b'L' | b'T' | b'i' | b'I' => {
                packed.extend_from_slice(&format.integer(args.number(at)?, item.size)[..item.size]);
                at += 1;
            }
            b'x' => packed.push(0),
            b'f' => {
                packed.extend_from_slice(&format.ordered((args.number(at)? as f32).to_le_bytes()));
                at += 1;
            }
            b'd' => {
                packed.extend_from_slice(&format.ordered(args.number(at)?.to_le_bytes()));
                at += 1;
            }
            b'c' | b's' => {
                let bytes = args.string(at)?;
                at += 1;
                let size = if item.size == 0 { bytes.len() } else { item.size };
                let part = bytes.get(..size).ok_or_else(|| args.refuse(at, "string too short"))?;
                heap::reserve(&mut packed, part.len())?;
                packed.extend_from_slice(part);
                if item.option == b's' {
                    packed.push(0);
                }
            }
            option => format.control(args, option)?,
        }
        if packed.len() > TEXT_BYTES_MAX {
            return Err(args.fail("result too long"));
        }
    }
    args.stack.push_string(packed)
}

fn unpack(args: &mut Arguments<'_, '_>) -> Result<()> {
    let (text, data) = (args.string(0)?, args.string(1)?);
    let from = args.integer_or(2, 1)?;
    let mut position =
        usize::try_from(from.wrapping_sub(1)).map_err(|_| args.refuse(2, "offset must be 1 or greater"))?;
    let mut format = format(text);
    while let Some(item) = format.next(args)? {
        position = position.saturating_add(format.padding(position, &item));
        let rest = data.get(position..).ok_or_else(|| too_short(args))?;
        let bytes = rest.get(..item.size).ok_or_else(|| too_short(args))?;
        if args.stack.pushed() >= RESULTS_MAX {
            return Err(args.fail("stack overflow (too many results)"));
        }
        let mut used = item.size;
        match item.option {
            b'b' | b'h' | b'l' | b'i' => args.stack.push_number(format.read_integer(bytes, true))?,
            b'B' | b'H' | b'L' | b'T' | b'I' => {
                args.stack.push_number(format.read_integer(bytes, false))?;
            }
            b'x' => {}
            b'f' => {
                let bytes = bytes.try_into().expect("the item has four bytes");
                args.stack.push_number(f32::from_le_bytes(format.ordered(bytes)).into())?;
            }
            b'd' => {
                let bytes = bytes.try_into().expect("the item has eight bytes");
                args.stack.push_number(f64::from_le_bytes(format.ordered(bytes)))?;
            }
            b'c' => {
                if item.size == 0 {
                    used = previous_size(args)?;
                }
                let bytes = rest.get(..used).ok_or_else(|| too_short(args))?;
                args.stack.push_string(bytes)?;
            }
            b's' => {
                let end = memchr::memchr(0, rest).ok_or_else(|| args.fail("unfinished string in data"))?;
                args.stack.push_string(&rest[..end])?;
                used = end + 1;
            }
            option => format.control(args, option)?,
        }
        position += used;
    }
    args.stack.push_number((position + 1) as f64)
}

fn too_short(args: &Arguments<'_, '_>) -> mlua::Error {
    args.refuse(1, "data string too short")
}

/// Pops the previous result, which is the size for `c0`.
fn previous_size(args: &mut Arguments<'_, '_>) -> Result<usize> {
    let size = args.stack.pop_number().ok_or_else(|| args.fail("format 'c0' needs a previous size"))?;
    if size < 0.0 { Err(too_short(args)) } else { Ok(size as usize) }
}

fn size(args: &mut Arguments<'_, '_>) -> Result<()> {
    let text = args.string(0)?;
    let mut format = format(text);
    let mut position: usize = 0;
    while let Some(item) = format.next(args)? {
        position = position.saturating_add(format.padding(position, &item));
        match item.option {
            b's' => return Err(args.refuse(0, "option 's' has no fixed size")),
            b'c' if item.size == 0 => return Err(args.refuse(0, "option 'c0' has no fixed size")),
            option if !option.is_ascii_alphanumeric() => format.control(args, option)?,
            _ => {}
        }
        position = position.saturating_add(item.size);
    }
    args.stack.push_number(position as f64)
}

#[cfg(test)]
mod tests;
