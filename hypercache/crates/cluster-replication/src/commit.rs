//! Submits a leader's writes to the replication streams and the WAL in one order, and keeps each partition's mark.

use std::sync::Arc;

use hypercache_cluster::recovery::Integrity;
use hypercache_store::recorder::Sequence;
use hypercache_store::streams::{Entry, WalRecord};
use smallvec::SmallVec;

use crate::backlog::Position;
use crate::positions::Mark;
use crate::stream::Stream;
use crate::{Replication, backlog};

impl Replication {
    /// See `Streams::commit`.
    pub(super) fn submit(&self, entries: &mut [Entry], mut wal: Option<WalRecord<'_>>) -> Option<Sequence> {
        if self.registry().is_report_due() {
            self.memory.changed.notify_one();
        }
        entries.sort_unstable_by_key(|entry| entry.partition);
        let mut slots = SmallVec::<_, 1>::new();
        let write = (entries.len() > 1).then(|| Arc::new(()));
        for entry in &*entries {
            let Some(stream) = self.stream(entry.partition) else { continue };
            let Some(mut slot) = self.positions.lock(entry.partition) else { continue };
            let Some(position) = stream.push(&entry.record, entry.shards.iter().copied(), write.as_ref())
            else {
                continue;
            };
            match &mut wal {
                Some(wal) => slot.add_to(wal.record, position, entry.is_unlogged),
                None => slot.skip(self.registry(), position, entry.is_unlogged),
            }
            slots.push(slot);
        }
        if write.is_some() {
            drop(write);
            entries
                .iter()
                .filter_map(|entry| self.stream(entry.partition))
                .for_each(Stream::release_spanning);
        }
        wal.map(WalRecord::append)
    }

    /// Lets a new stream continue from the data that the node has loaded.
    pub(super) fn resume(&self, stream: &Stream) {
        let partition = stream.partition;
        let Some(mut slot) = self.positions.lock(partition) else { return };
        slot.mark.resumable &= !self.has_unlogged_data(partition);
        match slot.backlog.take() {
            Some(backlog) if slot.mark.resumable && backlog.last() == slot.mark.position => {
                stream.state().backlog = backlog
            }
            _ if slot.mark.resumable => stream.state().backlog.begin_at(slot.mark.position),
            // No position describes this data.
            _ if self.has_data(partition) => stream.forget(backlog::new_era(0)),
            _ => {}
        }
    }

    /// Changes the mark of a partition and appends it to the WAL.
    pub(super) fn update_mark(&self, stream: &Stream, change: impl FnOnce(&mut Mark)) {
        if let Some(mut slot) = self.positions.lock(stream.partition) {
            change(&mut slot.mark);
            slot.save(self.registry());
        }
    }

    /// Records that the cluster counts this node's replica as in sync.
    pub(super) fn confirm_mark(&self, stream: &Stream) {
        let Some(mut slot) = self.positions.lock(stream.partition) else { return };
        slot.was_in_sync = true;
        if (slot.mark.integrity < Integrity::Complete || slot.mark.rewound) && stream.state().copy.is_none() {
            slot.confirm(self.registry());
            drop(slot);
            // Otherwise a crash before the next write would look like a lost disk. A WAL that fails reports that
            // itself.
            drop(self.deps.durability.wal().map(|log| log.write(log.appended())));
        }
    }

    /// Starts to accept entries as the leader of a generation.
    pub(super) fn open_stream(&self, stream: &Stream, generation: u32) {
        let partition = stream.partition;
        let Some(mut slot) = self.positions.lock(partition) else { return };
        if !slot.mark.resumable {
            // No position describes the data, so it gets one that no replica has, unless nothing has happened yet.
            if self.has_data(partition) || stream.state().backlog.last() != Position::default() {
                stream.forget(backlog::new_era(generation));
            }
            slot.mark.position = stream.state().backlog.last();
            (slot.mark.resumable, slot.mark.unlogged) = (true, self.has_unlogged_data(partition));
            slot.save(self.registry());
        }
        stream.open(generation, backlog::new_era(generation));
    }

    /// Starts leading a partition that has no other replica. Its writes get no entries, so the mark outranks them all.
    pub(super) fn lead_alone(&self, stream: &Stream, generation: u32) {
        if stream.is_open() {
            self.update_mark(stream, |mark| mark.resumable = false);
            stream.close();
        }
        let unlogged = self.stores_of(stream.partition).any(|store| store.wal_policy().is_none());
        let position = Position { era: backlog::new_era(generation), index: u64::MAX };
        self.update_mark(stream, |mark| *mark = Mark { position, resumable: false, unlogged, ..*mark });
    }
}
