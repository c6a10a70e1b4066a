//! The replica's side of a full sync.
//!
//! A replica with persistent data first writes the image to disk (`staged_image`), and then replaces its keys from that
//! file. The replica therefore always has either its old data or the new data, even if it or the leader fails. Any
//! other replica loads the image as it arrives.

use std::io;
use std::sync::Arc;

use hypercache_cluster::recovery::Integrity;
use hypercache_command_engine::commit::write_wal;
use hypercache_config::PersistenceMode;
use hypercache_persistence_files::disk::{Disk, RealDisk};
use hypercache_store::captures::{Claim, Scope, Work};
use hypercache_store::pause_points::Point;
use hypercache_telemetry::Event;
use hypercache_telemetry::events::replication::{FullSyncFailed, FullSyncReceived, StagingSkipped};

use super::Receiver;
use crate::apply::ApplyError;
use crate::backlog::Position;
use crate::message::{Mark, Message, ReplicaState, SyncChunk};
use crate::staged_image::{CompleteImage, StagedImage};
use crate::stream::Stream;
use crate::{Replication, backlog, positions};

/// The free disk space that staging needs, in image sizes: one for the staged file, and one for the WAL or a snapshot.
const DISK_COPIES: u64 = 2;

impl Receiver<'_> {
    pub(super) fn begin_full_sync(&mut self, mark: Mark) -> ReplicaState {
        let Some(stream) = self.writable(mark.partition) else { return ReplicaState::Waits };
        let mut turn = stream.turn.lock();
        if !self.admits(stream, mark.generation) {
            return ReplicaState::Waits;
        }
        // Wait for a map of the leader's generation or later, which shows whether an election has passed over this
        // replica.
        let map = self.replication.view().map().clone();
        let wanted = map.get(mark.partition).filter(|wanted| wanted.generation >= mark.generation);
        if !wanted.is_some_and(|wanted| self.replication.protect(stream, wanted)) {
            return ReplicaState::Waits;
        }
        stream.set_staged(&mut turn, None);
        if self.has_data_to_protect(stream) {
            let reports = self.replication.view().reports.read(&map).unwrap_or_default();
            let staged = self.stage(mark, reports.size(&map, mark.partition).bytes);
            stream.set_staged(&mut turn, staged.inspect_err(|error| skip_staging(stream, error)).ok());
        }
        self.replication.memory.changed.notify_one();
        if turn.is_none() {
            let captures = &self.replication.registry().captures;
            let Some(claim) = captures.try_claim(Work::Replace, Scope::Partition(mark.partition)) else {
                return ReplicaState::Waits;
            };
            self.empty(stream, mark, &claim);
        }
        ReplicaState::Has(mark.last)
    }

    fn has_data_to_protect(&self, stream: &Stream) -> bool {
        let (replication, partition) = (self.replication, stream.partition);
        let mut persistent = replication
            .stores_of(partition)
            .filter(|store| store.persistence_mode() != PersistenceMode::Disabled);
        let has_keys = persistent.any(|store| replication.keys_of(store, partition) > 0);
        let state = stream.state();
        has_keys && state.copy.is_none() && !state.cannot_stage
    }

    fn stage(&self, mark: Mark, bytes: u64) -> io::Result<StagedImage> {
        let data_dir = &self.replication.deps.data_dir;
        if RealDisk.space(data_dir)?.free < DISK_COPIES * bytes {
            return Err(io::ErrorKind::StorageFull.into());
        }
        StagedImage::create(data_dir, mark)
    }

    /// Deletes the old keys. The caller needs the claim, because a running capture could retain the old keys in memory
    /// beside the new keys.
    fn empty(&mut self, stream: &Stream, mark: Mark, _: &Claim) {
        // Until the sync ends, no position describes the data.
        stream.forget(backlog::new_era(0));
        stream.state().copy = Some(mark.copy);
        self.apply.empty(stream.partition);
    }

    /// Stages or loads a `SyncChunk` or `SyncPart` message.
    pub(super) fn continue_full_sync(&mut self, message: &Message, piece: &SyncChunk) -> ReplicaState {
        let Some(stream) = self.writable(piece.partition) else { return ReplicaState::Waits };
        let mut turn = stream.turn.lock();
        let is_accepted = match turn.as_mut().filter(|image| image.id == piece.copy) {
            Some(image) => {
                let appended = image.append(message).inspect_err(|error| skip_staging(stream, error));
                if appended.is_err() {
                    stream.set_staged(&mut turn, None);
                }
                appended.is_ok()
            }
            None => self.load(stream, message, piece),
        };
        if is_accepted { ReplicaState::Has(Position::default()) } else { ReplicaState::Waits }
    }

    /// Loads the keys of a message, if it belongs to the running full sync. The caller holds the stream's turn.
    fn load(&mut self, stream: &Stream, message: &Message, piece: &SyncChunk) -> bool {
        if stream.state().copy != Some(piece.copy) || stream.is_sealed() {
            return false;
        }
        let SyncChunk { store, time, entries, .. } = piece;
        let loaded = match message {
            Message::SyncPart(_) => self.apply.part(*store, *time, entries),
            _ => self.apply.piece(*store, *time, entries),
        };
        match &loaded {
            // Without the store, the leader starts again later.
            Ok(()) | Err(ApplyError::NoStore(_)) => {}
            Err(error) => self.mark_diverged(stream, error),
        }
        loaded.is_ok()
    }

    /// Blocks for as long as loading a staged image takes.
    pub(super) fn end_full_sync(&mut self, mark: Mark) -> ReplicaState {
        let Some(stream) = self.writable(mark.partition) else { return ReplicaState::Waits };
        let mut turn = stream.turn.lock();
        if !self.admits(stream, mark.generation) {
            return ReplicaState::Waits;
        }
        let is_staged = turn.as_ref().is_some_and(|image| image.id == mark.copy);
        stream.state().is_installing = is_staged;
        let is_done = match is_staged.then(|| stream.set_staged(&mut turn, None)).flatten() {
            None => self.finish(stream, mark),
            Some(staged) => {
                drop(turn);
                let image = staged.complete(mark).inspect_err(|error| skip_staging(stream, error));
                let is_installed = image.is_ok_and(|image| self.install(stream, image));
                stream.state().is_installing = false;
                is_installed
            }
        };
        self.replication.memory.changed.notify_one();
        if is_done { ReplicaState::Has(mark.last) } else { ReplicaState::Waits }
    }

    /// Gives the loaded keys their position. The caller holds the stream's turn.
    fn finish(&mut self, stream: &Stream, Mark { partition, copy, last, .. }: Mark) -> bool {
        let mut state = stream.state();
        if state.copy.take_if(|running| *running == copy).is_none() {
            return false;
        }
        state.cannot_stage = false;
        state.backlog.begin_at(last);
        drop(state);
        let unlogged = self.replication.has_unlogged_data(partition);
        let mark = positions::Mark {
            position: last,
            integrity: Integrity::Complete,
            resumable: true,
            unlogged,
            rewound: false,
        };
        self.apply.set_mark(partition, mark);
        FullSyncReceived { partition: &stream.name(), node: &self.from.name() }.emit();
        true
    }

    /// Replaces the keys with an image. This needs no leader, and continues if the leader changes. The image file is
    /// deleted, unless the node is stopping and needs the file at the next start.
    fn install(&mut self, stream: &Stream, image: CompleteImage) -> bool {
        let installed = self.load_image(stream, &image);
        if installed.is_err() && (stream.is_sealed() || self.replication.registry().captures.is_closed()) {
            return false;
        }
        image.remove();
        if let Err(error) = &installed {
            let message = format!("cannot load the staged full sync: {error}");
            FullSyncFailed { partition: &stream.name(), node: &self.from.name(), message: &message }.emit();
            stream.state().cannot_stage = true;
        }
        installed.is_ok()
    }

    fn load_image(&mut self, stream: &Stream, image: &CompleteImage) -> io::Result<()> {
        let interrupted = || io::Error::other("the replica's role or stores have changed");
        let (mut next, wal) = (image.messages()?, self.replication.deps.durability.wal());
        let Message::SyncStart(mark) = next()? else { return Err(io::ErrorKind::InvalidData.into()) };
        self.replication.registry().pause_at(Point::FullSyncStaged);
        // A snapshot of half the keys must not replace the old files, so the claim lasts until the end.
        let captures = &self.replication.registry().captures;
        let claim = captures.claim(Work::Replace, Scope::Partition(mark.partition), || !stream.is_sealed());
        let turn = stream.turn.lock();
        let may_replace = !stream.leads() && !stream.is_open() && !stream.is_sealed();
        let claim = claim.filter(|_| may_replace).ok_or_else(interrupted)?;
        self.empty(stream, mark, &claim);
        drop(turn);
        self.replication.registry().pause_at(Point::FullSyncEmptied);
        loop {
            let message = next()?;
            let turn = stream.turn.lock();
            let (Message::SyncChunk(piece) | Message::SyncPart(piece)) = &message else {
                let is_finished = message == Message::SyncEnd(mark) && self.finish(stream, mark);
                drop(turn);
                is_finished.then_some(()).ok_or_else(interrupted)?;
                return wal.map_or(Ok(()), |wal| wal.sync()).map_err(io::Error::other);
            };
            self.load(stream, &message, piece).then_some(()).ok_or_else(interrupted)?;
            drop(turn);
            if let Some((wal, (sequence, _))) = wal.zip(self.apply.due.logged) {
                write_wal(wal, sequence).map_err(io::Error::other)?;
            }
        }
    }
}

