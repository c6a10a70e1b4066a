//! Connects a cluster node to the reshardings of its stores.

use std::sync::Arc;

use hypercache_admin::NodeState;
use hypercache_cluster::Cluster;
use hypercache_cluster::peers::Kind;
use hypercache_cluster_routing::resharding::copier::Copier;
use hypercache_cluster_routing::resharding::receiver::Receiver;
use hypercache_cluster_routing::resharding::supervisor;

/// Starts this node's part in reshardings. It must be called before the node has its first map.
pub fn start(state: &NodeState, cluster: &Arc<Cluster>) {
    let registry = Arc::downgrade(&state.registry);
    cluster.view().before_each_map(move |map| {
        if let Some(registry) = registry.upgrade() {
            registry.restrict(map.resharded.iter().map(|(index, store)| (*index, store.serves())));
        }
    });
    let receiver = Receiver::new(state.engine(), Arc::clone(&state.durability), Arc::clone(cluster.view()));
    cluster.answer(Kind::Reshard, Arc::new(receiver.clone()));
    let (registry, cluster) = (Arc::clone(&state.registry), Arc::clone(cluster));
    tokio::spawn(supervisor::run(Arc::clone(&registry), Arc::clone(&cluster)));
    tokio::spawn(Copier { registry, cluster, receiver }.run());
}
