//! Replies and errors that the stream commands share.

use hypercache_data::value::element::{Element, write_element};
use hypercache_data::value::stream::block::Entry;
use hypercache_data::value::stream::id::Id;
use hypercache_resp::ReplyWriter;

use crate::ReplyError;

/// Writes an ID.
pub(super) fn write_id(reply: &mut ReplyWriter, id: Id) {
    reply.bulk(id.text());
}

/// Writes an entry: its ID, then its alternating fields and values.
pub(super) fn write_entry(reply: &mut ReplyWriter, entry: Entry<'_>) {
    reply.array(2);
    write_id_and_fields(reply, entry);
}

/// Writes an entry as `XREADGROUP CLAIM` does, with its idle time and its earlier deliveries.
pub(super) fn write_claimed(reply: &mut ReplyWriter, entry: Entry<'_>, idle: u64, deliveries: u64) {
    reply.array(4);
    write_id_and_fields(reply, entry);
    reply.number(idle);
    reply.number(deliveries);
}

fn write_id_and_fields(reply: &mut ReplyWriter, entry: Entry<'_>) {
    write_id(reply, entry.id);
    reply.array(2 * entry.fields.len());
    for (name, value) in entry.fields {
        write_element(reply, name);
        write_element(reply, value);
    }
}

/// Writes an array whose elements `write` writes. `write` returns their number.
pub(super) fn write_counted(reply: &mut ReplyWriter, write: impl FnOnce(&mut ReplyWriter) -> usize) {
    let mut written = reply.part();
    let count = write(&mut written);
    reply.array(count);
    reply.append(&written);
}

/// Writes an array of entries.
pub(super) fn write_entries<'a>(reply: &mut ReplyWriter, entries: impl Iterator<Item = Entry<'a>>) {
    write_counted(reply, |reply| entries.map(|entry| write_entry(reply, entry)).count());
}

/// Converts a `COUNT` to a limit. Zero or less means unlimited.
pub(super) fn limit(count: i64) -> usize {
    usize::try_from(count).ok().filter(|count| *count > 0).unwrap_or(usize::MAX)
}

/// There is no such key, or the stream has no such group.
pub(super) fn no_key_or_group(key: &[u8], group: &[u8], suffix: &str) -> ReplyError {
    let text = format!(
        "No such key '{}' or consumer group '{}'{suffix}",
        String::from_utf8_lossy(key),
        String::from_utf8_lossy(group)
    );
    ReplyError::with_prefix("NOGROUP", text)
}

/// The stream has no such group.
pub(super) fn no_group(key: &[u8], group: &[u8]) -> ReplyError {
    let text = format!(
        "No such consumer group '{}' for key name '{}'",
        String::from_utf8_lossy(group),
        String::from_utf8_lossy(key)
    );
    ReplyError::with_prefix("NOGROUP", text)
}

/// The most that an entry without its fields takes in a reply, or in the pending entries of a group.
pub(super) const ID_BYTES: usize = 128;

/// The most bytes that `write_entry` writes.
pub(super) fn entry_bytes(entry: Entry<'_>) -> usize {
    let bytes = |element| match element {
        Element::Int(_) => 28,
        other => other.text_len() + 14,
    };
    ID_BYTES + entry.fields.map(|(name, value)| bytes(name) + bytes(value)).sum::<usize>()
}
