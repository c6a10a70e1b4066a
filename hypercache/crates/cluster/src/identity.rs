//! Who a node is: its number and the cluster that it belongs to, kept in its data folder.

use std::collections::BTreeSet;
use std::fmt;
use std::io;
use std::path::Path;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use hypercache_persistence::disk::Disk;
use hypercache_persistence::manifest;
use parking_lot::Mutex;
use serde::Deserialize;
use serde::Serialize;
use thiserror::Error;

use crate::NodeId;

/// The directory of a node's cluster files, below its data directory.
pub const DIRECTORY: &str = "cluster";
pub(super) const FILE: &str = "identity.json";

/// The format of the files in `DIRECTORY` until feature level 2 is active. Every build reads it.
pub(super) const FIRST_FORMAT: u32 = 1;
/// Their format from feature level 2 on, and the highest that this build reads.
pub(super) const FORMAT: u32 = 2;
/// The error for a file with a higher format.
pub(super) const NEWER: &str =
    "a newer build of HyperCache wrote this file; start that build instead, and do not delete the file";

/// Longer ones are not read.
const BYTES_MAX: u64 = 64 << 10;

/// Tells a cluster from others of the same name; drawn by chance when it forms.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterId(pub u64);

impl fmt::Display for ClusterId {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{:016x}", self.0)
    }
}

/// A cluster that a node has promised to belong to. It keeps the promise from then on, since others may count on it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Pledge {
    /// The cluster.
    pub cluster: ClusterId,
    /// Who has asked for it. As long as the cluster has not formed, this node may give the promise back.
    pub asked_by: NodeId,
}

/// Identifies one history of a cluster's Raft group. Each `force-quorum` starts a new one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Epoch {
    /// How often a quorum has been forced.
    pub number: u32,
    /// The node on which it was last forced.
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
    /// Its members, if the Raft log or snapshot survived.
    pub members: BTreeSet<NodeId>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Content {
    format: u32,
    node: NodeId,
    pledge: Option<Pledge>,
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
        Self { format: FIRST_FORMAT, node, pledge: None, silence_millis: None, epoch, origin: None }
    }
}

/// Why it cannot be told who a node is.
#[derive(Debug, Error)]
pub enum IdentityError {
    /// The disk refuses.
    #[error("{path}: {error}")]
    Disk {
        /// The file or folder.
        path: PathBuf,
        /// What the system says.
        error: io::Error,
    },
    /// The file has a later format.
    #[error("{0}: {NEWER}")]
    Newer(PathBuf),
    /// The file is corrupt.
    #[error("{path}: {reason}; remove this file to rejoin the cluster as a new node")]
    Damaged {
        /// The file.
        path: PathBuf,
        /// What is wrong.
        reason: String,
    },
}

/// Who this node is.
#[derive(Debug)]
pub struct Identity {
    disk: Arc<dyn Disk>,
    folder: PathBuf,
    content: Mutex<Content>,
}

impl Identity {
    /// That of a folder. Where there is none, it begins, with the number that is drawn.
    ///
    /// # Errors
    /// The disk refuses, or the file is damaged.
    pub fn open(
        disk: Arc<dyn Disk>,
        folder: &Path,
        draw: impl FnOnce() -> u32,
    ) -> Result<Self, IdentityError> {
        let path = folder.join(FILE);
        let refused = |error| IdentityError::Disk { path: path.clone(), error };
        disk.create_dir(folder).map_err(refused)?;
        let content = match read(&*disk, folder)? {
            Some(content) => content,
            None => {
                let content = Content::new(draw());
                write(&*disk, folder, &content).map_err(refused)?;
                content
            }
        };
        Ok(Self { disk, folder: folder.to_owned(), content: Mutex::new(content) })
    }

    /// The node's number.
    pub fn node(&self) -> NodeId {
        self.content.lock().node
    }

    /// The cluster that it has promised to belong to, if there is one.
    pub fn pledge(&self) -> Option<Pledge> {
        self.content.lock().pledge
    }

    /// The epoch of its Raft state.
    pub fn epoch(&self) -> Epoch {
        self.content.lock().epoch
    }

