//! Starts a node's cluster membership.

use std::io;
use std::net::{SocketAddr, TcpListener, UdpSocket};
use std::path::Path;
use std::sync::Arc;

use hypercache_cluster::map::{Endpoint, Endpoints};
use hypercache_cluster::stores::FoundingConfig;
use hypercache_cluster::{Cluster, Setup, identity};
use hypercache_command_engine::version::VERSION;
use hypercache_config::Config;
use hypercache_persistence_files::disk::RealDisk;
use hypercache_server_resp::listener;
use hypercache_store::clock;
use hypercache_store::clock::unix_millis;
use hypercache_system::build_info;
use hypercache_telemetry::Event;
use hypercache_telemetry::events::lifecycle::ListenerBound;
use hypercache_tls::Tls;

use crate::{Membership, NodeError};

/// Binds the cluster's sockets and starts the cluster, if it is enabled. Updates `config` with the bound addresses. The
/// client listeners must already be bound.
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
    let (endpoints, gossip_endpoint) = advertised_endpoints(config);
    let mut announced = config.cluster.clone();
    announced.announce.sentinel_port =
        match (&config.network.sentinel_addrs, announced.announce.sentinel_port) {
            (None, _) => 0,
            (Some(bound), 0) => bound.first.port(),
            (Some(_), port) => port,
        };
    let setup = Setup {
        common: FoundingConfig::of(config),
        can_persist: config.persistence.enabled,
        config: announced,
        name: config.node.id.clone(),
        version: VERSION,
        commit: build_info::commit(),
        generation: unix_millis(),
        endpoints,
        gossip_endpoint,
        disk: Arc::new(RealDisk),
        directory: data_dir.join(identity::DIRECTORY),
        tls: Arc::clone(tls),
    };
    let cluster = Cluster::start(setup, rpc, gossip)?;
    let view = Arc::clone(cluster.view());
    clock::limit_offset(config.cluster.max_clock_offset, move || view.clock.await_step());
    cluster.check_clocks(config.cluster.max_clock_offset, clock::set_cluster_time);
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

/// The advertised endpoints of the node's listeners and of its gossip socket.
fn advertised_endpoints(config: &Config) -> (Endpoints, Endpoint) {
    let (network, cluster) = (&config.network, &config.cluster);
    let announce = &cluster.announce;
    let at = |names: [&str; 2], address: SocketAddr, port: u16| {
        let named = names.into_iter().find(|name| !name.is_empty());
        // A listener on a wildcard address is advertised with the RPC address.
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
    use hypercache_config::Announce;

    use super::*;

    #[test]
    fn advertised_endpoints_default_to_the_listen_addresses() {
        let mut config = Config::default();
        let shown = |config: &Config| {
            let (Endpoints { resp, cluster, http, rpc }, gossip) = advertised_endpoints(config);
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
