//! Makes a stopped node the only voter of its cluster, after the quorum is permanently lost.
//!
//! The node's Raft state is rewritten as one snapshot in a new `Epoch`. Nodes refuse Raft messages from an earlier
//! epoch, and a node that learns of a later one discards its Raft state and follows the new leader.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use hypercache_persistence_files::disk::Disk;
use thiserror::Error;

use crate::identity::{Epoch, Identity};
use crate::metadata::{Change, ClusterMetadata, Proposal, Refused};
use crate::raft::file::LogContents;
use crate::raft::format::{LogPosition, Members, State, Vote};
use crate::raft::stored::Stored;
use crate::raft::{RaftGroupError, file, state_machine, stored};
use crate::{NodeId, features, identity};

/// Added to the Raft term and to every version and generation. The lost voters may have made changes that the survivor
/// never saw, and other nodes accept only higher numbers than they know.
const GAP: u32 = 1 << 20;

/// Why the quorum cannot be forced.
#[derive(Debug, Error)]
pub enum ForceError {
    #[error("{0} has no cluster metadata; use the data directory of a surviving cluster member")]
    NoMember(PathBuf),
    /// Part of the node's Raft state is missing.
    #[error("{0}: {1}; use the data directory of another surviving member")]
    Incomplete(PathBuf, &'static str),
    #[error(transparent)]
    Files(#[from] RaftGroupError),
    #[error(transparent)]
    Refused(#[from] Refused),
}

/// The Raft state of a stopped member. The caller holds the lock of its data directory.
pub struct Survivor {
    disk: Arc<dyn Disk>,
    directory: PathBuf,
    identity: Identity,
    state: State,
    /// The highest term that it has voted in.
    term: u64,
}

impl Survivor {
    /// Reads a node's `identity::DIRECTORY` without changing it.
    pub fn open(disk: Arc<dyn Disk>, directory: &Path) -> Result<Self, ForceError> {
        if !identity::is_member(&*disk, directory).map_err(RaftGroupError::from)? {
            return Err(ForceError::NoMember(directory.to_owned()));
        }
        let identity =
            Identity::open(Arc::clone(&disk), directory, rand::random).map_err(RaftGroupError::from)?;
        let stored = Stored::read(&*disk, directory)?;
        if let Some(reason) = stored.missing(&identity) {
            return Err(ForceError::Incomplete(directory.to_owned(), reason));
        }
        let state = stored.replay();
        if !state.metadata.map.members.contains_key(&identity.node()) {
            return Err(ForceError::NoMember(directory.to_owned()));
        }
        let term = stored.log.and_then(|log| log.vote).map_or(0, |vote| vote.term);
        Ok(Self { disk, directory: directory.to_owned(), identity, state, term })
    }

    pub fn node(&self) -> NodeId {
        self.identity.node()
    }

    pub fn metadata(&self) -> &ClusterMetadata {
        &self.state.metadata
    }

    /// The term and index of its last Raft entry. The survivor with the highest pair has the latest metadata.
    pub fn last_entry(&self) -> (u64, u64) {
        self.state.applied.map_or((0, 0), |place| (place.term, place.index))
    }

    /// Makes this node the only voter. Returns the directory with a copy of the previous files.
    pub fn force(self) -> Result<PathBuf, ForceError> {
        let (me, (last_term, last_index)) = (self.node(), self.last_entry());
        let (node, term) = (u64::from(me.0), self.term.max(last_term) + u64::from(GAP));
        let place = LogPosition { term, node, index: last_index + 1 };
        let metadata = restarted(self.state.metadata)?;
        let nodes = metadata.map.members.keys().map(|member| member.0.into()).collect();
        let members = (Some(place), Members { voters: vec![[node].into()], nodes });
        let state = State { applied: Some(place), members, metadata, ..State::default() };
        let vote = Some(Vote { term, node, has_won: false });
        let log = LogContents {
            format: Some(identity::FORMAT),
            vote,
            purged: Some(place),
            ..LogContents::default()
        };
        let epoch = Epoch { number: self.identity.epoch().number + 1, forced_on: Some(me) };
        let (disk, directory, identity) = (&*self.disk, &self.directory, &self.identity);
        let write = || -> io::Result<PathBuf> {
            let copy = stored::back_up(disk, directory)?;
            state_machine::write(disk, directory, &state)?;
            file::write(disk, directory, &log)?;
            identity.enter(epoch).map_err(io::Error::other)?;
            Ok(copy)
        };
        Ok(write().map_err(|error| stored::not_replaced(directory, &error))?)
    }
}

/// The metadata as after a crash of all nodes, so that no partition gets a leader until its replicas have reported what
/// they have.
fn restarted(mut metadata: ClusterMetadata) -> Result<ClusterMetadata, Refused> {
    metadata.skip_versions(u64::from(GAP));
    metadata.map.version += u64::from(GAP);
    for partition in metadata.map.placements.values_mut().flatten() {
        partition.generation = partition.generation.saturating_add(GAP);
    }
    let members = || metadata.map.members.keys().copied();
    // The lost members can never announce a higher feature level, and recovery needs the higher level.
    let raise = Change::RaiseFeatureLevel { level: features::SUPPORTED, members: members().collect() };
    let down = Change::Down { nodes: members().collect(), term: metadata.term };
    // A member that is still running may have fallen out of sync since the survivor's last entry, so every member
    // counts as restarted.
    let restart = |node| {
        [Change::Returned { node, kept: false }, Change::Down { nodes: vec![node], term: metadata.term }]
    };
    let changes: Vec<Change> = [raise, down].into_iter().chain(members().flat_map(restart)).collect();
    for change in changes {
        metadata.apply(&Proposal { token: rand::random(), change })?;
    }
    Ok(metadata)
}
