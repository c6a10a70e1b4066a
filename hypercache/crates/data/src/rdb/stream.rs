//! Writes and reads streams: their blocks as listpacks, their IDs and counters, and their groups.

use std::collections::BTreeMap;

use crate::rdb::listpack::Listpack;
use crate::rdb::{Format, Malformed, Reader, Writer, kind, listpack};
use crate::value::element::Element;
use crate::value::element::listpack as entry;
use crate::value::stream::Stream;
use crate::value::stream::consumer::Consumer;
use crate::value::stream::group::{Group, Pending};
use crate::value::stream::id::Id;
use crate::value::stream::idempotency::{Idempotency, Retention};
use crate::value::stream::log::Log;

pub(super) const ID_BYTES: usize = 16;
/// Marks an unknown entries-read counter.
const UNKNOWN: u64 = u64::MAX;
/// The active time of a consumer that has never been active.
const NEVER: u64 = u64::MAX;

const DAMAGED: Malformed = Malformed("corrupt stream node");
const MISCOUNTED: Malformed = Malformed("a stream's length does not match its entries");
const NO_GROUP: Malformed = Malformed("corrupt consumer group");
const NO_RETENTION: Malformed = Malformed("an IDMP setting is out of range");
const NO_TIME: Malformed = Malformed("a timestamp is out of range");

/// Writes a stream, preceded by its type byte.
pub fn write_stream(format: Format, stream: &Stream, writer: &mut Writer) {
    let log = stream.log();
    let kind = match format {
        Format::Redis5 => kind::STREAM_EARLY,
        Format::Redis7_0 => kind::STREAM_REMEMBERING,
        Format::Redis8_8 if stream.needs_redis_8() => kind::STREAM_RELEASED,
        _ => kind::STREAM,
    };
    writer.byte(kind);
    let blocks = log.written_blocks_from(0);
    writer.count(blocks.len());
    blocks.for_each(|block| write_block(block, writer));
    writer.count(log.len());
    write_id(log.last_id(), writer);
    if kind != kind::STREAM_EARLY {
        write_id(log.first_id(), writer);
        write_id(log.greatest_deleted_id, writer);
        writer.length(log.added.cast_unsigned());
    }
    let groups = stream.groups();
    writer.count(groups.len());
    for (name, group) in groups {
        writer.string(name);
        write_group(kind, group, writer);
    }
    if kind == kind::STREAM_RELEASED {
        write_idempotency(stream.idempotency(), writer);
    }
}

fn write_idempotency(state: &Idempotency, writer: &mut Writer) {
    write_retention(state.retention(), writer);
    writer.count(state.producers_from(b"").count());
    for (producer, records) in state.producers_from(b"") {
        writer.string(producer);
        writer.count(records.len());
        for (request, id) in records {
            writer.string(request);
            write_id(*id, writer);
        }
    }
    writer.length(state.added);
    writer.length(state.duplicates);
}

pub(super) fn write_retention(retention: Retention, writer: &mut Writer) {
    writer.count(retention.seconds);
    writer.count(retention.records);
}

pub(super) fn write_block(
    (first, counts, written, elements): (Id, [usize; 2], Vec<u8>, usize),
    writer: &mut Writer,
) {
    let mut listpack = Listpack::with_room(2 * written.len());
    counts.iter().for_each(|count| listpack.push(Element::Int(*count as i64)));
    listpack.push_entries(elements, |entries| entries.extend_from_slice(&written));
    writer.string(&id_bytes(first));
    writer.string(&listpack.finish());
}

