//! Reads the data directory of a stopped node, which may be a cluster member, without changing it.

use std::path::Path;
use std::sync::Arc;

use hypercache_cluster::identity;
use hypercache_cluster::raft::stored;
use hypercache_config::Config;
use hypercache_data::keyspace::key::HashSeed;
use hypercache_persistence::OpenParams;
use hypercache_persistence::loading::Loading;
use hypercache_persistence_files::DataDir;
use hypercache_persistence_files::backup::catalog::Functions;
use hypercache_persistence_files::read_only::ReadOnlyDisk;
use hypercache_store::Registry;
use hypercache_telemetry::Telemetry;

use crate::NodeError;
use crate::offline::import_export::TransferError;

/// The number of partitions of the cluster to which a data directory belongs; none if it has no cluster metadata.
///
/// A member's WAL can flush single partitions, so it can be replayed only with this number.
pub fn cluster_partitions(data_dir: &Path) -> Result<Option<usize>, String> {
    let metadata = stored::metadata(&ReadOnlyDisk, &data_dir.join(identity::DIRECTORY));
    let metadata = metadata.map_err(|error| error.to_string())?;
    Ok(metadata.filter(|it| it.map.has_formed()).map(|metadata| metadata.founded_on.partitions))
}

/// The persisted data of a node.
pub struct StoppedNode {
    /// The node's persistent stores, with the replicas that it holds.
    pub registry: Arc<Registry>,
    /// The source code of each function library.
    pub libraries: Vec<Vec<u8>>,
    /// Whether it is a cluster member.
    pub is_member: bool,
}

impl StoppedNode {
    /// Loads `node.data_dir`. The stores come from its manifest, not from the configuration.
    pub fn load(config: &Config, telemetry: &Telemetry) -> Result<Self, TransferError> {
        let directory = &config.node.data_dir;
        if !directory.exists() {
            return Err(TransferError::Empty(directory.clone()));
        }
        let _lock = DataDir::open(directory).map_err(NodeError::from)?;
        Self::load_locked(config, telemetry)
    }

    /// As `load`, while the caller holds the lock of the directory.
    pub fn load_locked(config: &Config, telemetry: &Telemetry) -> Result<Self, TransferError> {
        let directory = &config.node.data_dir;
        let empty = || TransferError::Empty(directory.clone());
        let manifest =
            OpenParams::manifest(&ReadOnlyDisk, directory).map_err(NodeError::from)?.ok_or_else(empty)?;
        let partitions = cluster_partitions(directory).map_err(TransferError::Unreadable)?;
        let seed = HashSeed(manifest.hash_seed);
        let count = partitions.unwrap_or(config.cluster.partitions);
        let registry = Arc::new(Registry::in_partitions(&[], &config.cache, seed, count));
        let opening = OpenParams {
            disk: Arc::new(ReadOnlyDisk),
            directory,
            registry: &registry,
            settings: &config.persistence,
            loading: &Loading::default(),
            telemetry,
        };
        let storage = telemetry.scope(|| opening.open(Some(manifest))).map_err(NodeError::from)?;
        let functions = storage.functions();
        // The storage has nothing to write, so an error does not matter.
        drop(storage.close());
        let payload = functions.map_err(|error| TransferError::Unreadable(error.to_string()))?;
        let libraries = payload.map_or(Ok(Vec::new()), |payload| Functions::of_payload(&payload).libraries());
        let libraries = libraries.map_err(TransferError::Unreadable)?;
        Ok(Self { registry, libraries, is_member: partitions.is_some() })
    }
}
