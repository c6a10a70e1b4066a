//! The commit step: submits a command's writes to the WAL and the replicas while its locks are still held.
//!
//! A write goes through three stages:
//!
//! 1. `record` encodes it into the locks' `PendingWrites` when its handler returns.
//! 2. `Engine::commit` submits all that was written under the locks, as one WAL record and one entry per partition. A
//!    transaction or a script therefore commits once, atomically.
//! 3. The connection releases the locks and holds the reply until `Durability::committed` confirms the `PendingCommit`.

mod group;
mod record;

use std::hint::cold_path;
use std::sync::Arc;

pub use group::yield_to_writers;
use hypercache_command::context::Locks;
use hypercache_config::Fsync;
use hypercache_persistence_files::Log;
use hypercache_persistence_files::log::{LogFailure, Sequence};
use hypercache_session::Session;
use hypercache_session::pending_commit::PendingCommit;
use hypercache_store::pause_points::Point;
use hypercache_store::streams::Streams;

use crate::Engine;

impl Engine {
    /// Commits the writes made under `locks`, and makes the session's replies wait for them.
    #[inline(always)]
    pub(super) fn commit(&self, locks: &mut Locks<'_>, session: &mut Session) {
        self.registry.pause_at(Point::BeforeCommit);
        if !locks.writes.is_nothing()
            || self.registry.streams().is_some_and(|streams| !self.is_confirmed(streams, locks))
        {
            session.await_commit(self.submit(locks));
        }
    }

    /// Whether at least one shard is locked, and the replicas have acknowledged all writes to the locked shards.
    #[inline(never)]
    fn is_confirmed(&self, streams: &dyn Streams, locks: &Locks<'_>) -> bool {
        let unconfirmed =
            |(store, shard)| streams.unconfirmed(self.registry.section(self.registry.get(store)?, shard));
        !locks.is_empty() && locks.places().all(|place| unconfirmed(place).is_none())
    }

    /// Submits the pending writes to the WAL and the replicas. Returns the positions that must be acknowledged before
    /// replying. These include other clients' unacknowledged writes to the locked shards, which the reply may reveal.
    pub(super) fn submit(&self, locks: &mut Locks<'_>) -> PendingCommit {
        let mut pending = PendingCommit::default();
        if let Some((sequence, wal_policy)) = locks.writes.submit() {
            pending.add_logged(sequence, wal_policy.fsync);
        }
        let Some(streams) = self.registry.streams() else { return pending };
        cold_path();
        if locks.is_empty() {
            // The command locked one shard after another, so it may have read any partition.
            streams.all_unconfirmed().into_iter().for_each(|awaited| pending.add_replicated(awaited));
            return pending;
        }
        let places = locks.places().filter_map(|(store, shard)| Some((self.registry.get(store)?, shard)));
        let awaited =
            places.filter_map(|(store, shard)| streams.unconfirmed(self.registry.section(store, shard)));
        awaited.for_each(|awaited| pending.add_replicated(awaited));
        pending
    }
}

/// Waits until the WAL meets the `fsync` policy up to `sequence`. Other ready tasks on this thread run first, so that
/// one write call and one fsync serve them all.
///
/// # Errors
/// The WAL cannot be written, and the record may be lost.
pub async fn wait_for_wal(wal: &Arc<Log>, sequence: Sequence, fsync: Fsync) -> Result<(), LogFailure> {
    if wal.written() < sequence {
        yield_to_writers().await;
    }
    if fsync == Fsync::Always { wal.until_synced(sequence).await } else { write_wal(wal, sequence) }
}

/// Writes the WAL up to `sequence` without syncing it. The first task to call this also writes the other tasks'
/// records.
///
/// # Errors
/// As `wait_for_wal`.
pub fn write_wal(wal: &Log, sequence: Sequence) -> Result<(), LogFailure> {
    if wal.written() < sequence { wal.write(wal.appended()) } else { Ok(()) }
}
