//! The roles of `cluster.report_roles`: a store has the master that `SENTINEL` names, and every other node is its
//! replica.

use hypercache_config::setting::Slot;
use hypercache_redis_link::follower::Phase;
use hypercache_session::Session;
use hypercache_session::session::Port;

use crate::NodeState;
use crate::role::{Link, Role, ShownReplica};
use crate::sentinel::topology::{Topology, address_of};

/// The node's role for the selected store, without Redis replicas. Returns none if the setting does not apply to the
/// client.
pub(super) fn role(session: &Session, node: &NodeState) -> Option<Role> {
    let is_enabled = node.registry.settings.get(const { Slot::of("cluster.report_roles") }) != 0;
    // On the cluster port every node is a master. A real Sentinel would try to reconfigure the replicas.
    let is_exempt = session.port != Port::Ordinary || session.client.is_sentinel();
    if !is_enabled || is_exempt || node.registry.following.covers(session.store) {
        return None;
    }
    let (topology, store) = (Topology::of_cluster(node)?, node.registry.get(session.store)?);
    let (master, group) = (topology.master(store.name(), store), store.group());
    // The partitions of a sharded store have no common offset.
    let replication = node.durability.replication().filter(|_| !group.is_sharded());
    let offset = replication.map_or(0, |replication| replication.offset_of(group));

    if master.leader.as_ref().is_some_and(|leader| topology.is_me(leader)) {
        let statuses = replication.map(|replication| replication.standing_in(group)).unwrap_or_default();
        let replicas = topology.others().filter(|other| other.is_up()).map(|other| {
            // A node without the store's data forwards every command, so it needs no sync.
            let is_syncing =
                master.replicas.iter().any(|it| it.instance.node == other.node && !it.is_in_sync);
            let status = statuses.get(&other.node).copied().unwrap_or_default();
            ShownReplica::member(&other.address, !is_syncing, status.has, status.late)
        });
        return Some(Role { link: None, replicas: replicas.collect(), offset });
    }
    let own = master.replicas.iter().find(|replica| topology.is_me(&replica.instance));
    let (phase, offset) = match own {
        _ if master.leader.is_none() => (Phase::Connect, offset),
        Some(own) => (if own.is_in_sync { Phase::Connected } else { Phase::Sync }, offset),
        None => (Phase::Connected, 0),
    };
    let link = Link { master: address_of(master.leader.as_ref()), phase };
    Some(Role { link: Some(link), replicas: Vec::new(), offset })
}
