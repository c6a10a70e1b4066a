//! Reads values in every encoding that Redis has written since version 2.

use std::borrow::Cow;

use hashbrown::HashSet;

use crate::rdb::stream::read_stream;
use crate::rdb::{Loss, Malformed, Reader, kind, listpack, module, template, version, ziplist, zipmap};
use crate::value::element::Element;
use crate::value::element::compact::read_signed;
use crate::value::hash::{Hash, Pair};
use crate::value::limits::Limits;
use crate::value::list::{Builder, List};
use crate::value::set::Set;
use crate::value::string::{Str, long};
use crate::value::zset::{self, ZSet};
use crate::value::{Value, number};

pub(super) const UNKNOWN: Malformed = Malformed("unknown value type");
/// Why a collection without elements is refused.
pub const EMPTY: Malformed = Malformed("a collection has no elements");
const TWICE: Malformed = Malformed("a collection has a duplicate element");
const NO_PARTNER: Malformed = Malformed("a collection has an incomplete entry");
const NO_SCORE: Malformed = Malformed("a score is not a number");
const NO_DEADLINE: Malformed = Malformed("an expiration time is out of range");
const NO_PIECE: Malformed = Malformed("unknown quicklist node type");
const NO_INTEGERS: Malformed = Malformed("corrupt intset");

/// The latest deadline of a field, in milliseconds since the Unix epoch: Redis keeps them in 48 bits.
pub(super) const DEADLINE_MAX: u64 = (1 << 48) - 2;

/// Reads a value written by `write_value`, given its type byte. Empty collections are refused.
pub fn read_value(kind: u8, reader: &mut Reader<'_>, limits: &Limits) -> Result<Value, Malformed> {
    read_value_of(version::REDIS_8_8, kind, reader, limits)
}

/// Like `read_value`, for any supported RDB version.
pub fn read_value_of(
    version: u16,
    kind: u8,
    reader: &mut Reader<'_>,
    limits: &Limits,
) -> Result<Value, Malformed> {
    let value = match kind {
        kind::VALKEY_HASH_TIMED if version >= version::VALKEY_9 => read_valkey_hash(reader, limits)?.into(),
        // Valkey gives the later numbers other meanings than Redis does.
        _ if version >= version::VALKEY_9_2 && kind > kind::VALKEY_HASH_TIMED => return Err(UNKNOWN),
        kind::STRING => match reader.string()? {
            Cow::Owned(bytes) if bytes.len() >= long::BYTES_MIN => Str::Fixed(bytes.into()).into(),
            bytes => Str::new(&bytes).into(),
        },
        kind::LIST | kind::LIST_ZIPLIST | kind::LIST_ZIPLISTS | kind::LIST_PIECES => {
            read_list(kind, reader, limits)?.into()
        }
        kind::SET | kind::SET_INTEGERS | kind::SET_LISTPACK => read_set(kind, reader, limits)?.into(),
        kind::ZSET_TEXT | kind::ZSET | kind::ZSET_ZIPLIST | kind::ZSET_LISTPACK => {
            read_zset(kind, reader, limits)?.into()
        }
        kind::HASH | kind::HASH_ZIPMAP | kind::HASH_ZIPLIST | kind::HASH_LISTPACK => {
            read_hash(kind, reader, limits)?.into()
        }
        kind::HASH_TIMED
        | kind::HASH_TIMED_EARLY
        | kind::HASH_TIMED_LISTPACK
        | kind::HASH_TIMED_LISTPACK_EARLY => read_timed_hash(kind, reader, limits)?.into(),
        kind::MODULE => module::read_value(reader)?,
        kind::STREAM_EARLY | kind::STREAM_REMEMBERING | kind::STREAM | kind::STREAM_IDEMPOTENT => {
            read_stream(kind, reader)?.into()
        }
        kind::STREAM_RELEASED if version::is_redis_since(version, version::REDIS_8_8) => {
            read_stream(kind, reader)?.into()
        }
        kind::HASH_TEMPLATE | kind::HASH_TEMPLATE_LISTPACK
            if version::is_redis_since(version, version::REDIS_8_10) =>
        {
            template::read(kind, reader, limits)?.into()
        }
        _ => return Err(UNKNOWN),
    };
    if Value::is_empty_collection(&value) { Err(EMPTY) } else { Ok(value) }
}

