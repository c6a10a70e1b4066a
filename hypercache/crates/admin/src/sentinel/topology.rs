//! Describes the cluster in Sentinel's terms: one master and some replicas for each store.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use hypercache_cluster::map::{Endpoint, MemberStatus};
use hypercache_cluster::{ClusterMap, NodeId};
use hypercache_data::value::split_mix;
use hypercache_session::Session;
use hypercache_store::Store;

use crate::{NodeState, cluster};

/// The master name of the numbered databases.
const DATABASES: &str = "mymaster";

/// A node, as Sentinel clients see it.
#[derive(Debug, Clone)]
pub struct Instance {
    pub(crate) node: NodeId,
    standing: MemberStatus,
    /// The instance's 40-digit ID.
    pub id: String,
    /// The instance's ordinary port, as advertised to clients.
    pub address: Endpoint,
}

impl Instance {
    /// Whether the node serves clients.
    pub fn is_up(&self) -> bool {
        self.standing != MemberStatus::Down
    }
}

/// A node that can take a master's place.
#[derive(Debug, Clone)]
pub struct Replica {
    pub instance: Instance,
    /// Whether it could take over now.
    pub is_in_sync: bool,
}

/// The nodes that serve one master name.
#[derive(Debug, Clone)]
pub struct Master {
    pub name: String,
    /// The node that clients should connect to; none if there is no leader, or this node cannot know it.
    pub leader: Option<Instance>,
    /// Empty if there is no leader.
    pub replicas: Vec<Replica>,
    /// Increases when the leader changes.
    pub epoch: u64,
}

/// This node's view of the cluster at one moment.
pub struct Topology {
    /// None on a standalone node.
    map: Option<Arc<ClusterMap>>,
    me: Option<NodeId>,
    instances: Vec<Instance>,
    /// For a client of the Sentinel port: the live nodes that have a Sentinel port, with that port as their address.
    sentinels: Option<Vec<Instance>>,
    /// Whether the node holds a lease. Without one, its map may name a leader that has been replaced.
    pub is_current: bool,
    /// The number of Raft voters that a failover needs.
    pub quorum: usize,
    /// How long a node may be silent before it is marked down.
    pub down_after: Duration,
}

impl Topology {
    /// The topology of the node's cluster; none on a standalone node.
    pub fn of_cluster(node: &NodeState) -> Option<Self> {
        let view = &node.router.as_ref()?.view;
        // Check the lease first, because it guarantees only that a map read afterwards is current.
        let has_lease = view.may_serve_at(Instant::now());
        let map = Arc::clone(&view.map());
        let instances = map.members.values().map(|member| Instance {
            node: member.id,
            standing: member.standing,
            id: cluster::id(member.id),
            address: member.endpoints.resp.clone(),
        });
        let voters = node.cluster.as_ref().map_or(0, |cluster| cluster.status().view.voters.len());
        Some(Self {
            me: view.me(),
            instances: instances.collect(),
            sentinels: None,
            is_current: has_lease && map.has_formed(),
            quorum: voters / 2 + 1,
            down_after: node.config.cluster.election_timeout,
            map: Some(map),
        })
    }

    /// The topology to report to a client. A standalone node is its own master and its only Sentinel.
    pub fn for_client(node: &NodeState, session: &Session) -> Self {
        let mut topology = Self::of_cluster(node).unwrap_or_else(|| {
            let (id, address) = (node.run_id.clone(), standalone_address(node, session));
            Self {
                map: None,
                me: Some(NodeId(0)),
                instances: vec![Instance { node: NodeId(0), standing: MemberStatus::Up, id, address }],
                sentinels: None,
                is_current: true,
                quorum: 1,
                down_after: node.config.cluster.election_timeout,
            }
        });
        if let Some(cluster) = node.cluster.as_ref().filter(|_| session.on_sentinel_port()) {
            let live_nodes = cluster.live_nodes();
            let at_sentinel_port = |instance: &Instance| {
                let port = live_nodes.get(&instance.node)?.sentinel_port?;
                Some(Instance { address: Endpoint { port, ..instance.address.clone() }, ..instance.clone() })
            };
            topology.sentinels = Some(topology.instances.iter().filter_map(at_sentinel_port).collect());
        }
        topology
    }

    pub(crate) fn is_me(&self, instance: &Instance) -> bool {
        Some(instance.node) == self.me
    }

    /// The other Sentinels.
    pub fn others(&self) -> impl Iterator<Item = &Instance> {
        self.sentinels.as_ref().unwrap_or(&self.instances).iter().filter(|instance| !self.is_me(instance))
    }

