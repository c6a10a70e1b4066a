//! Applies Raft entries to the cluster metadata, and snapshots it to a file so that the Raft log stays short.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use futures_util::{Stream, TryStreamExt};
use hypercache_persistence_files::disk::{Disk, if_found};
use hypercache_persistence_files::manifest;
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::{EntryPayload, OptionalSend, RaftSnapshotBuilder};
use parking_lot::Mutex;
use serde::Serialize;
use thiserror::Error;
use tokio::sync::watch;
use xxhash_rust::xxh3::xxh3_64;

use crate::identity;
use crate::metadata::ClusterMetadata;
use crate::raft::forks::Outline;
use crate::raft::format::{LogPosition, Members, State, log_id, place};
use crate::raft::{LogIdOf, SnapshotMetaOf, SnapshotOf, StoredMembershipOf, Types, old_level, run_blocking};

pub(super) const FILE: &str = "agreement.json";
/// The size limit for reading the file.
const BYTES_MAX: u64 = 64 << 20;

/// Why the file cannot be used.
#[derive(Debug, Error)]
pub enum StateError {
    /// The file has a later format.
    #[error("{0}: {newer}", newer = identity::NEWER)]
    Newer(PathBuf),
    /// The file is corrupt or unreadable.
    #[error("{path}: {reason}; remove this file to rejoin the cluster as a new node")]
    Damaged { path: PathBuf, reason: String },
}

/// The contents of the file.
#[derive(Serialize)]
struct Versioned<'a> {
    format: u32,
    #[serde(flatten)]
    state: &'a State,
}

/// The state that entries are applied to. Clones share it.
#[derive(Clone)]
pub struct StateMachine {
    inner: Arc<Inner>,
}

struct Inner {
    disk: Arc<dyn Disk>,
    directory: PathBuf,
    now: Mutex<Now>,
    /// Whether the file may be written. Locked during each write.
    is_open: Mutex<bool>,
    /// Publishes the metadata.
    published: Arc<watch::Sender<Arc<ClusterMetadata>>>,
}

struct Now {
    state: State,
    saved: Option<State>,
    /// Whether the state is at least as new as before the restart. An older state is never published.
    is_current: bool,
}

impl StateMachine {
    /// Loads a directory's snapshot. `published` receives changes after `publish` is called.
    pub fn open(
        disk: Arc<dyn Disk>,
        directory: &Path,
        published: Arc<watch::Sender<Arc<ClusterMetadata>>>,
    ) -> Result<Self, StateError> {
        let saved = read(&*disk, directory)?;
        let now = Now { state: saved.clone().unwrap_or_default(), saved, is_current: false };
        let (directory, now, is_open) = (directory.to_owned(), Mutex::new(now), Mutex::new(true));
        Ok(Self { inner: Arc::new(Inner { disk, directory, now, is_open, published }) })
    }

    /// Waits for a running write of the file and refuses further ones.
    pub fn close(&self) {
        *self.inner.is_open.lock() = false;
    }

    /// Publishes the metadata, now and after each change.
    pub fn publish(&self) {
        let mut now = self.inner.now.lock();
        now.is_current = true;
        self.notify(&now);
    }

    /// The metadata on this node, even if it is stale.
    #[cfg(test)]
    pub fn metadata(&self) -> ClusterMetadata {
        self.inner.now.lock().state.metadata.clone()
    }

    /// The last applied entry.
    pub(super) fn applied(&self) -> Option<LogPosition> {
        self.inner.now.lock().state.applied
    }

    pub(super) fn outline(&self) -> Outline {
        self.inner.now.lock().state.outline.clone()
    }

    /// Whether the metadata is current, and has no map.
    pub(super) fn lacks_map(&self) -> bool {
        let now = self.inner.now.lock();
        now.is_current && !now.state.metadata.map.has_formed()
    }

    /// The metadata, if it is current and is not published because of its feature level.
    pub(super) fn withheld(&self) -> Option<ClusterMetadata> {
        let now = self.inner.now.lock();
        (now.is_current && old_level::is_old(&now.state.metadata)).then(|| now.state.metadata.clone())
    }

    fn notify(&self, now: &Now) {
        if now.is_current && !old_level::is_old(&now.state.metadata) {
            self.inner.published.send_if_modified(|published| {
                let is_new = published.version < now.state.metadata.version;
                if is_new {
                    *published = Arc::new(now.state.metadata.clone());
                }
                is_new
            });
        }
    }