fn read_list(kind: u8, reader: &mut Reader<'_>, limits: &Limits) -> Result<List, Malformed> {
    let mut list = Builder::new(limits);
    let mut push = |[element]: [Element<'_>; 1]| {
        list.push(element);
        Ok(())
    };
    let mut pieces = 0;
    match kind {
        kind::LIST => {
            for _ in 0..reader.length()? {
                push([Element::Bytes(&reader.string()?)])?;
            }
        }
        kind::LIST_ZIPLIST => visit_packed(Packing::Ziplist, &reader.string()?, push)?,
        _ => {
            pieces = reader.length()?;
            let packing = if kind == kind::LIST_PIECES { Packing::Listpack } else { Packing::Ziplist };
            for _ in 0..pieces {
                let piece = if kind == kind::LIST_PIECES { reader.length()? } else { kind::PIECE_PACKED };
                let bytes = reader.string()?;
                match piece {
                    kind::PIECE_PLAIN => push([Element::Bytes(&bytes)])?,
                    kind::PIECE_PACKED => visit_packed(packing, &bytes, &mut push)?,
                    _ => return Err(NO_PIECE),
                }
            }
        }
    }
    Ok(list.finish(pieces > 1))
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Packing {
    Listpack,
    Ziplist,
}

/// Visits packed elements in groups of `N`.
fn visit_packed<'a, const N: usize>(
    packing: Packing,
    bytes: &'a [u8],
    mut visit: impl FnMut([Element<'a>; N]) -> Result<(), Malformed>,
) -> Result<(), Malformed> {
    let (mut group, mut filled) = ([Element::Int(0); N], 0);
    let take = |element| {
        group[filled] = element;
        filled = (filled + 1) % N;
        if filled == 0 { visit(group) } else { Ok(()) }
    };
    match packing {
        Packing::Listpack => listpack::visit(bytes, take)?,
        Packing::Ziplist => ziplist::visit(bytes, take)?,
    }
    if filled == 0 { Ok(()) } else { Err(NO_PARTNER) }
}

/// The groups of `N` elements of a valid listpack that is within these limits, if their first elements are distinct.
/// Such a collection is encoded in one step. Adding each element would search and move those before it.
fn compact_groups<const N: usize>(
    packing: Packing,
    bytes: &[u8],
    (groups_max, length_max): (usize, usize),
) -> Option<Vec<[Element<'_>; N]>> {
    let count = listpack::open(bytes).ok().filter(|_| packing == Packing::Listpack)?.1? / N;
    if count == 0 || count > groups_max.min(bytes.len()) {
        return None;
    }
    let (mut groups, mut keys) = (Vec::with_capacity(count), HashSet::with_capacity(count));
    let add = |group: [_; N]| {
        let fits = groups.len() < count && group.iter().all(|it| Element::text_len(*it) <= length_max);
        groups.push(group);
        if fits && keys.insert(group[0]) { Ok(()) } else { Err(TWICE) }
    };
    visit_packed(packing, bytes, add).ok().map(|()| groups)
}

fn read_set(kind: u8, reader: &mut Reader<'_>, limits: &Limits) -> Result<Set, Malformed> {
    let add =
        |set: &mut Set, member: Element<'_>| if set.insert(member, limits) { Ok(()) } else { Err(TWICE) };
    let mut set = Set::new();
    match kind {
        kind::SET => {
            for _ in 0..reader.length()? {
                add(&mut set, Element::Bytes(&reader.string()?))?;
            }
        }
        kind::SET_LISTPACK => {
            let (bytes, most) = (reader.string()?, (limits.set_listpack_entries, limits.set_listpack_value));
            if let Some(members) = compact_groups::<1>(Packing::Listpack, &bytes, most) {
                return Ok(Set::packed(members.as_flattened()));
            }
            set.keep_strings();
            visit_packed(Packing::Listpack, &bytes, |[member]| add(&mut set, member))?;
        }
        _ => return read_intset(&reader.string()?, limits),
    }
    Ok(set)
}

fn read_intset(bytes: &[u8], limits: &Limits) -> Result<Set, Malformed> {
    let mut reader = Reader::new(bytes);
    let mut four = || reader.array().map(|bytes| u32::from_le_bytes(bytes) as usize);
    let (width, count) = (four()?, four()?);
    if ![2, 4, 8].contains(&width) || Some(reader.remaining()) != width.checked_mul(count) {
        return Err(NO_INTEGERS);
    }
    let numbers = reader.bytes(reader.remaining())?;
    let nth = |at: usize| read_signed(&numbers[at * width..][..width]);
    if !(0..count).map(nth).is_sorted_by(|left, right| left < right) {
        return Err(NO_INTEGERS);
    }
    if count == 0 { Err(EMPTY) } else { Ok(Set::of_integers(count, nth, limits)) }
}

fn read_zset(kind: u8, reader: &mut Reader<'_>, limits: &Limits) -> Result<ZSet, Malformed> {
    let mut zset = ZSet::new();
    let mut add = |member: &[u8], score: f64| {
        if score.is_nan() {
            return Err(NO_SCORE);
        }
        if zset.set(member, score, limits).is_some() { Err(TWICE) } else { Ok(()) }
    };
    match kind {
        kind::ZSET | kind::ZSET_TEXT => {
            for _ in 0..reader.length()? {
                let member = reader.string()?;
                let score = if kind == kind::ZSET { reader.double()? } else { score_in_text(reader)? };
                add(&member, score)?;
            }
        }
        _ => {
            let packing = if kind == kind::ZSET_ZIPLIST { Packing::Ziplist } else { Packing::Listpack };
            let (bytes, most) =
                (reader.string()?, (limits.zset_listpack_entries, limits.zset_listpack_value));
            if let Some(groups) = compact_groups(packing, &bytes, most) {
                let pair = |[member, score]: [_; 2]| Ok(zset::Pair { member, score: packed_score(score)? });
                return Ok(ZSet::of(groups.into_iter().map(pair).collect::<Result<_, Malformed>>()?, limits));
            }
            visit_packed(packing, &bytes, |[member, score]| add(&member.bytes(), packed_score(score)?))?;
        }
    }
    Ok(zset)
}

fn packed_score(score: Element<'_>) -> Result<f64, Malformed> {
    match score {
        Element::Int(number) => Ok(number as f64),
        text => number::float(&text.bytes()).filter(|score| !score.is_nan()).ok_or(NO_SCORE),
    }
}

/// Reads a score as written before Redis 4: a length and text, or a special length for NaN or infinity.
fn score_in_text(reader: &mut Reader<'_>) -> Result<f64, Malformed> {
    match reader.byte()? {
        253 => Err(NO_SCORE),
        254 => Ok(f64::INFINITY),
        255 => Ok(f64::NEG_INFINITY),
        length => number::float(&reader.take(length.into())?).ok_or(NO_SCORE),
    }
}

/// Adds a field that is not there yet.
pub(super) fn add(
    hash: &mut Hash,
    (field, value): (&[u8], &[u8]),
    deadline: u64,
    limits: &Limits,
) -> Result<(), Malformed> {
    if deadline > DEADLINE_MAX {
        return Err(NO_DEADLINE);
    }
    let deadline = (deadline > 0).then_some(deadline);
    if hash.set(Pair::new(field, value, deadline), limits) { Ok(()) } else { Err(TWICE) }
}

fn read_hash(kind: u8, reader: &mut Reader<'_>, limits: &Limits) -> Result<Hash, Malformed> {
    let mut hash = Hash::new();
    match kind {
        kind::HASH => {
            for _ in 0..reader.length()? {
                let (field, value) = (reader.string()?, reader.string()?);
                add(&mut hash, (&field, &value), 0, limits)?;
            }
        }
        kind::HASH_ZIPMAP => {
            zipmap::visit(&reader.string()?, |pair| add(&mut hash, pair, 0, limits))?;
        }
        _ => {
            let packing = if kind == kind::HASH_ZIPLIST { Packing::Ziplist } else { Packing::Listpack };
            let (bytes, most) =
                (reader.string()?, (limits.hash_listpack_entries, limits.hash_listpack_value));
            if let Some(pairs) = compact_groups(packing, &bytes, most) {
                return Ok(Hash::packed(&pairs));
            }
            visit_packed(packing, &bytes, |[field, value]| {
                add(&mut hash, (&field.bytes(), &value.bytes()), 0, limits)
            })?;
        }
    }
    Ok(hash)
}

fn read_timed_hash(kind: u8, reader: &mut Reader<'_>, limits: &Limits) -> Result<Hash, Malformed> {
    let mut hash = Hash::new();
    let early = matches!(kind, kind::HASH_TIMED_EARLY | kind::HASH_TIMED_LISTPACK_EARLY);
    let earliest = if early { 1 } else { reader.number()? };
    if matches!(kind, kind::HASH_TIMED_LISTPACK | kind::HASH_TIMED_LISTPACK_EARLY) {
        visit_packed(Packing::Listpack, &reader.string()?, |[field, value, deadline]| {
            let Element::Int(deadline) = deadline else { return Err(NO_DEADLINE) };
            let deadline = u64::try_from(deadline).map_err(|_| NO_DEADLINE)?;
            add(&mut hash, (&field.bytes(), &value.bytes()), deadline, limits)
        })?;
        return Ok(hash);
    }
    for _ in 0..reader.length()? {
        let deadline = match reader.length()? {
            0 => 0,
            after => earliest.checked_add(after - 1).ok_or(NO_DEADLINE)?,
        };
        let (field, value) = (reader.string()?, reader.string()?);
        add(&mut hash, (&field, &value), deadline, limits)?;
    }
    Ok(hash)
}

/// Reads a Valkey 9 hash with field TTLs. `u64::MAX` means no TTL.
fn read_valkey_hash(reader: &mut Reader<'_>, limits: &Limits) -> Result<Hash, Malformed> {
    let mut hash = Hash::new();
    for _ in 0..reader.length()? {
        let (field, value) = (reader.string()?, reader.string()?);
        let deadline = match reader.number()? {
            u64::MAX => 0,
            deadline if deadline > DEADLINE_MAX && i64::try_from(deadline).is_ok() => {
                reader.note(Loss::FieldTtl);
                DEADLINE_MAX
            }
            deadline => deadline,
        };
        add(&mut hash, (&field, &value), deadline, limits)?;
    }
    Ok(hash)
}
