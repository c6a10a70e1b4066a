//! Writes values. A value that is stored compactly gets a compact encoding of Redis 7, if the format has that encoding.

use crate::rdb::listpack::Listpack;
use crate::rdb::stream::write_stream;
use crate::rdb::writer::PIECE_BYTES;
use crate::rdb::{Format, Writer, kind, listpack, module};
use crate::value::element::Element;
use crate::value::frozen::{Content, Frozen};
use crate::value::hash::{Hash, Pair};
use crate::value::list::List;
use crate::value::set::Set;
use crate::value::view::ValueRef;
use crate::value::zset::ZSet;
use crate::value::{DataType, Value};

/// Intset element widths in bytes, in ascending order.
const INTEGER_WIDTHS: [usize; 3] = [2, 4, 8];

/// Writes a value, preceded by its type byte.
pub fn write_value(value: ValueRef<'_>, writer: &mut Writer) {
    write_value_for(Format::Redis8_8, value, writer);
}

/// Like `write_value`, in a format that must support the value.
pub fn write_value_for(format: Format, value: ValueRef<'_>, writer: &mut Writer) {
    match value {
        ValueRef::Hash(hash) if format == Format::Valkey9 && hash.earliest().is_some() => {
            write_valkey_hash(hash, writer);
        }
        ValueRef::Hash(hash) => write_hash(format, hash, writer),
        ValueRef::List(list) => write_list(format, list, writer),
        ValueRef::Set(set) => write_set(format, set, writer),
        ValueRef::Str(string) => {
            writer.byte(kind::STRING);
            writer.string(&string.bytes());
        }
        ValueRef::Stream(stream) => write_stream(format, stream, writer),
        ValueRef::ZSet(zset) => write_zset(format, zset, writer),
        _ => module::write_value(value, writer),
    }
}

/// As `write_value`, for a frozen value.
pub fn write_frozen(frozen: &Frozen, writer: &mut Writer) {
    write_frozen_for(Format::Redis8_8, frozen, writer);
}

/// As `write_value_for`, for a frozen value.
pub(super) fn write_frozen_for(format: Format, frozen: &Frozen, writer: &mut Writer) {
    match &frozen.0 {
        Content::String(string) => {
            writer.byte(kind::STRING);
            writer.count(string.length);
            for start in (0..string.length).step_by(PIECE_BYTES) {
                writer.bytes(&string.read(start, PIECE_BYTES));
            }
        }
        Content::Other(Value::ZSet(zset)) if zset.encoding() != "listpack" => {
            writer.byte(kind::ZSET);
            writer.count(zset.len());
            for pair in (0..zset.len()).map(|index| zset.stored(index)) {
                writer.string(&pair.member.bytes());
                writer.double(pair.score);
            }
        }
        Content::Other(value) => write_value_for(format, value.view(), writer),
    }
}

fn write_list(format: Format, list: &List, writer: &mut Writer) {
    if format == Format::Redis5 {
        writer.byte(kind::LIST);
        writer.count(list.len());
        list.iter().for_each(|element| writer.string(&element.bytes()));
        return;
    }
    writer.byte(kind::LIST_PIECES);
    let pieces = list.pieces_from(0);
    writer.count(pieces.len());
    for (bytes, elements) in pieces {
        writer.length(kind::PIECE_PACKED);
        writer.string(&listpack::write(elements, bytes));
    }
}

fn write_set(format: Format, set: &Set, writer: &mut Writer) {
    match set.encoding() {
        "intset" => {
            writer.byte(kind::SET_INTEGERS);
            writer.string(&integers(set));
        }
        "listpack" if !matches!(format, Format::Redis5 | Format::Redis7_0) => {
            writer.byte(kind::SET_LISTPACK);
            writer.string(&listpack::write(set.iter(), 2 * set.heap_bytes()));
        }
        _ => {
            writer.byte(kind::SET);
            writer.count(set.len());
            set.iter().for_each(|member| writer.string(&member.bytes()));
        }
    }
}

/// Encodes an intset: the element width, the count, and the integers in ascending order.
fn integers(set: &Set) -> Vec<u8> {
    let numbers: Vec<i64> = set.iter().filter_map(Element::number).collect();
    let fits = |width: &usize| {
        let spare = 64 - 8 * *width as u32;
        numbers.iter().all(|number| number << spare >> spare == *number)
    };
    let width = INTEGER_WIDTHS.into_iter().find(fits).unwrap_or(8);
    let mut bytes = (width as u32).to_le_bytes().to_vec();
    bytes.extend_from_slice(&(numbers.len() as u32).to_le_bytes());
    numbers.iter().for_each(|number| bytes.extend_from_slice(&number.to_le_bytes()[..width]));
    bytes
}

fn write_zset(format: Format, zset: &ZSet, writer: &mut Writer) {
    if let Some(packed) = zset.packed().filter(|_| format != Format::Redis5) {
        writer.byte(kind::ZSET_LISTPACK);
        let mut listpack = Listpack::with_room(2 * zset.heap_bytes());
        listpack.push_entries(2 * zset.len(), |entries| packed.write_listpack(entries));
        writer.string(&listpack.finish());
        return;
    }
    writer.byte(kind::ZSET);
    writer.count(zset.len());
    // Descending order, as in Redis, whose loader then always inserts at the head.
    for pair in zset.iter().rev() {
        writer.string(&pair.member.bytes());
        writer.double(pair.score);
    }
}

fn write_hash(format: Format, hash: &Hash, writer: &mut Writer) {
    let earliest = hash.earliest();
    let encoding = if format == Format::Redis5 { "hashtable" } else { hash.encoding() };
    match (encoding, earliest) {
        ("hashtable", None) => {
            writer.byte(kind::HASH);
            writer.count(hash.len());
            for Pair { field, value, .. } in hash.iter() {
                writer.string(&field.bytes());
                writer.string(&value.bytes());
            }
        }
        ("hashtable", Some(earliest)) => {
            writer.byte(kind::HASH_TIMED);
            writer.number(earliest);
            writer.count(hash.len());
            for Pair { field, value, deadline } in hash.iter() {
                writer.length(deadline.map_or(0, |deadline| deadline - earliest + 1));
                writer.string(&field.bytes());
                writer.string(&value.bytes());
            }
        }
        (_, None) => {
            writer.byte(kind::HASH_LISTPACK);
            let elements = hash.iter().flat_map(|pair| [pair.field, pair.value]);
            writer.string(&listpack::write(elements, 2 * hash.heap_bytes()));
        }
        (_, Some(earliest)) => {
            writer.byte(kind::HASH_TIMED_LISTPACK);
            writer.number(earliest);
            let mut pairs: Vec<Pair<'_>> = hash.iter().collect();
            if !writer.is_exact {
                // Redis relies on the fields being sorted by deadline.
                pairs.sort_by_key(|pair| pair.deadline.unwrap_or(u64::MAX));
            }
            let elements = pairs.iter().flat_map(|pair| {
                let deadline = pair.deadline.map_or(0, u64::cast_signed);
                [pair.field, pair.value, Element::Int(deadline)]
            });
            writer.string(&listpack::write(elements, 2 * hash.heap_bytes()));
        }
    }
}

fn write_valkey_hash(hash: &Hash, writer: &mut Writer) {
    writer.byte(kind::VALKEY_HASH_TIMED);
    writer.count(hash.len());
    for Pair { field, value, deadline } in hash.iter() {
        writer.string(&field.bytes());
        writer.string(&value.bytes());
        writer.number(deadline.unwrap_or(u64::MAX));
    }
}