    /// Persists a snapshot, after which the log can purge the entries that it covers.
    pub(super) async fn save(&self, state: State) -> io::Result<()> {
        let inner = Arc::clone(&self.inner);
        let saving = run_blocking(&*self.inner.disk, move || {
            let is_open = inner.is_open.lock();
            if !*is_open {
                return Err(io::Error::other("the Raft state has been replaced"));
            }
            // openraft builds a snapshot in its own task, so a later one may have been installed meanwhile.
            let index = |state: &State| state.applied.map(|place| place.index);
            if inner.now.lock().saved.as_ref().is_some_and(|saved| index(saved) > index(&state)) {
                return Ok(());
            }
            write(&*inner.disk, &inner.directory, &state)?;
            inner.now.lock().saved = Some(state);
            Ok(())
        });
        saving.await?
    }
}

/// Atomically replaces a directory's snapshot.
pub(super) fn write(disk: &dyn Disk, directory: &Path, state: &State) -> io::Result<()> {
    let mut text =
        serde_json::to_vec(&Versioned { format: identity::FORMAT, state }).map_err(io::Error::other)?;
    let checksum = xxh3_64(&text);
    text.extend(format!("\n{checksum:016x}\n").into_bytes());
    manifest::replace(disk, directory, FILE, &text)
}

/// Reads a directory's snapshot, if it has one.
pub(super) fn read(disk: &dyn Disk, directory: &Path) -> Result<Option<State>, StateError> {
    let path = directory.join(FILE);
    let damaged = |reason: String| StateError::Damaged { path: path.clone(), reason };
    let disk_error = |error: io::Error| damaged(error.to_string());
    let Some(bytes) = if_found(disk.read(&path, BYTES_MAX)).map_err(disk_error)? else { return Ok(None) };
    let text = std::str::from_utf8(&bytes).map_err(|_| damaged("the file is not valid UTF-8".to_owned()))?;
    let parts =
        text.trim_end().rsplit_once('\n').ok_or_else(|| damaged("the file is truncated".to_owned()))?;
    if u64::from_str_radix(parts.1, 16) != Ok(xxh3_64(parts.0.as_bytes())) {
        return Err(damaged("checksum mismatch".to_owned()));
    }
    if identity::is_newer(parts.0.as_bytes()) {
        return Err(StateError::Newer(path.clone()));
    }
    serde_json::from_str(parts.0).map(Some).map_err(|error| damaged(error.to_string()))
}

pub(super) fn meta_of(state: &State) -> io::Result<SnapshotMetaOf> {
    let (since, members) = state.members.clone();
    let membership = members.membership().map_err(io::Error::other)?;
    Ok(SnapshotMetaOf {
        last_log_id: log_id(state.applied),
        last_membership: StoredMembershipOf::new(log_id(since), membership),
    })
}

impl RaftSnapshotBuilder<Types> for StateMachine {
    type SnapshotData = State;

    async fn build_snapshot(&mut self) -> Result<SnapshotOf, io::Error> {
        let state = self.inner.now.lock().state.clone();
        self.save(state.clone()).await?;
        Ok(SnapshotOf { meta: meta_of(&state)?, snapshot: state })
    }
}

impl RaftStateMachine<Types> for StateMachine {
    type SnapshotData = State;
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> Result<(Option<LogIdOf>, StoredMembershipOf), io::Error> {
        let meta = meta_of(&self.inner.now.lock().state)?;
        Ok((meta.last_log_id, meta.last_membership))
    }

    async fn apply<S>(&mut self, mut entries: S) -> Result<(), io::Error>
    where
        S: Stream<Item = Result<EntryResponder<Types>, io::Error>> + Unpin + OptionalSend,
    {
        while let Some((entry, responder)) = entries.try_next().await? {
            let outcome = {
                let mut now = self.inner.now.lock();
                let at = LogPosition::from(&entry.log_id);
                now.state.applied = Some(at);
                now.state.outline.add(at);
                let outcome = match &entry.payload {
                    EntryPayload::Blank => Ok(now.state.metadata.version),
                    EntryPayload::Normal(proposal) => now.state.metadata.apply(proposal),
                    EntryPayload::Membership(membership) => {
                        now.state.members = (Some(at), Members::from(membership));
                        Ok(now.state.metadata.version)
                    }
                };
                self.notify(&now);
                outcome
            };
            if let Some(responder) = responder {
                responder.send(outcome);
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMetaOf, snapshot: State) -> Result<(), io::Error> {
        let membership = meta.last_membership.membership();
        let state = State {
            applied: place(meta.last_log_id.as_ref()),
            members: (place(meta.last_membership.log_id().as_ref()), Members::from(membership)),
            ..snapshot
        };
        self.save(state.clone()).await?;
        let mut now = self.inner.now.lock();
        now.state = state;
        self.notify(&now);
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<SnapshotOf>, io::Error> {
        let saved = self.inner.now.lock().saved.clone();
        saved.map(|state| Ok(SnapshotOf { meta: meta_of(&state)?, snapshot: state })).transpose()
    }
}
