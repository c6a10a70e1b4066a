//! The nodes, with a handwritten map.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use hypercache_cluster::map::{Endpoint, Endpoints, Member, MemberStatus, Partition};
use hypercache_cluster::{ClusterMap, NodeId, View};
use hypercache_cluster_replication::Replication;
use hypercache_config as config;
use hypercache_config::{Config, PlacementGroup};
use hypercache_data::keyspace::slot::{partition_of, slot_of};
use hypercache_fixtures::node::quiet_telemetry;
use hypercache_store::pause_points::{Pause, Point};
use hypercache_telemetry::TelemetryGuard;
use tempfile::TempDir;
use tokio::net::TcpListener;

use super::{Connection, Network};
use crate::{Membership, Node};

pub const PARTITIONS: usize = 16;
pub const NODES: u32 = 3;

pub struct Cluster {
    /// The running nodes.
    pub(super) nodes: BTreeMap<u32, Node>,
    pub views: Vec<Arc<View>>,
    /// What each node starts with.
    pub configs: Vec<Config>,
    pub network: Arc<Network>,
    pub map: ClusterMap,
    guards: Vec<TelemetryGuard>,
    pub(super) directories: Vec<TempDir>,
}

/// A node's configuration. The node has one I/O thread and one thread for forwarded commands, so a paused command
/// stalls the other commands on its thread.
pub fn config(directory: &TempDir) -> Config {
    let mut config = Config::without_persistence();
    config.stores.push(config::Store { name: "other".to_owned(), ..config.stores[0].clone() });
    let by_session = config::Eviction::Session;
    config.stores.push(config::Store {
        name: "logins".to_owned(),
        eviction: by_session,
        ..config.stores[0].clone()
    });
    (config.telemetry.log.stdout, config.telemetry.log.files) = (false, false);
    config.node.data_dir = directory.path().to_owned();
    config.network.resp_addr.set_port(0);
    config.network.http_addr.set_port(0);
    config.network.io_threads = 1;
    config.cache.keyspace_events = "KEA".to_owned();
    config.cache.shards = 16;
    config
}

/// Gives every store a WAL and snapshots.
pub fn persistent(config: &mut Config) {
    config
        .stores
        .iter_mut()
        .for_each(|store| store.persistence.mode = config::PersistenceMode::AofAndSnapshot);
}

fn member(id: NodeId, cluster: &TcpListener) -> Member {
    let unused = Endpoint { host: "127.0.0.1".to_owned(), port: 1 };
    let port = cluster.local_addr().unwrap().port();
    Member {
        id,
        name: format!("node-{id}"),
        zone: String::new(),
        endpoints: Endpoints {
            resp: unused.clone(),
            cluster: Endpoint { port, ..unused.clone() },
            http: unused.clone(),
            rpc: unused,
        },
        standing: MemberStatus::Up,
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        // The nodes' timers would otherwise slow down all later tests.
        for node in self.nodes.values() {
            node.handler.iter().for_each(|handler| handler.stop(std::time::Duration::ZERO));
            node.replication().iter().for_each(|replication| replication.stop());
        }
    }
}

impl Cluster {
    pub async fn start() -> Self {
        Self::start_with(|_| {}).await
    }

    /// Starts the cluster with a modified configuration.
    pub async fn start_with(change: impl Fn(&mut Config)) -> Self {
        let mut cluster = Self::without_map(change).await;
        let partition =
            |number: usize| Partition { leader: Some(initial_leader(number)), ..Partition::default() };
        cluster.map.placements.insert(PlacementGroup::sharded(1), (0..PARTITIONS).map(partition).collect());
        cluster.publish_map();
        cluster
    }

    pub(super) async fn without_map(change: impl Fn(&mut Config)) -> Self {
        let directories: Vec<_> = (0..NODES).map(|_| tempfile::tempdir().unwrap()).collect();
        let mut configs: Vec<_> = directories.iter().map(config).collect();
        configs.iter_mut().for_each(change);
        let mut cluster = Self {
            nodes: BTreeMap::new(),
            views: (0..NODES).map(|_| Arc::default()).collect(),
            configs,
            network: Arc::default(),
            map: ClusterMap { version: 1, ..ClusterMap::default() },
            guards: Vec::new(),
            directories,
        };
        for node in 0..NODES {
            let port = TcpListener::bind("127.0.0.1:0").await.unwrap();
            cluster.map.members.insert(NodeId(node), member(NodeId(node), &port));
            cluster.start_process(node, Some(port)).await;
        }
        cluster
    }

    pub(super) async fn start_process(&mut self, number: u32, port: Option<TcpListener>) {
        let (config, view) =
            (self.configs[number as usize].clone(), Arc::clone(&self.views[number as usize]));
        view.join(NodeId(number));
        let ((telemetry, guard), transport) =
            (quiet_telemetry(&config), self.network.transport(NodeId(number)));
        let peers = Arc::clone(&transport) as _;
        let membership = Membership { view, peers, partitions: PARTITIONS, port, cluster: None };
        let node = Node::start(config, None, telemetry, Some(membership), None).await.unwrap();
        self.network.attach(&transport, &node);
        self.nodes.insert(number, node);
        self.guards.push(guard);
    }

    /// Publishes the map to all nodes.
    pub fn publish_map(&self) {
        self.views.iter().for_each(|view| view.show(self.map.clone()));
    }

    pub fn node(&self, node: u32) -> &Node {
        &self.nodes[&node]
    }

    pub fn replication(&self, node: NodeId) -> Arc<Replication> {
        Arc::clone(self.node(node.0).replication().unwrap())
    }

    pub async fn connect(&self, node: u32) -> Connection {
        Connection::to(self.node(node).resp_address().port()).await
    }

    /// A node that has restarted lacks this port.
    pub async fn connect_to_cluster_port(&self, node: u32) -> Connection {
        Connection::to(self.map.members[&NodeId(node)].endpoints.cluster.port).await
    }

    /// Waits until a node has read what its clients have sent, and has run or parked it. The node must have one I/O thread.
    pub async fn until_received(&self, node: u32) {
        self.connect(node).await.check(&[("PING", "+PONG"); 2]).await;
    }

    /// Pauses the next thread or task of a node that reaches a point, until the result is dropped.
    pub fn pause(&self, node: u32, point: Point) -> Pause {
        self.pause_arrivals(node, point, 0..1)
    }

    /// Like `pause`, for these arrivals, counted from 0.
    pub fn pause_arrivals(&self, node: u32, point: Point, arrivals: Range<usize>) -> Pause {
        self.node(node).state.registry.pause_points().arm(point, arrivals)
    }
}

/// The initial leader of a partition of a sharded store.
pub fn initial_leader(partition: usize) -> NodeId {
    NodeId(u32::try_from(partition).unwrap() % NODES)
}

/// The `number`th key with this prefix that `node` initially leads in a sharded store.
pub fn key_of(node: u32, prefix: &str, number: usize) -> String {
    let keys = (0..).map(|number| format!("{prefix}{number}"));
    let is_there = |key: &String| initial_leader(partition_of(slot_of(key.as_bytes()), 4)) == NodeId(node);
    keys.filter(is_there).nth(number).unwrap()
}

/// The `number`th key with this prefix in a partition of a sharded store.
pub fn key_in(partition: usize, prefix: &str, number: usize) -> String {
    let keys = (0..).map(|number| format!("{prefix}{number}"));
    keys.filter(|key| partition_of(slot_of(key.as_bytes()), 4) == partition).nth(number).unwrap()
}