fn write_group(kind: u8, group: &Group, writer: &mut Writer) {
    write_id(group.last_id(), writer);
    if kind != kind::STREAM_EARLY {
        writer.length(group.entries_read().map_or(UNKNOWN, i64::cast_unsigned));
    }
    writer.count(group.pending().len());
    for (id, pending) in group.pending() {
        writer.bytes(&id_bytes(*id));
        writer.number(pending.delivered);
        writer.length(pending.deliveries);
    }
    // In the older encodings every pending entry needs a consumer. Released ones get the one with an empty
    // name.
    let orphan = group.released().next().filter(|_| kind != kind::STREAM_RELEASED);
    let unnamed = orphan.filter(|_| group.find_consumer(b"").is_none());
    let unnamed = unnamed.map(|id| group.consumer(group.pending()[&id].consumer));
    writer.count(group.consumers_len() + usize::from(unnamed.is_some()));
    for consumer in unnamed.into_iter().chain(group.consumers()) {
        let adopted = if orphan.is_some() && consumer.name().is_empty() { group.released_len() } else { 0 };
        write_consumer(kind, consumer, writer);
        writer.count(consumer.pending().len() + adopted);
        let ids = consumer.pending().iter().copied().chain(group.released().take(adopted));
        ids.for_each(|id| writer.bytes(&id_bytes(id)));
    }
    if kind == kind::STREAM_RELEASED {
        writer.count(group.released_len());
        group.released().for_each(|id| writer.bytes(&id_bytes(id)));
    }
}

fn write_consumer(kind: u8, consumer: &Consumer, writer: &mut Writer) {
    writer.string(consumer.name());
    writer.number(consumer.seen);
    if kind >= kind::STREAM {
        writer.number(consumer.active.unwrap_or(NEVER));
    }
}

pub(super) fn write_id(id: Id, writer: &mut Writer) {
    writer.length(id.ms);
    writer.length(id.seq);
}

/// Encodes an ID as big-endian, so that byte order matches ID order.
fn id_bytes(id: Id) -> [u8; ID_BYTES] {
    ((u128::from(id.ms) << 64) | u128::from(id.seq)).to_be_bytes()
}

/// Reads a stream, which may be without entries.
pub fn read_stream(kind: u8, reader: &mut Reader<'_>) -> Result<Stream, Malformed> {
    let mut stream = Stream::new();
    let log = stream.log_mut();
    for _ in 0..reader.length()? {
        read_block(log, reader)?;
    }
    if usize::try_from(reader.length()?) != Ok(log.len()) {
        return Err(MISCOUNTED);
    }
    let last = read_id(reader)?;
    if last < log.last_id() {
        return Err(MISCOUNTED);
    }
    log.set_last_id(last);
    if kind != kind::STREAM_EARLY {
        // The first ID is known from the entries.
        read_id(reader)?;
        log.greatest_deleted_id = read_id(reader)?;
        log.added = i64::try_from(reader.length()?).map_err(|_| MISCOUNTED)?;
    }
    for _ in 0..reader.length()? {
        read_group(kind, &mut stream, reader)?;
    }
    if kind >= kind::STREAM_IDEMPOTENT {
        let state = read_idempotency(reader)?;
        if state.is_used() {
            *stream.idempotency_mut() = state;
        }
    }
    Ok(stream)
}

fn read_idempotency(reader: &mut Reader<'_>) -> Result<Idempotency, Malformed> {
    let mut state = Idempotency::new();
    state.set_retention(read_retention(reader)?);
    for _ in 0..reader.length()? {
        let producer = reader.string()?;
        for _ in 0..reader.length()? {
            let request = reader.string()?;
            // No record has expired at time 0.
            if state.find(&producer, &request, 0).is_some() {
                return Err(Malformed("duplicate idempotency record"));
            }
            state.record(&producer, &request, read_id(reader)?);
        }
    }
    (state.added, state.duplicates) = (reader.length()?, reader.length()?);
    Ok(state)
}

pub(super) fn read_retention(reader: &mut Reader<'_>) -> Result<Retention, Malformed> {
    let mut read = |max: usize| {
        usize::try_from(reader.length()?).ok().filter(|number| (1..=max).contains(number)).ok_or(NO_RETENTION)
    };
    Ok(Retention { seconds: read(Retention::MAX.seconds)?, records: read(Retention::MAX.records)? })
}

