//! Encodes the entries of a snapshot.
//!
//! An entry has these fields, with their sizes in bytes:
//!
//! - Flags for the optional fields (1).
//! - The write time, as in `Access` (4).
//! - Optional: the last access time, if it differs (4).
//! - Optional: the hit count (2).
//! - Optional: the LFU counter (1).
//! - Optional: the deadline (8), or the session's last access, TTL and deadline (24).
//! - The key's length and the key.
//! - The value, as `rdb::write_value` writes it.

use std::borrow::{Borrow, Cow};

use hypercache_data::keyspace::capture::Captured;
use hypercache_data::keyspace::entry::{Access, Entry, NewValue};
use hypercache_data::keyspace::sessions::Lifetime;
use hypercache_data::rdb::{Exact, Malformed, Reader, Writer, read_exact, write_value};
use hypercache_data::value::limits::Limits;
use hypercache_data::value::string::{BYTES_MAX, Str, StrRef, long};

const TOUCHED: u8 = 1;
const HITS: u8 = 2;
const FREQUENCY: u8 = 4;
const DEADLINE: u8 = 8;
const SESSION: u8 = 16;

/// The smallest entry: flags, a time, a type, and the lengths of an empty key and an empty string.
pub(super) const BYTES_MIN: usize = 8;

const UNKNOWN: Malformed = Malformed("an entry has unknown flags");
const LONG_KEY: Malformed = Malformed("a key exceeds the maximum length");

pub(super) fn write(captured: Captured<&Entry>, bytes: Vec<u8>) -> Vec<u8> {
    let mut writer = Writer::exact(bytes);
    write_header(&captured, &mut writer);
    write_value(captured.entry.value(), &mut writer);
    writer.into_bytes()
}

/// Writes everything before the value.
pub(super) fn write_header(captured: &Captured<impl Borrow<Entry>>, writer: &mut Writer) {
    let (entry, lifetime, frequency): (&Entry, _, _) =
        (captured.entry.borrow(), captured.lifetime, captured.frequency);
    let Access { touched, written, hits } = entry.access();
    let deadline = if lifetime.is_none() { entry.deadline() } else { None };
    let mut flags = 0;
    for (flag, is_there) in [
        (TOUCHED, touched != written),
        (HITS, hits != 0),
        (FREQUENCY, frequency.is_some()),
        (DEADLINE, deadline.is_some()),
        (SESSION, lifetime.is_some()),
    ] {
        flags |= if is_there { flag } else { 0 };
    }
    writer.byte(flags);
    writer.bytes(&written.to_le_bytes());
    if flags & TOUCHED != 0 {
        writer.bytes(&touched.to_le_bytes());
    }
    if flags & HITS != 0 {
        writer.bytes(&hits.to_le_bytes());
    }
    frequency.into_iter().for_each(|frequency| writer.byte(frequency));
    deadline.into_iter().for_each(|deadline| writer.number(deadline));
    if let Some(Lifetime { touched, ttl, deadline }) = lifetime {
        [touched, ttl, deadline].into_iter().for_each(|time| writer.number(time));
    }
    writer.count(entry.key().len());
    writer.bytes(entry.key());
}

pub(crate) fn read(reader: &mut Reader<'_>, limits: &Limits) -> Result<Captured<Entry>, Malformed> {
    let flags = reader.byte()?;
    if flags >= 2 * SESSION {
        return Err(UNKNOWN);
    }
    let there = |flag: u8| flags & flag != 0;
    let written = u32::from_le_bytes(reader.array()?);
    let touched = if there(TOUCHED) { u32::from_le_bytes(reader.array()?) } else { written };
    let hits = if there(HITS) { u16::from_le_bytes(reader.array()?) } else { 0 };
    let frequency = there(FREQUENCY).then(|| reader.byte()).transpose()?;
    let deadline = there(DEADLINE).then(|| reader.number()).transpose()?;
    let lifetime = if there(SESSION) {
        Some(Lifetime { touched: reader.number()?, ttl: reader.number()?, deadline: reader.number()? })
    } else {
        None
    };
    let length = usize::try_from(reader.length()?).ok().filter(|length| *length <= BYTES_MAX);
    let key = &*reader.take(length.ok_or(LONG_KEY)?)?;
    let access = Access { touched, written, hits };
    let entry = match read_exact(reader, limits)? {
        Exact::Str(Cow::Owned(string)) if string.len() >= long::BYTES_MIN => {
            Entry::again(key, Str::Long(string.into()).into(), deadline, access)
        }
        Exact::Str(string) => Entry::again(key, StrRef::new(&string).into(), deadline, access),
        Exact::Value(value) => Entry::again(key, NewValue::Value(value), deadline, access),
    };
    Ok(Captured { entry, lifetime, frequency })
}
