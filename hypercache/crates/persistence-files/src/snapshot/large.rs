//! Encodes a frozen entry in bounded memory: as a stream of bytes for a file, or as commands for another node.

use std::io;
use std::io::Write as _;

use hypercache_data::keyspace::capture::LargeEntry;
use hypercache_data::rdb::part::Splitter;
use hypercache_data::rdb::{Sink, Writer, write_frozen};

use crate::block::ZSTD_LEVEL;
use crate::record;
use crate::record::ReplayInputs;
use crate::snapshot::entry;

fn write(large: &LargeEntry, writer: &mut Writer) {
    entry::write_header(&large.header, writer);
    write_frozen(&large.value, writer);
}

/// The whole entry in one buffer.
pub fn to_bytes(large: &LargeEntry) -> Vec<u8> {
    let mut writer = Writer::exact(Vec::new());
    write(large, &mut writer);
    writer.into_bytes()
}

/// Streams the entry. Every call produces the same bytes, so a first pass can find their length and checksum.
pub(crate) fn stream(large: &LargeEntry, sink: Sink<'_>) -> io::Result<()> {
    Writer::exact(Vec::new()).stream(sink, |writer| write(large, writer))
}

/// As `stream`, compressed into one zstd frame that declares `raw_length`, if given.
pub(crate) fn stream_zstd(large: &LargeEntry, raw_length: Option<u64>, sink: Sink<'_>) -> io::Result<()> {
    let mut encoder = zstd::stream::Encoder::new(Vec::new(), ZSTD_LEVEL)?;
    encoder.set_pledged_src_size(raw_length)?;
    stream(large, &mut |piece| {
        encoder.write_all(piece)?;
        sink(&std::mem::take(encoder.get_mut()))
    })?;
    sink(&encoder.finish()?)
}

/// The `RESTORE` commands that rebuild an entry part by part.
#[derive(Debug)]
pub struct RestoreCommands {
    large: LargeEntry,
    splitter: Splitter,
    now: u64,
}

impl RestoreCommands {
    /// `now` is the time of the capture.
    pub fn new(large: LargeEntry, now: u64) -> Self {
        Self { large, splitter: Splitter::default(), now }
    }

    pub fn entry(&self) -> &LargeEntry {
        &self.large
    }

    /// Appends the next command to a record. Returns false if none is left.
    pub fn push_next(&mut self, record: &mut Vec<u8>) -> bool {
        let Some(part) = self.splitter.next_frozen_part(&self.large.value) else { return false };
        let header = &self.large.header;
        // A session's TTL counts from its last use, so it is sent as a duration.
        let session_ttl = header.lifetime.map(|lifetime| lifetime.ttl);
        let ttl = session_ttl.or(header.deadline()).unwrap_or(0).to_string();
        let (option, usage) = match header.frequency {
            Some(frequency) => ("FREQ", frequency.to_string()),
            None => ("IDLETIME", header.entry.idle_seconds(self.now).to_string()),
        };
        let mut args: Vec<&[u8]> = vec![b"RESTORE", header.entry.key(), ttl.as_bytes(), &part, b"REPLACE"];
        args.extend([option.as_bytes(), usage.as_bytes()]);
        args.extend(session_ttl.is_none().then_some(&b"ABSTTL"[..]));
        record::push(record, ReplayInputs::default(), args.iter().copied());
        true
    }
}
