//! A node's Raft files as a whole, while Raft is not running: reading them, and discarding them when they must not be
//! used.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

use hypercache_persistence_files::disk::{Disk, if_found};
use hypercache_persistence_files::manifest;
use hypercache_telemetry::Event;
use hypercache_telemetry::events::cluster::RaftStateDiscarded;

use crate::identity::{Epoch, Identity};
use crate::metadata::ClusterMetadata;
use crate::raft::file::LogContents;
use crate::raft::format::{Payload, State, Vote};
use crate::raft::network::node_id;
use crate::raft::{RaftGroupError, file, state_machine};
use crate::{NodeId, identity};

/// The contents of the Raft files. A field is `None` if its file is missing.
pub(super) struct Stored {
    pub(super) log: Option<LogContents>,
    snapshot: Option<State>,
}

impl Stored {
    pub(super) fn read(disk: &dyn Disk, directory: &Path) -> Result<Self, RaftGroupError> {
        Ok(Self { log: file::read(disk, directory)?, snapshot: state_machine::read(disk, directory)? })
    }

    fn is_empty(&self) -> bool {
        self.snapshot.is_none()
            && self.log.as_ref().is_none_or(|log| log.vote.is_none() && log.last().is_none())
    }

    /// Which part of the state is missing, if any.
    pub(super) fn missing(&self, identity: &Identity) -> Option<&'static str> {
        if identity.join_promise().is_none() {
            return (!self.is_empty()).then_some("the node's identity is missing");
        }
        // The log is created before a node promises to join a cluster, and is never empty after the upgrade or a
        // snapshot.
        let must_have_records = identity.is_upgraded() || self.snapshot.is_some();
        match &self.log {
            None => Some("the Raft log is missing"),
            Some(log) if must_have_records && *log == LogContents::default() => Some("the Raft log is empty"),
            Some(log) => (!self.snapshot_covers(log)).then_some("the Raft snapshot is missing or outdated"),
        }
    }

    fn snapshot_covers(&self, log: &LogContents) -> bool {
        let applied = self.snapshot.as_ref().and_then(|state| state.applied);
        applied.map(|place| place.index) >= log.purged.map(|place| place.index)
    }

    /// The state after every entry, including those that are not known to be committed: a leader with this log would
    /// commit them.
    pub(super) fn replay(&self) -> State {
        let mut state = self.snapshot.clone().unwrap_or_default();
        let next = state.applied.map_or(0, |place| place.index + 1);
        for (_, entry) in self.log.iter().flat_map(|log| log.entries.range(next..)) {
            state.applied = Some(entry.place);
            match &entry.says {
                Payload::Nothing => {}
                // A refused change has no effect, here as on every node.
                Payload::Change(proposal) => drop(state.metadata.apply(proposal)),
                Payload::Members(members) => state.members = (Some(entry.place), members.clone()),
            }
        }
        state
    }

    /// The nodes that the latest Raft membership names.
    fn members(&self) -> BTreeSet<NodeId> {
        self.replay().members.1.nodes.into_iter().map(node_id).collect()
    }
}

/// The latest cluster metadata in a stopped node's `identity::DIRECTORY`, if it has any. Changes nothing.
pub fn metadata(disk: &dyn Disk, directory: &Path) -> Result<Option<ClusterMetadata>, RaftGroupError> {
    Ok(Some(Stored::read(disk, directory)?.replay().metadata).filter(|metadata| metadata.map.has_formed()))
}

/// Gives the node a new ID if part of its Raft state is gone. Under its old ID it could vote twice in a term, or elect
/// a leader that lacks an entry which it had acknowledged.
pub fn discard_if_incomplete(
    disk: &dyn Disk,
    directory: &Path,
    identity: &Identity,
) -> Result<(), RaftGroupError> {
    let stored = Stored::read(disk, directory)?;
    let Some(reason) = stored.missing(identity) else { return Ok(()) };
    let discard = || {
        let copy = back_up(disk, directory)?;
        // After a crash here, the files have no identity and are discarded again.
        identity.renew(rand::random(), stored.members()).map_err(io::Error::other)?;
        remove(disk, directory)?;
        let message = format!("{reason}; the node rejoins with a new ID");
        RaftStateDiscarded { path: &copy.to_string_lossy(), message: &message }.emit();
        Ok(())
    };
    discard().map_err(|error| not_replaced(directory, &error))
}

/// Starts a later epoch with empty Raft state. The node keeps its ID, because it has never voted in that epoch.
pub(super) fn enter_epoch(
    disk: &dyn Disk,
    directory: &Path,
    identity: &Identity,
    epoch: Epoch,
) -> Result<(), RaftGroupError> {
    let message = "force-quorum was run on another node, whose cluster metadata now applies";
    start_empty(disk, directory, message, None, || identity.enter(epoch).map_err(io::Error::other))
}

/// Discards the entries of a forked log. The node keeps its ID and its vote.
pub(super) fn leave_fork(disk: &dyn Disk, directory: &Path) -> Result<(), RaftGroupError> {
    let message = "the other nodes went on from older data; their cluster metadata now applies";
    let vote = file::read(disk, directory)?.and_then(|log| log.vote);
    start_empty(disk, directory, message, vote, || Ok(()))
}

/// Replaces the Raft files with a log that has only `vote`. `meanwhile` runs while there are no files.
fn start_empty(
    disk: &dyn Disk,
    directory: &Path,
    message: &str,
    vote: Option<Vote>,
    meanwhile: impl FnOnce() -> io::Result<()>,
) -> Result<(), RaftGroupError> {
    let is_empty = Stored::read(disk, directory).is_ok_and(|stored| stored.is_empty());
    let enter = || {
        if !is_empty {
            let copy = back_up(disk, directory)?;
            RaftStateDiscarded { path: &copy.to_string_lossy(), message }.emit();
        }
        // A crash before the last step leaves no log, so the node gets a new ID at its next start.
        remove(disk, directory)?;
        meanwhile()?;
        file::write(
            disk,
            directory,
            &LogContents { format: Some(identity::FORMAT), vote, ..LogContents::default() },
        )
    };
    enter().map_err(|error| not_replaced(directory, &error))
}

pub(super) fn not_replaced(directory: &Path, error: &io::Error) -> RaftGroupError {
    RaftGroupError::Replace(directory.to_owned(), error.to_string())
}

/// Copies the identity and the Raft files to the first unused `previous-N` subdirectory, and returns its path.
pub(super) fn back_up(disk: &dyn Disk, directory: &Path) -> io::Result<PathBuf> {
    let is_unused = |path: &PathBuf| disk.list(path).unwrap_or_default().is_empty();
    let copy = (1..u32::MAX).map(|number| directory.join(format!("previous-{number}"))).find(is_unused);
    let copy = copy.ok_or(io::ErrorKind::AlreadyExists)?;
    disk.create_dir(&copy)?;
    for name in [identity::FILE, file::FILE, state_machine::FILE] {
        if let Some(bytes) = if_found(disk.read(&directory.join(name), u32::MAX.into()))? {
            manifest::replace(disk, &copy, name, &bytes)?;
        }
    }
    disk.sync_dir(directory)?;
    Ok(copy)
}

fn remove(disk: &dyn Disk, directory: &Path) -> io::Result<()> {
    for name in [file::FILE, state_machine::FILE] {
        if_found(disk.remove(&directory.join(name)))?;
        disk.sync_dir(directory)?;
    }
    Ok(())
}
