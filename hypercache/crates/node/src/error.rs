//! Errors that keep a node from starting.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;

use hypercache_cluster::ClusterError;
use hypercache_persistence::RecoveryError;
use hypercache_persistence_files::data_dir::DataDirError;
use hypercache_tls::TlsError;
use thiserror::Error;

use crate::advice;

#[derive(Debug, Error)]
pub enum NodeError {
    /// The file that names the Redis primary cannot be read or written.
    #[error("cannot open the replication state: {0}; without the file, the configuration decides the role")]
    ReplicaState(std::io::Error),
    #[error(transparent)]
    DataDir(#[from] DataDirError),
    #[error("cannot listen for {protocol} on {address}: {error}; {} with {flag}", advice::address(.error))]
    Bind {
        /// RESP, HTTP, RPC or gossip.
        protocol: &'static str,
        address: SocketAddr,
        /// The flag that changes the address.
        flag: &'static str,
        error: io::Error,
    },
    #[error("cannot listen on the Unix socket {path}: {error}; choose another path with --unix-socket")]
    UnixSocket { path: PathBuf, error: io::Error },
    /// The users or the renamed commands are invalid, or the ACL file is unreadable.
    #[error("{0}{advice}", advice = advice::users(.0))]
    Users(String),
    /// A setting cannot be applied.
    #[error("{0}")]
    Settings(String),
    #[error(
        "cannot restore the settings that commands have changed: {reason}; correct the configuration, or delete {path} to discard them"
    )]
    StoredSettings { path: PathBuf, reason: String },
    #[error("cannot create the Lua interpreter: {0}; give the process more memory")]
    Scripts(String),
    /// The persisted data cannot be recovered.
    #[error("{0}{advice}", advice = advice::recovery(.0))]
    Recovery(#[from] RecoveryError),
    #[error("{0}{advice}", advice = advice::cluster(.0))]
    Cluster(#[from] ClusterError),
    /// The node is standalone, and its data directory belongs to a cluster member.
    #[error(
        "{0} belongs to a cluster member and holds only its share of the keys; start it with --cluster-enabled true, \
         or use another --data-dir. To move a cluster's keys to a standalone node, back up the cluster and restore \
         that backup"
    )]
    Member(PathBuf),
    /// The node is a cluster member, and its configuration has a different number of partitions than the cluster.
    #[error(
        "cluster.partitions is {configured} on this node but {in_cluster} in the cluster, and cannot be changed; set it \
         to {in_cluster}"
    )]
    Partitions {
        /// The number in the configuration.
        configured: usize,
        /// The number that the cluster was founded with.
        in_cluster: usize,
    },
    #[error("{0}{advice}", advice = advice::tls(.0))]
    Tls(#[from] TlsError),
    #[error("cannot start a thread: {0}{advice}", advice = advice::RESOURCES)]
    Thread(io::Error),
}