    /// Persists a new epoch. The Raft files must already belong to it, or be absent.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn enter(&self, epoch: Epoch) -> Result<(), String> {
        self.change(&mut self.content.lock(), |content| (content.epoch, content.format) = (epoch, FORMAT))
    }

    /// Whether the files have the format of feature level 2.
    pub fn is_upgraded(&self) -> bool {
        self.content.lock().format >= FORMAT
    }

    /// Switches to that format, so that older builds refuse the directory before they read the Raft log.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn upgrade(&self) -> Result<(), String> {
        self.change(&mut self.content.lock(), |content| content.format = FORMAT)
    }

    /// Becomes a new node, which has never voted, and remembers the cluster that it had these `members` in.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn renew(&self, drawn: u32, members: BTreeSet<NodeId>) -> Result<(), String> {
        self.change(&mut self.content.lock(), |content| {
            let mut origin = content.origin.take().unwrap_or_default();
            origin.cluster = content.pledge.map(|pledge| pledge.cluster).or(origin.cluster);
            origin.members.extend(members);
            *content = Content { origin: Some(origin), ..Content::new(drawn) };
        })
    }

    /// Whether this node's keys came from `cluster`, which `member` belongs to.
    pub fn came_from(&self, cluster: ClusterId, member: NodeId) -> bool {
        let matches = |origin: &Origin| origin.cluster == Some(cluster) || origin.members.contains(&member);
        self.content.lock().origin.as_ref().is_some_and(matches)
    }

    /// Promises to belong to a cluster; on disk when this returns.
    ///
    /// # Errors
    /// In words: it belongs to another one, or the disk refuses.
    pub fn promise(&self, pledge: Pledge) -> Result<(), String> {
        let mut content = self.content.lock();
        match content.pledge {
            Some(known) if known.cluster == pledge.cluster => return Ok(()),
            Some(Pledge { cluster, asked_by }) => {
                return Err(format!(
                    "the node has already accepted an invitation to cluster {cluster} from node {}",
                    asked_by.name()
                ));
            }
            None => {}
        }
        self.change(&mut content, |content| (content.pledge, content.origin) = (Some(pledge), None))
    }

    /// For how long it has promised leaders to help nobody else to lead (`cluster::raft::vote_guard`), if it ever has.
    pub fn silence(&self) -> Option<Duration> {
        self.content.lock().silence_millis.map(Duration::from_millis)
    }

    /// Promises that; on disk when this returns.
    ///
    /// # Errors
    /// In words: the disk refuses.
    pub fn promise_silence(&self, time: Duration) -> Result<(), String> {
        let millis = u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        self.change(&mut self.content.lock(), |content| content.silence_millis = Some(millis))
    }

    /// Takes back a promise to a cluster that never came to be; nothing where there is another one or none.
    ///
    /// # Errors
    /// In words: the disk refuses.
    pub fn release(&self, pledge: Pledge) -> Result<(), String> {
        let mut content = self.content.lock();
        let is_it = content.pledge == Some(pledge);
        if is_it { self.change(&mut content, |content| content.pledge = None) } else { Ok(()) }
    }

    fn change(&self, content: &mut Content, change: impl FnOnce(&mut Content)) -> Result<(), String> {
        let mut new = content.clone();
        change(&mut new);
        write(&*self.disk, &self.folder, &new).map_err(|error| error.to_string())?;
        *content = new;
        Ok(())
    }
}

/// Whether `directory`, a node's `DIRECTORY`, is that of a cluster member. Changes nothing.
///
/// # Errors
/// The identity file cannot be read.
pub fn is_member(disk: &dyn Disk, directory: &Path) -> Result<bool, IdentityError> {
    Ok(read(disk, directory)?.is_some_and(|content| content.pledge.is_some() || content.origin.is_some()))
}

fn read(disk: &dyn Disk, directory: &Path) -> Result<Option<Content>, IdentityError> {
    let path = directory.join(FILE);
    let bytes = match disk.read(&path, BYTES_MAX) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(IdentityError::Disk { path, error }),
    };
    if is_newer(&bytes) {
        return Err(IdentityError::Newer(path));
    }
    serde_json::from_slice(&bytes)
        .map(Some)
        .map_err(|error| IdentityError::Damaged { path, reason: error.to_string() })
}

