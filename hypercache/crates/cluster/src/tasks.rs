//! Starts and gates the tasks on the cluster's runtime.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use crate::gossip::Gossip;
use crate::metadata::ClusterMetadata;
use crate::wire::Wire;
use crate::{Cluster, Shared};

/// How long a cleanly stopping node has to send its last responses.
const SHUTDOWN_GRACE: Duration = Duration::from_millis(100);

impl Cluster {
    /// Runs a task on the cluster's runtime, or drops it if the node has stopped. The task must not block.
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        if let Some(runtime) = self.runtime.lock().as_ref() {
            drop(runtime.spawn(task));
        }
    }

    /// Holds back the first lease, and with it the map and replication, or releases it. A node that joins must not
    /// serve or replicate by the stores of its configuration. The hold must be set before `ready`.
    pub fn hold_lease(&self, is_held: bool) {
        self.shared.is_lease_held.send_if_modified(|held| std::mem::replace(held, is_held) != is_held);
    }
}

impl Shared {
    /// Waits until the node is ready and does not hold back its lease.
    pub(super) async fn await_stores(&self) {
        drop(self.returned.subscribe().wait_for(|is_ready| *is_ready).await);
        drop(self.is_lease_held.subscribe().wait_for(|is_held| !is_held).await);
    }
}

/// Keeps the reported zone in this node's announcement current.
pub(super) async fn announce_zone(mut zone: watch::Receiver<Option<String>>, gossip: Arc<Gossip>) {
    loop {
        let now = zone.borrow_and_update().clone();
        gossip.announce(|own| own.reported_zone.clone_from(&now)).await;
        if zone.changed().await.is_err() {
            return;
        }
    }
}

/// Fails pending requests to nodes that are marked down. After a network failure, their connections would take seconds
/// to time out.
pub(super) async fn abandon_down_nodes(
    mut metadata_updates: watch::Receiver<Arc<ClusterMetadata>>,
    wire: Wire,
) {
    let mut down = BTreeSet::new();
    while metadata_updates.changed().await.is_ok() {
        let now = metadata_updates.borrow_and_update().map.down();
        if now.difference(&down).next().is_some() {
            tokio::time::sleep(SHUTDOWN_GRACE).await;
        }
        now.difference(&down).for_each(|node| wire.abandon(*node));
        down = now;
    }
}
