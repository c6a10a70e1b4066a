//! Updates a shard's indexes and statistics when an entry changes.

use crate::keyspace::entry::{Entry, UnixMillis};
use crate::keyspace::key_stats::{NO_BIN, PublishedKeyStats, TYPES, bin_of_length};
use crate::keyspace::shard::Shard;

/// The properties of an entry that the shard tracks.
#[derive(Clone, Copy)]
pub(super) struct Noted {
    /// The index of its type in `TYPE_NAMES`.
    pub(super) kind: u8,
    /// Its bin in the histogram of its type.
    bin: u8,
    /// The index of its dictionary, if it is compressed.
    pub(super) dictionary: u8,
    /// Its `plain_footprint` if it is compressed, and otherwise 0.
    pub(super) plain_bytes: u32,
    pub(super) bytes: usize,
    pub(super) deadline: Option<UnixMillis>,
    field_deadline: Option<UnixMillis>,
}

impl Noted {
    pub(super) const NOTHING: Self = Self {
        kind: 0,
        bin: NO_BIN,
        dictionary: 0,
        plain_bytes: 0,
        bytes: 0,
        deadline: None,
        field_deadline: None,
    };

    #[inline(always)]
    pub(super) fn of(entry: &Entry) -> Self {
        if let Some(text) = entry.fixed_text() {
            let (bin, bytes) = (bin_of_length(text.len()), entry.footprint());
            return Self { bin, bytes, deadline: entry.deadline(), ..Self::NOTHING };
        }
        if entry.is_compressed() {
            return Self::of_compressed(entry);
        }
        let (kind, bin, bytes) = entry.measure();
        Self {
            kind,
            bin,
            bytes,
            deadline: entry.deadline(),
            field_deadline: entry.earliest_part(),
            ..Self::NOTHING
        }
    }

    pub(super) fn with_deadline(self, deadline: Option<UnixMillis>) -> Self {
        Self { deadline, ..self }
    }

    #[inline(always)]
    pub(super) fn expiring_bytes(self) -> usize {
        if self.deadline.is_some() { self.bytes } else { 0 }
    }

    #[cold]
    fn of_compressed(entry: &Entry) -> Self {
        let summary = entry.summary().unwrap_or_default();
        Self {
            kind: entry.type_index() as u8,
            bin: if entry.type_index() < TYPES { bin_of_length(summary.length) } else { NO_BIN },
            dictionary: summary.dictionary,
            plain_bytes: entry.plain_footprint() as u32,
            bytes: entry.footprint(),
            deadline: entry.deadline(),
            field_deadline: None,
        }
    }
}

impl Shard {
    /// As `note`, for an entry that is in the table before and after.
    #[inline(always)]
    pub(super) fn note_change(&mut self, hash: u64, before: Noted, after: Noted) {
        self.table.retime(hash, before.deadline, after.deadline);
        self.note(hash, before, after);
    }

    /// Updates sizes and field deadlines for a changed entry, and marks the key for blocked clients.
    #[inline(always)]
    pub(super) fn note(&mut self, hash: u64, before: Noted, after: Noted) {
        self.waits.note(hash);
        if after.bytes > 0 {
            self.touches.written(hash, after.bytes, after.deadline);
        }
        self.note_size(hash, before, after);
        self.field_deadlines.retime(hash, before.field_deadline, after.field_deadline);
        self.key_stats.resize((before.kind, before.bin), (after.kind, after.bin));
        self.key_stats.retime(before.deadline, after.deadline);
    }

    /// The part of `note` for an entry whose value has only changed its representation.
    #[inline(always)]
    pub(super) fn note_size(&mut self, hash: u64, before: Noted, after: Noted) {
        self.biggest.note(hash, (before.kind, before.bytes), (after.kind, after.bytes));
        self.entry_bytes = self.entry_bytes - before.bytes + after.bytes;
        self.expiring_bytes = self.expiring_bytes - before.expiring_bytes() + after.expiring_bytes();
        if before.plain_bytes | after.plain_bytes != 0 {
            self.note_compressed(before, after);
        }
    }

    /// Publishes the key statistics that have changed.
    #[inline]
    pub(in crate::keyspace) fn publish_key_stats(&self, to: &PublishedKeyStats) {
        self.key_stats.publish(self.table.expiring(), to);
    }
}
