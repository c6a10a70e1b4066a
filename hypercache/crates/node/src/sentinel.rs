//! Makes Sentinel clients follow a failover: publishes Sentinel's events, and disconnects the clients of an isolated node.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use hypercache_admin::NodeState;
use hypercache_admin::sentinel::topology::{Master, Topology};
use hypercache_cluster::View;
use hypercache_cluster_routing::forward::outbox::FAILOVER_WAIT;
use hypercache_session::CloseReason;

/// The longest time between two checks. A new map triggers one immediately; a change to the lease or the stores does not.
const INTERVAL: Duration = Duration::from_millis(500);
/// The same while the node has no lease.
const INTERVAL_WITHOUT_LEASE: Duration = Duration::from_millis(50);
/// How long a node must be without a lease to count as isolated. Commands that waited for the lease have failed by then.
const ISOLATED_AFTER: Duration = FAILOVER_WAIT.saturating_add(Duration::from_secs(1));

/// A channel and a message.
type Event = (&'static str, String);

/// The state of the node's lease at the last check.
enum Lease {
    Held,
    /// The loss was noticed at this time. A process that was frozen therefore gets the full time to renew its lease.
    Lost(Instant),
    /// The node is starting, or has already disconnected its clients.
    Absent,
}

/// Runs for as long as the node does.
pub async fn run(state: Arc<NodeState>, view: Arc<View>) {
    let mut known = BTreeMap::new();
    let mut lease = Lease::Absent;
    loop {
        let version = view.map().version;
        let Some(topology) = Topology::of_cluster(&state) else { return };
        if topology.is_current {
            for (channel, message) in update(&mut known, topology.masters(&state, state.registry.named())) {
                // Not relayed: every node publishes the same events to its own subscribers.
                for broker in state.brokers() {
                    broker.publish(channel.as_bytes(), message.as_bytes());
                }
            }
        }
        lease = match lease {
            _ if topology.is_current => Lease::Held,
            Lease::Held => Lease::Lost(Instant::now()),
            Lease::Lost(since) if since.elapsed() >= ISOLATED_AFTER => {
                disconnect_clients(&state);
                Lease::Absent
            }
            unchanged => unchanged,
        };
        let interval = if topology.is_current { INTERVAL } else { INTERVAL_WITHOUT_LEASE };
        drop(tokio::time::timeout(interval, view.newer_than(version)).await);
    }
}

/// Records the masters in `known`, and returns the events for what has changed. A master without a leader keeps its last
/// one, so that the next leader is reported as a switch from it.
fn update(known: &mut BTreeMap<String, Master>, masters: Vec<Master>) -> Vec<Event> {
    known.retain(|name, _| masters.iter().any(|master| master.name == *name));
    let mut events = Vec::new();
    for master in masters.into_iter().filter(|master| master.leader.is_some()) {
        if let Some(before) = known.get(&master.name) {
            events.extend(changes(before, &master));
        }
        known.insert(master.name.clone(), master);
    }
    events
}

/// The events that lead from `before` to `now`. Clients reload the replicas after a switch, so it needs no other event.
fn changes(before: &Master, now: &Master) -> Vec<Event> {
    let (Some(old), Some(new)) = (&before.leader, &now.leader) else { return Vec::new() };
    let (name, old, new) = (&now.name, &old.address, &new.address);
    if old != new {
        return vec![(
            "+switch-master",
            format!("{name} {} {} {} {}", old.host, old.port, new.host, new.port),
        )];
    }
    let replicas = now.replicas.iter().map(|replica| &replica.instance);
    let events = replicas.filter_map(|replica| {
        let address = &replica.address;
        let earlier = before.replicas.iter().find(|earlier| earlier.instance.address == *address);
        let channel = match (earlier.map(|earlier| earlier.instance.is_up()), replica.is_up()) {
            (None, true) => "+slave",
            (Some(true), false) => "+sdown",
            (Some(false), true) => "-sdown",
            _ => return None,
        };
        let (host, port) = (&address.host, address.port);
        Some((channel, format!("slave {address} {host} {port} @ {name} {} {}", new.host, new.port)))
    });
    events.collect()
}

/// Closes the connections that use an unsharded store, as Sentinel does on a demoted master. Most Sentinel clients look
/// for the leader only when they connect, and would otherwise stay on this node and get `-CLUSTERDOWN`.
///
/// Connections to sharded stores stay open, because their clients rely on that.
fn disconnect_clients(state: &NodeState) {
    for client in state.clients.in_any_order() {
        if state.registry.get(client.store()).is_some_and(|store| !store.group().is_sharded()) {
            client.disconnect(CloseReason::Killed);
        }
    }
}
