//! Starts and gates the tasks on the cluster's runtime.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use crate::Cluster;
use crate::Shared;
use crate::metadata::ClusterMetadata;
use crate::wire::Wire;

/// What a node that stops in order may take for its last answers.
const LAST_WORDS: Duration = Duration::from_millis(100);

impl Cluster {
    /// Runs a task on the cluster's runtime, or drops it if the node has stopped. The task must not block.
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        if let Some(runtime) = self.runtime.lock().as_ref() {
            drop(runtime.spawn(task));
        }
    }

    /// Holds back the first lease, and with it the map and replication, or releases it. A node that joins must not serve or
    /// replicate by the stores of its configuration. The hold must be set before `ready`.
    pub fn hold_lease(&self, is_held: bool) {
        self.shared.is_lease_held.send_if_modified(|held| std::mem::replace(held, is_held) != is_held);
    }
}

impl Shared {
    /// Waits until the node is ready and does not hold back its lease.
    pub(super) async fn await_stores(&self) {
        drop(self.returned.subscribe().wait_for(Option::is_some).await);
        drop(self.is_lease_held.subscribe().wait_for(|is_held| !is_held).await);
    }
}

/// Lets nobody wait for nodes that are down: where the network has lost them their connections do not end for seconds.
pub(super) async fn give_up_on_the_lost(mut agreed: watch::Receiver<Arc<ClusterMetadata>>, wire: Wire) {
    let mut down = BTreeSet::new();
    while agreed.changed().await.is_ok() {
        let now = agreed.borrow_and_update().map.down();
        if now.difference(&down).next().is_some() {
            tokio::time::sleep(LAST_WORDS).await;
        }
        now.difference(&down).for_each(|node| wire.give_up_on(*node));
        down = now;
    }
}
