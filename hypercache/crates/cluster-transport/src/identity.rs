//! A node's ID and cluster membership, persisted in its data directory.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use hypercache_persistence_files::disk::{Disk, if_found};
use hypercache_persistence_files::manifest;
use parking_lot::{RwLock, RwLockUpgradableReadGuard};
use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::NodeId;

/// The directory of a node's cluster files, below its data directory.
pub const DIRECTORY: &str = hypercache_persistence_files::layout::CLUSTER;
pub const FILE: &str = "identity.json";

/// The format of the files in `DIRECTORY` until the node has metadata, and in the first release.
pub const FIRST_FORMAT: u32 = 1;
/// The format of the files in `DIRECTORY` from then on, and the highest format that this build reads.
pub const FORMAT: u32 = 2;
/// The error for a file with a higher format.
pub const NEWER: &str =
    "a newer build of HyperCache wrote this file; start that build instead, and do not delete the file";

/// The size limit for reading the file.
const BYTES_MAX: u64 = 64 << 10;

/// Distinguishes clusters with the same name. Chosen at random when the cluster forms.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, derive_more::Display,
)]
#[display("{_0:016x}")]
pub struct ClusterId(pub u64);

/// A node's promise to join one cluster. It is binding, because other nodes may rely on it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct JoinPromise {
    pub cluster: ClusterId,
    /// The node that asked for the promise. It can release the promise until the cluster has formed.
    pub asked_by: NodeId,
}

impl JoinPromise {
    /// Why a node with this promise refuses another cluster's invitation.
    pub fn refusal(&self) -> String {
        let Self { cluster, asked_by } = self;
        format!(
            "the node has already accepted an invitation to cluster {cluster} from node {}",
            asked_by.name()
        )
    }
}

/// Identifies one history of a cluster's Raft group. Each `force-quorum` starts a new one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Epoch {
    /// How often a quorum has been forced.
    pub number: u32,
    /// The node on which a quorum was last forced.
    pub forced_on: Option<NodeId>,
}

impl Epoch {
    /// Whether the quorum was never forced.
    pub fn is_first(&self) -> bool {
        self.number == 0
    }
}

/// What a node that lost part of its Raft state knows about the cluster that its keys came from.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Origin {
    /// The cluster's ID, if the identity file survived.
    pub cluster: Option<ClusterId>,
    /// The cluster's members, as far as the surviving files name them, including the node's own former ID.
    pub members: BTreeSet<NodeId>,
}

