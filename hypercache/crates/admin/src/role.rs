//! The node's place in replication, as `ROLE`, `HELLO` and `INFO replication` show it.

mod reported;

use std::sync::Arc;
use std::time::Duration;

use hypercache_cluster::map::{Endpoint, Partition};
use hypercache_redis_link::follower::{Phase, Report};
use hypercache_resp::ReplyWriter;
use hypercache_session::Session;

use crate::NodeState;

/// A member's view of the member that it reports as its master.
pub(super) struct Link {
    pub master: Endpoint,
    pub phase: Phase,
}

/// Another cluster member, or a Redis replica.
pub(super) struct ShownReplica {
    pub host: String,
    pub port: u16,
    pub state: &'static str,
    /// For a member, a count of changes. For a Redis replica, bytes of the stream.
    pub offset: u64,
    pub lag_seconds: u64,
}

impl ShownReplica {
    fn member(address: &Endpoint, is_in_sync: bool, offset: u64, lag: Duration) -> Self {
        Self {
            host: address.host.clone(),
            port: address.port,
            state: if is_in_sync { "online" } else { "wait_bgsave" },
            offset,
            lag_seconds: lag.as_secs(),
        }
    }
}

/// The role that a node reports, unless it follows a Redis primary.
pub(super) struct Role {
    /// Present if the node reports itself as a replica of another member.
    pub link: Option<Link>,
    /// The cluster members that are not down, followed by the Redis replicas.
    pub replicas: Vec<ShownReplica>,
    /// The offset of the stream for Redis replicas if there is such a stream, or else a count of changes.
    pub offset: u64,
}

impl Role {
    pub fn shown_to(session: &Session, node: &NodeState) -> Self {
        node.redis_replication.primary.send_definitions();
        let mut role = reported::role(session, node).unwrap_or_else(|| Self {
            link: None,
            // A Sentinel would try to make the other members follow this node.
            replicas: if session.client.is_sentinel() { Vec::new() } else { members(node) },
            offset: node.durability.replication().map_or(0, |replication| replication.entries().0),
        });
        role.replicas.extend(node.redis_replication.primary.replicas().into_iter().map(|it| ShownReplica {
            host: it.host,
            port: it.port,
            state: it.state,
            offset: it.offset,
            lag_seconds: it.acknowledged.elapsed().as_secs(),
        }));
        role.offset = node.registry.feed.position().map_or(role.offset, |position| position.offset);
        role
    }
}

/// The live members that have replicas of this node's partitions.
fn members(node: &NodeState) -> Vec<ShownReplica> {
    let (Some(replication), Some(router)) = (node.durability.replication(), &node.router) else {
        return Vec::new();
    };
    let map = Arc::clone(&router.view.map());
    let live = replication.standing().into_iter().filter(|(id, _)| map.is_live(*id));
    let shown = live.filter_map(|(id, status)| {
        Some(ShownReplica::member(
            &map.members.get(&id)?.endpoints.resp,
            status.is_in_sync,
            status.has,
            status.late,
        ))
    });
    shown.collect()
}

/// The link to a Redis primary, if the client's store follows it. To the clients of other stores, the node is a primary.
pub(super) fn followed(session: &Session, node: &NodeState) -> Option<Report> {
    node.redis_replication.follower.report().filter(|_| node.registry.following.covers(session.store))
}

/// Whether `HELLO` reports a replica.
pub(super) fn is_replica(session: &Session, node: &NodeState) -> bool {
    node.registry.following.covers(session.store)
        || reported::role(session, node).is_some_and(|role| role.link.is_some())
}

/// `connected_slaves`, given the number of listed replicas.
///
/// Clients such as Redisson pass this number to `WAIT` and `WAITAOF`. The listed members may each replicate different
/// partitions, so the number is limited to the replicas that every write to the selected store reaches.
pub(super) fn connected(node: &NodeState, store: usize, listed: usize) -> usize {
    let Some(router) = &node.router else { return listed };
    let map = router.view.map();
    let followers = |partition: &Partition| {
        let in_sync = partition.in_sync.iter().filter(|id| partition.is_current(**id) && map.is_live(**id));
        in_sync.filter(|id| Some(**id) != partition.leader).count()
    };
    let members = router.planner(&map).partitions(store).and_then(|all| all.iter().map(followers).min());
    listed.min(members.unwrap_or(0) + node.redis_replication.primary.replicas().len())
}

/// Writes the reply to `ROLE`.
pub(super) fn write(session: &Session, node: &NodeState, reply: &mut ReplyWriter) {
    if let Some(Report { primary, status, .. }) = followed(session, node) {
        return write_replica((&primary.host, primary.port), status.phase, status.offset, reply);
    }
    let Role { link, replicas, offset } = Role::shown_to(session, node);
    if let Some(Link { master, phase }) = link {
        return write_replica((&master.host, master.port), phase, offset, reply);
    }
    reply.array(3);
    reply.bulk("master");
    reply.integer(signed(offset));
    reply.array(replicas.len());
    for replica in replicas {
        reply.strings([replica.host, replica.port.to_string(), replica.offset.to_string()]);
    }
}

fn write_replica((host, port): (&str, u16), phase: Phase, offset: u64, reply: &mut ReplyWriter) {
    reply.array(5);
    reply.bulk("slave");
    reply.bulk(host);
    reply.integer(port.into());
    reply.bulk(if phase.needs_operator() { "none" } else { phase.word() });
    reply.integer(if phase == Phase::Connected { signed(offset) } else { -1 });
}

fn signed(offset: u64) -> i64 {
    i64::try_from(offset).unwrap_or(i64::MAX)
}