/// Lets the next full sync of a partition replace its keys directly.
fn skip_staging(stream: &Stream, error: &io::Error) {
    stream.state().cannot_stage = true;
    StagingSkipped { partition: &stream.name(), message: &error.to_string() }.emit();
}

impl Replication {
    /// Completes a full sync that the previous process had staged and begun to load.
    pub(crate) fn resume_full_sync(self: &Arc<Self>, stream: &Stream) {
        let (partition, mark) = (stream.partition, self.positions.mark(stream.partition));
        let Some(image) = CompleteImage::find(&self.deps.data_dir, partition) else { return };
        let is_unfinished =
            mark.integrity == Integrity::Missing && mark.position == Position::default() && !mark.rewound;
        let (Some(me), true) = (self.view().me(), is_unfinished) else {
            return image.remove();
        };
        stream.state().is_installing = true;
        let replication = Arc::clone(self);
        self.handle.spawn_blocking(move || {
            let Some(stream) = replication.stream(partition) else { return };
            Receiver::new(&replication, me).install(stream, image);
            if replication.positions.is_rolled_back() {
                // The staged image was rolled back together with the other files.
                replication
                    .update_mark(stream, |mark| mark.integrity = mark.integrity.min(Integrity::Restored));
            }
            stream.state().is_installing = false;
        });
    }
}