impl Origin {
    /// Whether the keys came from `cluster`, which `member` belongs to.
    pub fn is_of(&self, cluster: ClusterId, member: NodeId) -> bool {
        self.cluster == Some(cluster) || self.members.contains(&member)
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Content {
    format: u32,
    node: NodeId,
    #[serde(rename = "pledge")]
    join_promise: Option<JoinPromise>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    silence_millis: Option<u64>,
    #[serde(default, skip_serializing_if = "Epoch::is_first")]
    epoch: Epoch,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    origin: Option<Origin>,
}

impl Content {
    fn new(drawn: u32) -> Self {
        let (node, epoch) = (NodeId(drawn.max(1)), Epoch::default());
        Self { format: FIRST_FORMAT, node, join_promise: None, silence_millis: None, epoch, origin: None }
    }
}

/// Why the identity cannot be loaded.
#[derive(Debug, Error)]
pub enum IdentityError {
    #[error("{path}: {error}")]
    Disk { path: PathBuf, error: io::Error },
    /// The file has a later format.
    #[error("{0}: {NEWER}")]
    Newer(PathBuf),
    /// The file is corrupt.
    #[error("{path}: {reason}; remove this file to rejoin the cluster as a new node")]
    Damaged { path: PathBuf, reason: String },
}

/// This node's persistent identity.
#[derive(Debug)]
pub struct Identity {
    disk: Arc<dyn Disk>,
    directory: PathBuf,
    /// A change holds the upgradable lock while it writes the file, so readers never wait for the disk.
    content: RwLock<Content>,
}

impl Identity {
    /// Loads the identity from a directory, or creates one with the ID that `draw` returns.
    pub fn open(
        disk: Arc<dyn Disk>,
        directory: &Path,
        draw: impl FnOnce() -> u32,
    ) -> Result<Self, IdentityError> {
        let path = directory.join(FILE);
        let disk_error = |error| IdentityError::Disk { path: path.clone(), error };
        disk.create_dir(directory).map_err(disk_error)?;
        let content = match read(&*disk, directory)? {
            Some(content) => content,
            None => {
                let content = Content::new(draw());
                write(&*disk, directory, &content).map_err(disk_error)?;
                content
            }
        };
        Ok(Self { disk, directory: directory.to_owned(), content: RwLock::new(content) })
    }

    pub fn disk(&self) -> &dyn Disk {
        &*self.disk
    }

    pub fn node(&self) -> NodeId {
        self.content.read().node
    }

    /// The node's promise to join a cluster, if it has made one.
    pub fn join_promise(&self) -> Option<JoinPromise> {
        self.content.read().join_promise
    }

    pub fn epoch(&self) -> Epoch {
        self.content.read().epoch
    }

    /// Persists a new epoch. The Raft files must already belong to it, or be absent.
    pub fn enter(&self, epoch: Epoch) -> Result<(), String> {
        self.change(self.content.upgradable_read(), |content| {
            (content.epoch, content.format) = (epoch, FORMAT)
        })
    }

    /// Whether the files have `FORMAT`.
    pub fn is_upgraded(&self) -> bool {
        self.content.read().format >= FORMAT
    }

    /// Switches to `FORMAT`, so that older builds refuse the directory before they read the Raft
    /// log. The node is a member by then, and no longer needs its origin.
    pub fn upgrade(&self) -> Result<(), String> {
        self.change(self.content.upgradable_read(), |content| {
            (content.format, content.origin) = (FORMAT, None)
        })
    }

    /// Takes a new node ID, which has never voted. Records the previous cluster and its `members` as the origin.
    pub fn renew(&self, drawn: u32, members: BTreeSet<NodeId>) -> Result<(), String> {
        self.change(self.content.upgradable_read(), |content| {
            let mut origin = content.origin.take().unwrap_or_default();
            origin.cluster = content.join_promise.map(|join_promise| join_promise.cluster).or(origin.cluster);
            origin.members.extend(members.into_iter().chain(content.join_promise.map(|_| content.node)));
            *content = Content { origin: Some(origin), ..Content::new(drawn) };
        })
    }

    /// Empty unless the node has lost part of its Raft state.
    pub fn origin(&self) -> Origin {
        self.content.read().origin.clone().unwrap_or_default()
    }

    /// Persists a promise to join a cluster. Fails if the node has promised to join another one.
    pub fn promise(&self, join_promise: JoinPromise) -> Result<(), String> {
        let content = self.content.upgradable_read();
        match content.join_promise {
            Some(known) if known.cluster == join_promise.cluster => Ok(()),
            Some(known) => Err(known.refusal()),
            None => self.change(content, |content| content.join_promise = Some(join_promise)),
        }
    }

    /// The persisted vote guard period (`raft::vote_guard`), if there is one.
    pub fn guard_period(&self) -> Option<Duration> {
        self.content.read().silence_millis.map(Duration::from_millis)
    }

    /// Persists the vote guard period.
    pub fn persist_guard_period(&self, time: Duration) -> Result<(), String> {
        let millis = u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        self.change(self.content.upgradable_read(), |content| content.silence_millis = Some(millis))
    }

    /// Withdraws the promise to a cluster that never formed. Does nothing if the current promise is another one.
    pub fn release(&self, join_promise: JoinPromise) -> Result<(), String> {
        let content = self.content.upgradable_read();
        let is_it = content.join_promise == Some(join_promise);
        if is_it { self.change(content, |content| content.join_promise = None) } else { Ok(()) }
    }

    fn change(
        &self,
        content: RwLockUpgradableReadGuard<'_, Content>,
        change: impl FnOnce(&mut Content),
    ) -> Result<(), String> {
        let mut new = content.clone();
        change(&mut new);
        write(&*self.disk, &self.directory, &new).map_err(|error| error.to_string())?;
        *RwLockUpgradableReadGuard::upgrade(content) = new;
        Ok(())
    }
}

/// Whether `directory`, a node's `DIRECTORY`, belongs to a cluster member. Changes nothing.
pub fn is_member(disk: &dyn Disk, directory: &Path) -> Result<bool, IdentityError> {
    Ok(read(disk, directory)?
        .is_some_and(|content| content.join_promise.is_some() || content.origin.is_some()))
}

fn read(disk: &dyn Disk, directory: &Path) -> Result<Option<Content>, IdentityError> {
    let path = directory.join(FILE);
    let disk_error = |error| IdentityError::Disk { path: path.clone(), error };
    let Some(bytes) = if_found(disk.read(&path, BYTES_MAX)).map_err(disk_error)? else { return Ok(None) };
    if is_newer(&bytes) {
        return Err(IdentityError::Newer(path));
    }
    serde_json::from_slice(&bytes)
        .map(Some)
        .map_err(|error| IdentityError::Damaged { path, reason: error.to_string() })
}

/// Whether a JSON object declares a format that this build does not read.
pub fn is_newer(json: &[u8]) -> bool {
    #[derive(Deserialize)]
    struct Header {
        format: u32,
    }
    serde_json::from_slice::<Header>(json).is_ok_and(|header| header.format > FORMAT)
}

fn write(disk: &dyn Disk, directory: &Path, content: &Content) -> io::Result<()> {
    let mut text = serde_json::to_vec_pretty(content).map_err(io::Error::other)?;
    text.push(b'\n');
    manifest::replace(disk, directory, FILE, &text)
}

#[cfg(test)]
mod tests {
    use hypercache_fixtures::faulty_disk::{Fault, FaultyDisk, Tear};

    use super::*;

    const DIRECTORY: &str = "/data/cluster";

    fn open(disk: &FaultyDisk, drawn: u32) -> Result<Identity, IdentityError> {
        Identity::open(Arc::new(disk.clone()), Path::new(DIRECTORY), || drawn)
    }

    fn join_promise(cluster: u64) -> JoinPromise {
        JoinPromise { cluster: ClusterId(cluster), asked_by: NodeId(9) }
    }

    #[test]
    fn the_id_and_the_join_promise_survive_a_restart() {
        let disk = FaultyDisk::default();
        let identity = open(&disk, 7).unwrap();
        assert_eq!((identity.node(), identity.join_promise()), (NodeId(7), None));
        identity.promise(join_promise(1)).unwrap();
        identity.promise(join_promise(1)).unwrap();
        let refusal = identity.promise(join_promise(2)).unwrap_err();
        assert_eq!(
            refusal,
            "the node has already accepted an invitation to cluster 0000000000000001 from node 9"
        );
        let disk = disk.crash(Tear::All);
        let identity = open(&disk, 8).unwrap();
        assert_eq!((identity.node(), identity.join_promise()), (NodeId(7), Some(join_promise(1))));
        identity.release(join_promise(2)).unwrap();
        assert_eq!(identity.join_promise(), Some(join_promise(1)));
        identity.release(join_promise(1)).unwrap();
        assert_eq!(identity.join_promise(), None);
        assert_eq!(identity.guard_period(), None);
        identity.persist_guard_period(Duration::from_secs(3)).unwrap();
        assert_eq!(open(&disk, 8).unwrap().guard_period(), Some(Duration::from_secs(3)));
    }

    #[test]
    fn a_join_promise_fails_if_it_cannot_be_persisted() {
        let disk = FaultyDisk::default();
        let identity = open(&disk, 7).unwrap();
        disk.fail(1, Fault::From(io::ErrorKind::StorageFull));
        assert!(identity.promise(join_promise(1)).is_err());
        assert_eq!(identity.join_promise(), None);
    }

    #[test]
    fn reading_does_not_wait_for_a_write() {
        let disk = FaultyDisk::default();
        let identity = open(&disk, 7).unwrap();
        let seen =
            disk.while_stalled(|| identity.upgrade().unwrap(), || (identity.node(), identity.is_upgraded()));
        assert_eq!(seen, Some((NodeId(7), false)));
        assert!(identity.is_upgraded());
    }

    #[test]
    fn the_error_for_a_corrupt_file_names_the_remedy() {
        let disk = FaultyDisk::default();
        drop(open(&disk, 7).unwrap());
        for text in ["", "{}", r#"{"format": 2, "node": "one"}"#] {
            manifest::replace(&disk, Path::new(DIRECTORY), FILE, text.as_bytes()).unwrap();
            let error = open(&disk, 8).unwrap_err().to_string();
            assert!(error.contains("remove this file"), "{error}");
        }
    }

    #[test]
    fn a_later_format_is_not_reported_as_damage() {
        let disk = FaultyDisk::default();
        drop(open(&disk, 7).unwrap());
        manifest::replace(&disk, Path::new(DIRECTORY), FILE, br#"{"format": 3, "unknown": true}"#).unwrap();
        assert!(matches!(open(&disk, 8), Err(IdentityError::Newer(_))));
    }

    #[test]
    fn the_file_has_only_the_released_fields_until_the_upgrade() {
        let disk = FaultyDisk::default();
        let json = || -> serde_json::Value {
            serde_json::from_slice(&disk.read(&Path::new(DIRECTORY).join(FILE), BYTES_MAX).unwrap()).unwrap()
        };
        let identity = open(&disk, 7).unwrap();
        identity.promise(join_promise(1)).unwrap();
        let released = serde_json::json!({"format": 1, "node": 7, "pledge": {"cluster": 1, "asked_by": 9}});
        assert_eq!(json(), released);
        identity.upgrade().unwrap();
        assert_eq!(json()["format"], 2);
    }
}
