//! Starts replication on a cluster node.

use std::collections::BTreeSet;
use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use hypercache_admin::NodeState;
use hypercache_backup as backup;
use hypercache_cluster::metadata::{Change, ClusterMetadata};
use hypercache_cluster::peers::Kind;
use hypercache_cluster::raft::ProposeError;
use hypercache_cluster::stores::Rules;
use hypercache_cluster::{Cluster, NodeId};
use hypercache_cluster_replication::isr::{MetadataClient, ProposalOutcome};
use hypercache_cluster_replication::memory::MemoryHandler;
use hypercache_cluster_replication::read_lease::ReadLeaseHandler;
use hypercache_cluster_replication::{Dependencies, Replication};
use hypercache_config::{PersistenceMode, PlacementGroup};
use hypercache_persistence::durability::Durability;

use crate::starts::Start;
use crate::{Membership, backups};

/// How long a metadata change may take.
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(2);
/// How often the node checks for its first lease.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

impl Membership {
    /// Builds the node's replication and registers its RPC handlers. Until `begin`, the node leads all the data that it
    /// has.
    pub fn replication(&self, state: &NodeState) -> io::Result<Arc<Replication>> {
        let replication = Replication::new(Dependencies {
            registry: Arc::clone(&state.registry),
            view: Arc::clone(&self.view),
            peers: Arc::clone(&self.peers),
            durability: Arc::clone(&state.durability) as _,
            waiters: Arc::clone(&state.waiters),
            disposal: state.disposal.clone(),
            telemetry: state.telemetry.clone(),
            data_dir: state.config.node.data_dir.clone(),
            spool_bytes_max: state.config.cluster.spool_max_size,
        })?;
        state.registry.set_streams(Arc::clone(&replication) as _);
        state.durability.set_replication(Arc::clone(&replication));
        state.router.as_ref().inspect(|router| router.set_replication(&replication));
        if let Some(cluster) = &self.cluster {
            self.view.reports.open();
            cluster.answer(Kind::Memory, Arc::new(MemoryHandler(Arc::clone(&replication))));
            for kind in [Kind::Replicate, Kind::Copy] {
                cluster.answer(kind, Arc::clone(&replication) as _);
            }
            for kind in [Kind::ReadLease, Kind::Accesses] {
                cluster.answer(kind, Arc::new(ReadLeaseHandler(Arc::clone(&replication))));
            }
            cluster.answer(Kind::Backup, Arc::new(backup::rpc::Responder::new(backups::source(state))));
        }
        Ok(replication)
    }
}

/// Starts replication after the first lease, which shows that the cluster knows of the node's restart.
pub async fn begin(replication: Arc<Replication>, cluster: Arc<Cluster>, durability: Arc<Durability>) {
    let metadata: Arc<dyn MetadataClient> = Arc::new(RaftMetadata(Arc::clone(&cluster)));
    replication.connect(Arc::clone(&metadata));
    while !cluster.view().may_serve_at(Instant::now()) {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    replication.start_reporting();
    let start = Start::check(cluster, Arc::clone(&replication), durability).await;
    replication.begin(metadata);
    drop(replication);
    start.publish().await;
}

/// Gives replication access to the cluster metadata.
struct RaftMetadata(Arc<Cluster>);

impl MetadataClient for RaftMetadata {
    fn decide(&self, change: Change) -> Pin<Box<dyn Future<Output = ProposalOutcome> + Send>> {
        let settling = self.0.settle(change, PROPOSAL_TIMEOUT);
        Box::pin(async move {
            match settling.await {
                Ok(_) => ProposalOutcome::Made,
                Err(ProposeError::Refused(_)) => ProposalOutcome::Refused,
                Err(_) => ProposalOutcome::Unknown,
            }
        })
    }

    fn voters(&self) -> BTreeSet<NodeId> {
        self.0.status().view.voters
    }

    fn persistence(&self, group: PlacementGroup) -> Vec<bool> {
        let metadata = self.0.metadata();
        persistence_of(&metadata, group)
    }

    fn has_rolled_back_member(&self) -> bool {
        self.0.metadata().has_rolled_back_member()
    }

    fn has_returned_from_fork(&self) -> bool {
        self.0.has_returned_from_fork()
    }
}

/// See `MetadataClient::persistence`.
pub fn persistence_of(metadata: &ClusterMetadata, group: PlacementGroup) -> Vec<bool> {
    let is_persistent =
        |rules: &Rules| !rules.store().is_ok_and(|store| store.persistence.mode == PersistenceMode::Disabled);
    let stores =
        metadata.stores.iter().filter(|(index, rules)| rules.group(**index) == group && !rules.is_shadow());
    stores.map(|(_, rules)| is_persistent(rules)).collect()
}
