//! Errors that keep a node from starting.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;

use thiserror::Error;

use crate::cluster::ClusterError;
use crate::node::listeners;
use crate::persistence::data_dir::DataDirError;
use crate::recovery::RecoveryError;
use crate::tls::TlsError;

/// Why a node does not start.
#[derive(Debug, Error)]
pub enum NodeError {
    /// The file that names the Redis primary is unreadable.
    #[error("cannot read the replication state: {0}; delete the file to start as a primary")]
    ReplicaState(std::io::Error),
    /// Its data folder cannot be used.
    #[error(transparent)]
    DataDir(#[from] DataDirError),
    /// An address cannot be listened on.
    #[error("cannot listen for {protocol} on {address}: {error}; {} with {flag}", listeners::remedy(.error))]
    Bind {
        /// RESP, HTTP, RPC or gossip.
        protocol: &'static str,
        /// The address.
        address: SocketAddr,
        /// The flag that changes it.
        flag: &'static str,
        /// What the system said.
        error: io::Error,
    },
    /// The Unix socket cannot be listened on.
    #[error("cannot listen on the Unix socket {path}: {error}; choose another path with --unix-socket")]
    UnixSocket {
        /// Its path.
        path: PathBuf,
        /// The cause.
        error: io::Error,
    },
    /// The file of users cannot be used.
    #[error("{0}")]
    Users(String),
    /// The Lua states cannot be made.
    #[error("cannot create the Lua interpreter: {0}")]
    Scripts(String),
    /// What is on disk cannot be brought back.
    #[error(transparent)]
    Recovery(#[from] RecoveryError),
    /// It cannot take part in its cluster.
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    /// It is standalone, and its data directory is that of a cluster member.
    #[error(
        "{0} belongs to a cluster member and holds only its share of the keys; start it with --cluster-enabled true, \
         or use another --data-dir. To move a cluster's keys to a standalone node, back up the cluster and restore \
         that backup"
    )]
    Member(PathBuf),
    /// It is a cluster member, and its configuration has another number of partitions than the cluster.
    #[error(
        "cluster.partitions is {configured} on this node but {agreed} in the cluster, and cannot be changed; set it \
         to {agreed}"
    )]
    Partitions {
        /// The number in the configuration.
        configured: usize,
        /// The number that the cluster was founded with.
        agreed: usize,
    },
    /// It cannot encrypt as it is to.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// A thread cannot be started.
    #[error("cannot start a thread: {0}")]
    Thread(io::Error),
}
