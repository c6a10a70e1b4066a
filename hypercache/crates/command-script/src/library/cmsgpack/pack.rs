//! Encodes Lua values as MessagePack.

use mlua::Result;

use crate::heap;
use crate::library::TEXT_BYTES_MAX;
use crate::stack::{Entries, Item};

/// A table nested deeper than this is encoded as nil, so that a cyclic table terminates.
const NESTING_MAX: usize = 16;

/// Appends `value`, which is nested `level` deep.
pub fn pack(value: Item<'_>, level: usize, packed: &mut Vec<u8>) -> Result<()> {
    heap::reserve(packed, if let Item::String(text) = value { text.len() } else { 0 })?;
    match value {
        Item::String(text) => string(text, packed),
        Item::Boolean(truth) => packed.push(if truth { 0xc3 } else { 0xc2 }),
        Item::Number(number) => self::number(number, packed),
        Item::Table(table) if level < NESTING_MAX => self::table(table, level, packed)?,
        _ => packed.push(0xc0),
    }
    if packed.len() > TEXT_BYTES_MAX { Err(mlua::Error::runtime("result too long")) } else { Ok(()) }
}

#[inline]
fn write<const N: usize>(mark: u8, bytes: &[u8; N], packed: &mut Vec<u8>) {
    packed.push(mark);
    packed.extend_from_slice(bytes);
}

fn string(text: &[u8], packed: &mut Vec<u8>) {
    match text.len() {
        length @ 0..32 => packed.push(0xa0 | length as u8),
        length @ 32..0x100 => packed.extend_from_slice(&[0xd9, length as u8]),
        length @ 0x100..0x1_0000 => write(0xda, &(length as u16).to_be_bytes(), packed),
        length => write(0xdb, &(length as u32).to_be_bytes(), packed),
    }
    packed.extend_from_slice(text);
}

fn number(number: f64, packed: &mut Vec<u8>) {
    let whole = number as i64;
    if whole as f64 == number && whole != i64::MAX {
        integer(whole, packed);
    } else if f64::from(number as f32) == number {
        write(0xca, &(number as f32).to_be_bytes(), packed);
    } else {
        write(0xcb, &number.to_be_bytes(), packed);
    }
}

fn integer(number: i64, packed: &mut Vec<u8>) {
    match number {
        0..=0x7f => packed.push(number as u8),
        -32..0 => packed.push(number as i8 as u8),
        0x80..=0xff => write(0xcc, &[number as u8], packed),
        0x100..=0xffff => write(0xcd, &(number as u16).to_be_bytes(), packed),
        0x1_0000..=0xffff_ffff => write(0xce, &(number as u32).to_be_bytes(), packed),
        0x1_0000_0000.. => write(0xcf, &number.to_be_bytes(), packed),
        -0x80..-32 => write(0xd0, &[number as i8 as u8], packed),
        -0x8000..-0x80 => write(0xd1, &(number as i16).to_be_bytes(), packed),
        -0x8000_0000..-0x8000 => write(0xd2, &(number as i32).to_be_bytes(), packed),
        ..-0x8000_0000 => write(0xd3, &number.to_be_bytes(), packed),
    }
}

fn header(length: usize, small: u8, marks: [u8; 2], packed: &mut Vec<u8>) {
    match length {
        0..16 => packed.push(small | length as u8),
        16..0x1_0000 => write(marks[0], &(length as u16).to_be_bytes(), packed),
        _ => write(marks[1], &(length as u32).to_be_bytes(), packed),
    }
}

fn table(table: Entries<'_>, level: usize, packed: &mut Vec<u8>) -> Result<()> {
    let length = table.border();
    if length > 0 && table.is_list_of(length)? {
        header(length, 0x90, [0xdc, 0xdd], packed);
        return (1..=length)
            .try_for_each(|index| table.element(index, |value| pack(value, level + 1, packed)));
    }
    let (begin, mut count) = (packed.len(), 0);
    table.all(|key, value| {
        count += 1;
        pack(key, level + 1, packed)?;
        pack(value, level + 1, packed).map(|()| true)
    })?;
    let end = packed.len();
    // An empty table is encoded as an array.
    header(count, if count == 0 { 0x90 } else { 0x80 }, [0xde, 0xdf], packed);
    let header_bytes = packed.len() - end;
    packed[begin..].rotate_right(header_bytes);
    Ok(())
}
