//! Compares a cluster node's data with what the other members have recorded, and has them record this run
//! (`cluster::progress`).

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use hypercache_cluster::Cluster;
use hypercache_cluster::progress::{Loaded, Progress};
use hypercache_cluster::raft::ProposeError;
use hypercache_cluster_replication::Replication;
use hypercache_persistence::Storage;
use hypercache_persistence::durability::Durability;

/// The minimum time between two updates of the voters. A rollback by a shorter time may not be detected.
const PUBLISH_INTERVAL: Duration = Duration::from_millis(50);
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(2);
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(10);
/// The time between two attempts to record the start and get its number.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// This process's start.
pub struct Start {
    cluster: Arc<Cluster>,
    replication: Arc<Replication>,
    durability: Arc<Durability>,
    loaded: Loaded,
    is_rolled_back: AtomicBool,
    /// None until the start is recorded.
    number: Option<u64>,
}

impl Start {
    /// Must finish before the node reports or acknowledges anything. The cluster must have recorded the node's restart.
    pub async fn check(
        cluster: Arc<Cluster>,
        replication: Arc<Replication>,
        durability: Arc<Durability>,
    ) -> Self {
        let loaded = durability.storage().map(|storage| storage.loaded()).unwrap_or_default();
        let is_rolled_back = AtomicBool::new(false);
        let mut start = Self { cluster, replication, durability, loaded, is_rolled_back, number: None };
        // Before its first numbered start, a node has nothing to compare.
        if start.has_run() {
            start.number = start.record().await;
        }
        start
    }

    fn has_run(&self) -> bool {
        self.loaded.start > 0 || self.cluster.metadata().last_start(self.cluster.me()) > 0
    }

    /// Waits until the members that have failed are marked down, so that their partitions count as having no leader.
    async fn await_failovers(&self) {
        let until = Instant::now() + FAILOVER_TIMEOUT;
        let is_settled = || {
            let (metadata, live_nodes) = (self.cluster.metadata(), self.cluster.live_nodes());
            metadata.map.live().all(|node| live_nodes.contains_key(&node))
        };
        while !is_settled() && Instant::now() < until {
            tokio::time::sleep(PUBLISH_INTERVAL).await;
        }
    }

    /// Records the start, and returns its number. Returns none while the node persists nothing, and if the node's disk
    /// fails.
    async fn record(&self) -> Option<u64> {
        let (me, metadata) = (self.cluster.me(), self.cluster.metadata());
        let has_run = self.has_run();
        let witnessed = if has_run { self.cluster.recorded_progress().await } else { Progress::default() };
        let comparison = metadata.compare_start(me, self.loaded, witnessed);
        if comparison.is_rolled_back && !self.is_rolled_back.swap(true, Relaxed) {
            self.replication.note_rollback(&comparison.unaffected);
            self.await_failovers().await;
        }
        let (storage, number) = (Arc::clone(self.durability.storage()?), comparison.number);
        tokio::task::spawn_blocking(move || storage.save_start(number)).await.ok()?.ok()?;
        // A proposal that has timed out may have been committed.
        while self.cluster.metadata().last_start(me) < number {
            let decided = self.cluster.decide(comparison.change.clone(), PROPOSAL_TIMEOUT).await;
            if decided != Err(ProposeError::NoLeader) {
                break;
            }
        }
        Some(number)
    }

    /// Records the start as soon as that is possible, and then sends the voters the progress of the WAL.
    pub async fn publish(mut self) {
        loop {
            if let Some((number, storage)) = self.number.zip(self.durability.storage().cloned()) {
                return self.publish_progress(number, &storage).await;
            }
            if self.durability.storage().is_some() {
                self.number = self.record().await;
            }
            if self.number.is_none() {
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
        }
    }

    async fn publish_progress(self, start: u64, storage: &Arc<Storage>) {
        let (cluster, saved, log) = (Arc::clone(&self.cluster), Arc::clone(storage), &storage.log);
        // A voter that was down at the start may have recorded more progress than the other voters.
        let mut publisher = cluster.progress_publisher(move |witnessed| {
            if self.loaded.lacks(witnessed) && !self.is_rolled_back.swap(true, Relaxed) {
                self.replication.note_rollback(&[]);
                let storage = Arc::clone(&saved);
                // The WAL logs its own errors.
                tokio::task::spawn_blocking(move || drop(storage.sync_positions()));
            }
        });
        loop {
            if publisher.publish(Progress { start, written: log.written(), synced: log.synced() }) {
                tokio::time::sleep(PUBLISH_INTERVAL).await;
            }
            tokio::select! {
                () = log.next_write() => {}
                () = publisher.next_heartbeat() => {}
            }
        }
    }
}
