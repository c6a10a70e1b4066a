//! Forming a cluster from nodes that already have keys.
//!
//! Each founder reports an `Inventory` before the cluster forms. `plan` makes the node that has a partition's keys its
//! first leader. Ordinary replication and rebalancing then spread the keys.

pub mod plan;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use hypercache_telemetry::Event;
use hypercache_telemetry::events::cluster::{DataConflict, JoinRefused};
use hypercache_telemetry::events::replication::ReplicaSetAside;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use crate::admission::{Data, Reason};
use crate::identity::Identity;
use crate::map::PartitionId;
use crate::stores::{Rules, SearchIndexes};

/// A summary of a node's keys in one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize)]
pub struct Contents {
    pub keys: u64,
    /// An order-independent digest of the keys' stores, names, values and TTLs; 0 if none was requested.
    pub digest: u64,
}

/// What a founder brings to a new cluster.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Inventory {
    /// The stores whose settings or index are not those of the configuration, by index.
    pub stores: BTreeMap<usize, Rules>,
    /// The first entries of the cluster's settings.
    #[serde(default)]
    pub settings: BTreeMap<String, String>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub search_indexes: SearchIndexes,
    /// The partitions that have keys.
    pub partitions: Vec<(PartitionId, Contents)>,
    /// The node's `cluster.keep_fullest`.
    pub keep_fullest: bool,
}

/// A node's loaded data. The methods block.
pub trait Dataset: Send + Sync {
    /// Whether any key has not expired.
    fn has_keys(&self) -> bool;

    /// Counts the keys. With `digests_at`, a Unix time in milliseconds, it reads every key that has not expired by
    /// then.
    fn inventory(&self, digests_at: Option<u64>) -> Inventory;

    /// Gives each store the ID and the replication factor that it will have in the new cluster.
    fn prepare(&self) -> Result<(), String>;

    /// Keeps a copy of the data files, and returns its directory.
    fn set_aside(&self) -> Result<PathBuf, String>;
}

/// This node as a possible founder. Without a dataset it counts as empty.
#[derive(Default)]
pub struct Founder {
    keep_fullest: bool,
    dataset: OnceLock<Arc<dyn Dataset>>,
    /// The last inventory with digests, and the time that it was requested for.
    digested: Arc<Mutex<Option<(u64, Inventory)>>>,
    conflict: Mutex<Option<String>>,
    /// The copy of the data files, once there is one.
    set_aside: OnceLock<PathBuf>,
    refusal: OnceLock<String>,
    has_refused: watch::Sender<bool>,
}

impl Founder {
    pub(super) fn new(keep_fullest: bool) -> Self {
        Self { keep_fullest, ..Self::default() }
    }

    /// Sets the node's data. Call it before `Cluster::ready`.
    pub fn offer(&self, dataset: Arc<dyn Dataset>) {
        self.dataset.get_or_init(|| dataset);
    }

    /// Why this node will not join its cluster, once that is decided.
    pub fn refusal(&self) -> Option<String> {
        self.refusal.get().cloned()
    }

    /// Becomes true when there is a `refusal`.
    pub fn has_refused(&self) -> watch::Receiver<bool> {
        self.has_refused.subscribe()
    }

    pub(super) fn refuse(&self, reason: &Reason) {
        if self.refusal.get().is_none() {
            JoinRefused { message: &reason.to_string() }.emit();
            self.exit_with(reason);
        }
    }

    /// Makes the node stop, and exit with this error.
    pub(super) fn exit_with(&self, reason: &Reason) {
        self.refusal.get_or_init(|| reason.to_string());
        self.has_refused.send_replace(true);
    }

    pub(super) fn conflict(&self) -> Option<String> {
        self.conflict.lock().clone()
    }

    /// Logs a conflict between the founders, unless it is the same as the last one.
    pub(super) fn note_conflict(&self, message: &str) {
        if self.conflict.lock().replace(message.to_owned()).is_none_or(|last| last != message) {
            DataConflict { message }.emit();
        }
    }

    pub(super) async fn data(&self, identity: &Identity, is_loaded: bool) -> Result<Data, String> {
        if !is_loaded {
            return Ok(Data::Loading);
        }
        let has_keys = self.with_dataset(|dataset| dataset.has_keys()).await?;
        Ok(if has_keys { Data::Keys(identity.origin()) } else { Data::Empty })
    }

    pub(super) async fn inventory(&self, digests_at: Option<u64>) -> Result<Inventory, String> {
        let digested = Arc::clone(&self.digested);
        let inventory = self.with_dataset(move |dataset| {
            let Some(time) = digests_at else { return dataset.inventory(None) };
            // No client can write before the cluster forms, so the result stays valid.
            let mut digested = digested.lock();
            digested.take_if(|(cached_at, _)| *cached_at != time);
            digested.get_or_insert_with(|| (time, dataset.inventory(digests_at))).1.clone()
        });
        Ok(Inventory { keep_fullest: self.keep_fullest, ..inventory.await? })
    }

    pub(super) async fn prepare(&self) -> Result<(), String> {
        self.with_dataset(|dataset| dataset.prepare().err()).await?.map_or(Ok(()), Err)
    }

    /// Keeps a copy of the data before the new cluster overwrites these replicas. Repeated attempts to form share one
    /// copy.
    pub(super) async fn set_aside(&self, replicas: &[(PartitionId, u64)]) -> Result<(), String> {
        if replicas.is_empty() || self.set_aside.get().is_some() {
            return Ok(());
        }
        let Some(copied) = self.with_dataset(|dataset| Some(dataset.set_aside())).await? else {
            return Ok(());
        };
        let directory = copied.map_err(|reason| format!("cannot set its data aside: {reason}"))?;
        let directory = self.set_aside.get_or_init(|| directory).to_string_lossy();
        for (partition, keys) in replicas {
            ReplicaSetAside { partition: &partition.to_string(), keys: *keys, directory: &directory }.emit();
        }
        Ok(())
    }

    async fn with_dataset<T: Default + Send + 'static>(
        &self,
        work: impl FnOnce(&dyn Dataset) -> T + Send + 'static,
    ) -> Result<T, String> {
        let Some(dataset) = self.dataset.get().cloned() else { return Ok(T::default()) };
        tokio::task::spawn_blocking(move || work(&*dataset)).await.map_err(|error| error.to_string())
    }
}