    /// The master of the numbered databases, followed by the masters of `stores`.
    pub fn masters<'a>(&self, node: &NodeState, stores: impl IntoIterator<Item = &'a Store>) -> Vec<Master> {
        let databases = node.registry.get(0).map(|store| self.master(DATABASES.to_owned(), store));
        let named = stores.into_iter().map(|store| self.master(store.name(), store));
        databases.into_iter().chain(named.filter(|master| master.name != DATABASES)).collect()
    }

    pub(crate) fn master(&self, name: String, store: &Store) -> Master {
        let leaderless = Master { name, leader: None, replicas: Vec::new(), epoch: 0 };
        let Some(map) = &self.map else {
            return Master { leader: self.instances.first().cloned(), ..leaderless };
        };
        if !self.is_current {
            return leaderless;
        }
        let group = store.group();
        if group.is_sharded() {
            let seed = if store.is_database() { 0 } else { store.index() as u64 };
            let Some(leader) = entry_node(&self.instances, seed) else { return leaderless };
            let others = self.instances.iter().filter(|instance| instance.node != leader.node);
            let replicas =
                others.map(|other| Replica { instance: other.clone(), is_in_sync: true }).collect();
            return Master { leader: Some(leader.clone()), replicas, epoch: map.version, ..leaderless };
        }
        let Some(partition) = map.partition(group, 0) else { return leaderless };
        let epoch = partition.generation.into();
        let Some(leader) = partition.leader.and_then(|leader| self.instance(leader)) else {
            return Master { epoch, ..leaderless };
        };
        let others = partition.replicas.iter().filter(|replica| **replica != leader.node);
        let replicas = others
            .filter_map(|replica| self.instance(*replica))
            .map(|other| Replica { instance: other.clone(), is_in_sync: partition.is_current(other.node) })
            .collect();
        Master { leader: Some(leader.clone()), replicas, epoch, ..leaderless }
    }

    fn instance(&self, node: NodeId) -> Option<&Instance> {
        self.instances.iter().find(|instance| instance.node == node)
    }
}

/// The address of an instance, or `?` and port 0 if there is no instance. The last known address is not reported,
/// because Lettuce connects to a master even if it is flagged as down.
pub(crate) fn address_of(instance: Option<&Instance>) -> Endpoint {
    instance.map_or_else(|| Endpoint { host: "?".to_owned(), port: 0 }, |instance| instance.address.clone())
}

/// The node that acts as the master of a sharded store, which any node can serve. A draining node is the last resort.
///
/// With rendezvous hashing, all nodes choose the same node, and the failure of another node does not change the choice.
fn entry_node(instances: &[Instance], seed: u64) -> Option<&Instance> {
    let weight = |instance: &Instance| split_mix::next(&mut (seed << 32 | u64::from(instance.node.0)));
    let live = instances.iter().filter(|instance| instance.is_up());
    live.max_by_key(|instance| (instance.standing == MemberStatus::Up, weight(instance)))
}

/// The configured `cluster.announce` address, or else the one that the client has connected to.
fn standalone_address(node: &NodeState, session: &Session) -> Endpoint {
    let (announce, listener) = (&node.config.cluster.announce, node.config.network.resp_addr);
    let local = session.client.local_address;
    let reached = match session.client.unix_socket.get() {
        None if !session.on_sentinel_port() => local,
        None if listener.ip().is_unspecified()
            && (local.ip().to_canonical().is_ipv4() || listener.is_ipv6()) =>
        {
            SocketAddr::new(local.ip(), listener.port())
        }
        _ if listener.ip().is_unspecified() => {
            SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), listener.port())
        }
        _ => listener,
    };
    let host = [&announce.client_host, &announce.host].into_iter().find(|host| !host.is_empty());
    Endpoint {
        host: host.cloned().unwrap_or_else(|| reached.ip().to_canonical().to_string()),
        port: if announce.resp_port == 0 { reached.port() } else { announce.resp_port },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn instances(standings: [MemberStatus; 3]) -> Vec<Instance> {
        let address = Endpoint { host: String::new(), port: 0 };
        let instance = |(node, standing)| Instance {
            node: NodeId(node),
            standing,
            id: String::new(),
            address: address.clone(),
        };
        (0..).zip(standings).map(instance).collect()
    }

    #[test]
    fn the_master_of_a_sharded_store_moves_only_when_its_node_is_down_or_draining() {
        let mut chosen = [0; 3];
        for seed in 0..64 {
            let choose = |standings| entry_node(&instances(standings), seed).map(|it| it.node.0 as usize);
            let first = choose([MemberStatus::Up; 3]).unwrap();
            chosen[first] += 1;
            for standing in [MemberStatus::Down, MemberStatus::Draining] {
                for node in 0..3 {
                    let mut standings = [MemberStatus::Up; 3];
                    standings[node] = standing;
                    assert_eq!(choose(standings).unwrap() == first, node != first, "{seed} {standings:?}");
                }
            }
            assert_eq!(choose([MemberStatus::Down, MemberStatus::Draining, MemberStatus::Down]), Some(1));
            assert_eq!(choose([MemberStatus::Down; 3]), None);
        }
        assert!(chosen.iter().all(|stores| *stores >= 10), "stores spread over the nodes: {chosen:?}");
    }
}
