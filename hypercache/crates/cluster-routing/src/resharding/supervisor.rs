//! Watches the reshardings on every node: logs their start and end, lifts a freeze that lasts too long, and cancels a
//! resharding before its shadow stores cause evictions.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use hypercache_cluster::Cluster;
use hypercache_cluster::metadata::resharding::Resharding;
use hypercache_cluster::metadata::{Change, ClusterMetadata};
use hypercache_store::Registry;
use hypercache_telemetry::Event;
use hypercache_telemetry::events::cluster::{
    ReshardingCancelled, ReshardingDelayed, ReshardingFinished, ReshardingStarted,
};

use crate::resharding::{PROPOSAL_TIMEOUT, capacity};

/// How long a freeze may last: half of the time for which a node retries a command.
const FREEZE_TIMEOUT: Duration = Duration::from_millis(1500);
/// The time between two checks during a resharding.
const INTERVAL: Duration = Duration::from_millis(20);

async fn is_exhausted(registry: Arc<Registry>) -> bool {
    tokio::task::spawn_blocking(move || capacity::is_exhausted(&registry)).await.unwrap_or(false)
}

/// Supervises for as long as the node runs.
pub async fn run(registry: Arc<Registry>, cluster: Arc<Cluster>) {
    let (mut metadata_updates, mut known) = (cluster.metadata_updates(), Arc::<ClusterMetadata>::default());
    // The start of each freeze, by resharding and round.
    let mut freezes = BTreeMap::<(u64, u32), Instant>::new();
    loop {
        let metadata = Arc::clone(&metadata_updates.borrow_and_update());
        log_changes(&known, &metadata);
        freezes.retain(|(id, round), _| metadata.reshardings.get(id).is_some_and(|it| it.round == *round));
        for (&id, resharding) in &metadata.reshardings {
            let round = resharding.round;
            if resharding.is_frozen
                && freezes.entry((id, round)).or_insert_with(Instant::now).elapsed() >= FREEZE_TIMEOUT
            {
                if cluster.settle(Change::Unfreeze { id, round }, PROPOSAL_TIMEOUT).await.is_ok() {
                    let message = "the last changes were not copied in time, so the freeze was lifted";
                    ReshardingDelayed { store: &resharding.store, message }.emit();
                }
            } else if holds_shadow(&metadata, resharding, &cluster)
                && is_exhausted(Arc::clone(&registry)).await
            {
                let reason = format!("node {} is near its memory limit", metadata.map.name_of(cluster.me()));
                // It is proposed again while the resharding exists.
                drop(cluster.settle(Change::CancelResharding { id, reason }, PROPOSAL_TIMEOUT).await);
            }
        }
        let changed = if metadata.reshardings.is_empty() {
            metadata_updates.changed().await
        } else {
            tokio::time::timeout(INTERVAL, metadata_updates.changed()).await.unwrap_or(Ok(()))
        };
        if changed.is_err() {
            return;
        }
        known = metadata;
    }
}

fn holds_shadow(metadata: &ClusterMetadata, resharding: &Resharding, cluster: &Cluster) -> bool {
    let mut partitions = metadata.map.placements.get(&resharding.target).into_iter().flatten();
    partitions.any(|partition| partition.replicas.contains(&cluster.me()))
}

fn log_changes(before: &ClusterMetadata, after: &ClusterMetadata) {
    let placement = |resharding: &Resharding| {
        format!(
            "replication_factor: {}, sharded: {}",
            resharding.target.factor(),
            resharding.target.is_sharded()
        )
    };
    for (_, resharding) in before.reshardings.iter().filter(|(id, _)| !after.reshardings.contains_key(id)) {
        let store = resharding.store.as_str();
        if resharding.shadows.values().any(|shadow| after.index_of(*shadow).is_some()) {
            ReshardingFinished { store, placement: &placement(resharding) }.emit();
        } else {
            let cancelled = after.cancelled_resharding.as_ref().filter(|cancelled| cancelled.store == store);
            let message = cancelled.map_or("the store was dropped or altered again", |it| it.reason.as_str());
            ReshardingCancelled { store, message }.emit();
        }
    }
    for (_, resharding) in after.reshardings.iter().filter(|(id, _)| !before.reshardings.contains_key(id)) {
        ReshardingStarted { store: &resharding.store, placement: &placement(resharding) }.emit();
    }
}
