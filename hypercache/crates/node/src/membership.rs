//! Connects a node to its cluster.

pub mod shared_state;
pub mod stored;

use std::sync::Arc;

use hypercache_admin::NodeState;
use hypercache_admin::info::CensusResponder;
use hypercache_cluster::peers::Kind;
use hypercache_cluster::{Cluster, Peers, View};
use hypercache_cluster_routing::forward::handler::Dependencies;
use hypercache_cluster_routing::{ForwardHandler, Router};
use hypercache_command_dispatch::Dispatch;
use hypercache_security::forwarded;
use hypercache_server_resp::executors;
use hypercache_store::Registry;
use tokio::net::TcpListener;

/// A node's handles to its cluster.
pub struct Membership {
    pub view: Arc<View>,
    pub peers: Arc<dyn Peers>,
    /// The number of partitions, a power of two.
    pub partitions: usize,
    /// The listener for cluster-aware clients, if any.
    pub port: Option<TcpListener>,
    /// None if the caller maintains the view itself, as tests do.
    pub cluster: Option<Arc<Cluster>>,
}

impl Membership {
    pub fn router(&self, registry: &Arc<Registry>) -> Arc<Router> {
        Arc::new(Router::new(Arc::clone(&self.view), Arc::clone(&self.peers), Arc::clone(registry)))
    }
}

/// In a cluster, starts the forward handler and begins to follow the cluster's users, libraries and settings.
pub fn forward_handler(
    state: &Arc<NodeState>,
    dispatch: &Dispatch,
) -> std::io::Result<Option<Arc<ForwardHandler>>> {
    let Some(router) = &state.router else { return Ok(None) };
    if let Some(cluster) = &state.cluster {
        shared_state::start(state, cluster);
        cluster.answer(Kind::Census, Arc::new(CensusResponder(Arc::clone(&state.registry))));
    }
    let authenticator = Arc::clone(&state.authenticator);

    let dependencies = Dependencies {
        executor: executors::for_peers(dispatch),
        broker: Arc::clone(&state.broker),
        durability: Arc::clone(&state.durability),
        pause: Arc::clone(&state.pause),
        settings: Arc::clone(&state.settings),
        telemetry: state.telemetry.clone(),
        identify: Box::new(move |name, unrestricted| forwarded::identify(&authenticator, name, unrestricted)),
        election_timeout: state.config.cluster.election_timeout,
    };
    let handler = ForwardHandler::start(Arc::clone(router), dependencies, state.config.network.io_threads)?;
    for kind in [Kind::Forward, Kind::Publish, Kind::Subscribers] {
        if let Some(cluster) = &state.cluster {
            cluster.answer(kind, Arc::clone(&handler) as _);
        }
    }
    Ok(Some(handler))
}
