//! Brings a node into its cluster.

use std::io;
use std::net::SocketAddr;
use std::net::TcpListener;
use std::net::UdpSocket;
use std::path::Path;
use std::sync::Arc;

use crate::build_info;
use crate::clock::unix_millis;
use crate::cluster::Cluster;
use crate::cluster::Setup;
use crate::cluster::identity;
use crate::cluster::map::Endpoint;
use crate::cluster::map::Endpoints;
use crate::cluster::stores::Common;
use crate::config::Config;
use crate::engine::version::VERSION;
use crate::node::Membership;
use crate::node::NodeError;
use crate::persistence::disk::RealDisk;
use crate::server::listener;
use crate::telemetry::Event;
use crate::telemetry::events::lifecycle::ListenerBound;
use crate::tls::Tls;

/// Begins to take part in the cluster, if the configuration has one, and notes where the node is really reached. The other doors are bound
/// by then.
///
/// # Errors
/// An address is taken, or what the node has on disk cannot be used.
pub fn join(config: &mut Config, data_dir: &Path, tls: &Arc<Tls>) -> Result<Option<Membership>, NodeError> {
    if !config.cluster.enabled {
        return Ok(None);
    }
    let rpc = bound("RPC", config.cluster.rpc_addr, "--rpc-addr", TcpListener::bind)?;
    let gossip = bound("gossip", config.cluster.gossip_addr, "--gossip-addr", UdpSocket::bind)?;
    config.cluster.rpc_addr = rpc.local_addr().map_err(NodeError::Thread)?;
    config.cluster.gossip_addr = gossip.local_addr().map_err(NodeError::Thread)?;
    let backlog = config.network.tcp_backlog;
    let port =
        bound("cluster", config.cluster.cluster_addr, "--cluster-addr", |at| listener::bind(at, backlog))?;
    config.cluster.cluster_addr = port.local_addr().map_err(NodeError::Thread)?;
    ListenerBound { protocol: "cluster", address: config.cluster.cluster_addr }.emit();
    ListenerBound { protocol: "rpc", address: config.cluster.rpc_addr }.emit();
    ListenerBound { protocol: "gossip", address: config.cluster.gossip_addr }.emit();
    let (endpoints, gossip_endpoint) = reached(config);
    let setup = Setup {
        common: Common::of(config),
        can_persist: config.persistence.enabled,
        config: config.cluster.clone(),
        name: config.node.id.clone(),
        version: VERSION,
        commit: build_info::commit(),
        generation: unix_millis(),
        endpoints,
        gossip_endpoint,
        disk: Arc::new(RealDisk),
        folder: data_dir.join(identity::DIRECTORY),
        tls: Arc::clone(tls),
    };
    let cluster = Cluster::start(setup, rpc, gossip)?;
    Ok(Some(Membership {
        view: Arc::clone(cluster.view()),
        peers: cluster.peers(),
        partitions: config.cluster.partitions,
        port: Some(port),
        cluster: Some(cluster),
    }))
}

fn bound<T>(
    protocol: &'static str,
    address: SocketAddr,
    flag: &'static str,
    bind: impl FnOnce(SocketAddr) -> io::Result<T>,
) -> Result<T, NodeError> {
    bind(address).map_err(|error| NodeError::Bind { protocol, address, flag, error })
}

/// How others reach the node's doors, and its gossip.
fn reached(config: &Config) -> (Endpoints, Endpoint) {
    let (network, cluster) = (&config.network, &config.cluster);
    let announce = &cluster.announce;
    let at = |names: [&str; 2], address: SocketAddr, port: u16| {
        let named = names.into_iter().find(|name| !name.is_empty());
        // A door that listens everywhere is reached where other nodes reach this one.
        let ip = if address.ip().is_unspecified() { cluster.rpc_addr.ip() } else { address.ip() };
        Endpoint {
            host: named.map_or_else(|| ip.to_string(), str::to_owned),
            port: if port == 0 { address.port() } else { port },
        }
    };
    let for_clients = [announce.client_host.as_str(), &announce.host];
    let for_nodes = [announce.host.as_str(), ""];
    let endpoints = Endpoints {
        resp: at(for_clients, network.resp_addr, announce.resp_port),
        cluster: at(for_clients, cluster.cluster_addr, announce.cluster_port),
        http: at(for_clients, network.http_addr, announce.http_port),
        rpc: at(for_nodes, cluster.rpc_addr, announce.rpc_port),
    };
    (endpoints, at(for_nodes, cluster.gossip_addr, announce.gossip_port))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Announce;

    #[test]
    fn others_reach_a_node_as_it_says_or_where_it_listens() {
        let mut config = Config::default();
        let shown = |config: &Config| {
            let (Endpoints { resp, cluster, http, rpc }, gossip) = reached(config);
            [resp, cluster, http, rpc, gossip].map(|endpoint| endpoint.to_string()).join(" ")
        };
        let local = "127.0.0.1:8080 127.0.0.1:8180 127.0.0.1:9080 127.0.0.1:7966 127.0.0.1:7946";
        assert_eq!(shown(&config), local);
        config.network.resp_addr = "0.0.0.0:8080".parse().unwrap();
        assert_eq!(shown(&config), local);
        config.cluster.announce = Announce {
            host: "node-1".to_owned(),
            client_host: "localhost".to_owned(),
            cluster_port: 8181,
            ..Announce::default()
        };
        let named = "localhost:8080 localhost:8181 localhost:9080 node-1:7966 node-1:7946";
        assert_eq!(shown(&config), named);
    }
}