/// Whether a JSON object declares a format that this build does not read.
pub(super) fn is_newer(json: &[u8]) -> bool {
    #[derive(Deserialize)]
    struct Header {
        format: u32,
    }
    serde_json::from_slice::<Header>(json).is_ok_and(|header| header.format > FORMAT)
}

fn write(disk: &dyn Disk, folder: &Path, content: &Content) -> io::Result<()> {
    let mut text = serde_json::to_vec_pretty(content).map_err(io::Error::other)?;
    text.push(b'\n');
    manifest::replace(disk, folder, FILE, &text)
}

#[cfg(test)]
mod tests {
    use hypercache_persistence::disk::faulty::Fault;
    use hypercache_persistence::disk::faulty::FaultyDisk;
    use hypercache_persistence::disk::faulty::Tear;

    use super::*;

    const FOLDER: &str = "/data/cluster";

    fn open(disk: &FaultyDisk, drawn: u32) -> Result<Identity, IdentityError> {
        Identity::open(Arc::new(disk.clone()), Path::new(FOLDER), || drawn)
    }

    fn pledge(cluster: u64) -> Pledge {
        Pledge { cluster: ClusterId(cluster), asked_by: NodeId(9) }
    }

    #[test]
    fn a_number_is_for_life_and_a_promise_is_kept() {
        let disk = FaultyDisk::default();
        let identity = open(&disk, 7).unwrap();
        assert_eq!((identity.node(), identity.pledge()), (NodeId(7), None));
        identity.promise(pledge(1)).unwrap();
        identity.promise(pledge(1)).unwrap();
        let refusal = identity.promise(pledge(2)).unwrap_err();
        assert_eq!(
            refusal,
            "the node has already accepted an invitation to cluster 0000000000000001 from node 9"
        );
        let disk = disk.crash(Tear::All);
        let identity = open(&disk, 8).unwrap();
        assert_eq!((identity.node(), identity.pledge()), (NodeId(7), Some(pledge(1))));
        identity.release(pledge(2)).unwrap();
        assert_eq!(identity.pledge(), Some(pledge(1)));
        identity.release(pledge(1)).unwrap();
        assert_eq!(identity.pledge(), None);
        assert_eq!(identity.silence(), None);
        identity.promise_silence(Duration::from_secs(3)).unwrap();
        assert_eq!(open(&disk, 8).unwrap().silence(), Some(Duration::from_secs(3)));
    }

    #[test]
    fn a_promise_that_is_not_on_disk_is_not_given() {
        let disk = FaultyDisk::default();
        let identity = open(&disk, 7).unwrap();
        disk.fail(1, Fault::From(io::ErrorKind::StorageFull));
        assert!(identity.promise(pledge(1)).is_err());
        assert_eq!(identity.pledge(), None);
    }

    #[test]
    fn a_damaged_file_is_told_with_what_to_do() {
        let disk = FaultyDisk::default();
        drop(open(&disk, 7).unwrap());
        for text in ["", "{}", r#"{"format": 2, "node": "one"}"#] {
            manifest::replace(&disk, Path::new(FOLDER), FILE, text.as_bytes()).unwrap();
            let error = open(&disk, 8).unwrap_err().to_string();
            assert!(error.contains("remove this file"), "{error}");
        }
    }

    #[test]
    fn a_later_format_is_not_reported_as_damage() {
        let disk = FaultyDisk::default();
        drop(open(&disk, 7).unwrap());
        manifest::replace(&disk, Path::new(FOLDER), FILE, br#"{"format": 3, "unknown": true}"#).unwrap();
        assert!(matches!(open(&disk, 8), Err(IdentityError::Newer(_))));
    }

    #[test]
    fn the_file_has_only_the_released_fields_until_the_upgrade() {
        let disk = FaultyDisk::default();
        let json = || -> serde_json::Value {
            serde_json::from_slice(&disk.read(&Path::new(FOLDER).join(FILE), BYTES_MAX).unwrap()).unwrap()
        };
        let identity = open(&disk, 7).unwrap();
        identity.promise(pledge(1)).unwrap();
        let released = serde_json::json!({"format": 1, "node": 7, "pledge": {"cluster": 1, "asked_by": 9}});
        assert_eq!(json(), released);
        identity.upgrade().unwrap();
        assert_eq!(json()["format"], 2);
    }
}