pub(super) fn read_block(log: &mut Log, reader: &mut Reader<'_>) -> Result<(), Malformed> {
    let first = id_of(reader.string()?[..].try_into().map_err(|_| DAMAGED)?);
    let bytes = reader.string()?;
    let (mut written, declared) = listpack::open(&bytes)?;
    let mut counts = [0; 2];
    for count in &mut counts {
        let (element, width) = entry::checked_first(written).ok_or(DAMAGED)?;
        let Element::Int(number) = element else { return Err(DAMAGED) };
        *count = usize::try_from(number).map_err(|_| DAMAGED)?;
        written = &written[width..];
    }
    let elements = counts.len() + log.restore_block(first, counts, written).ok_or(DAMAGED)?;
    if counts[0] == 0 || declared.is_none_or(|declared| declared == elements) { Ok(()) } else { Err(DAMAGED) }
}

fn read_group(kind: u8, stream: &mut Stream, reader: &mut Reader<'_>) -> Result<(), Malformed> {
    let name = reader.string()?;
    let last = read_id(reader)?;
    let read = match kind {
        kind::STREAM_EARLY => stream.log().added_up_to(last),
        _ => match reader.length()? {
            UNKNOWN => None,
            read => Some(i64::try_from(read).map_err(|_| NO_GROUP)?),
        },
    };
    if !stream.create_group(&name, last, read) {
        return Err(NO_GROUP);
    }
    let filled = stream.change_group(&name, |group, _| fill_group(kind, group, reader));
    filled.unwrap_or(Err(NO_GROUP))
}

/// Reads the pending entries and the consumers. Each entry must belong to one consumer or be released.
fn fill_group(kind: u8, group: &mut Group, reader: &mut Reader<'_>) -> Result<(), Malformed> {
    let mut unassigned = BTreeMap::new();
    for _ in 0..reader.length()? {
        let id = id_of(reader.array()?);
        let (delivered, deliveries) = (read_time(reader)?, reader.length()?);
        if unassigned.insert(id, (delivered, deliveries)).is_some() {
            return Err(NO_GROUP);
        }
    }
    for _ in 0..reader.length()? {
        let name = reader.string()?;
        let seen = read_time(reader)?;
        let active = match kind {
            kind::STREAM | kind::STREAM_IDEMPOTENT | kind::STREAM_RELEASED => match reader.number()? {
                NEVER => None,
                time => Some(checked_time(time)?),
            },
            _ => Some(seen),
        };
        let consumer = group.create_consumer(&name, seen).ok_or(NO_GROUP)?;
        for _ in 0..reader.length()? {
            let id = id_of(reader.array()?);
            let (delivered, deliveries) = unassigned.remove(&id).ok_or(NO_GROUP)?;
            group.give(id, Pending { consumer, delivered, deliveries }, seen);
        }
        group.set_active(consumer, active);
    }
    if kind == kind::STREAM_RELEASED {
        for _ in 0..reader.length()? {
            let id = id_of(reader.array()?);
            let (_, deliveries) = unassigned.remove(&id).ok_or(NO_GROUP)?;
            group.release(id, deliveries);
        }
    }
    if unassigned.is_empty() { Ok(()) } else { Err(NO_GROUP) }
}

/// A time in milliseconds since the Unix epoch.
pub(super) fn read_time(reader: &mut Reader<'_>) -> Result<u64, Malformed> {
    checked_time(reader.number()?)
}

fn checked_time(time: u64) -> Result<u64, Malformed> {
    if i64::try_from(time).is_ok() { Ok(time) } else { Err(NO_TIME) }
}

pub(super) fn read_id(reader: &mut Reader<'_>) -> Result<Id, Malformed> {
    Ok(Id { ms: reader.length()?, seq: reader.length()? })
}

fn id_of(bytes: [u8; ID_BYTES]) -> Id {
    let number = u128::from_be_bytes(bytes);
    Id { ms: (number >> 64) as u64, seq: number as u64 }
}
