//! `CLUSTER`, `ASKING`, `READONLY` and `READWRITE`, for Redis Cluster clients. The replies point to the cluster port.
//!
//! A standalone node returns the same error as Redis without cluster mode, which clients use to detect a single node.

mod slot_stats;

use std::fmt::Write;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use hypercache_backup as backup;
use hypercache_cluster::map::{Member, MemberStatus, Partition};
use hypercache_cluster::{ClusterMap, NodeId};
use hypercache_cluster_routing::Router;
use hypercache_cluster_routing::forward::outbox::FAILOVER_WAIT;
use hypercache_command::args::integer;
use hypercache_command::spec::{Flags, Group, Spec, StoreAccess, Tip};
use hypercache_command::{Flow, ReplyError};
use hypercache_data::keyspace::seen::Seen;
use hypercache_data::keyspace::slot::{SLOTS, slot_of};
use hypercache_resp::{Args, ReplyWriter};
use hypercache_session::Session;

use crate::handler::ok;
use crate::{Context, Handler, NodeState, Outcome, background};

pub const COMMANDS: &[Spec] = &[
    cluster("ASKING", 1, &Handler::new(asking))
        .category("connection")
        .without(Flags::LOADING.and(Flags::STALE))
        .with(Flags::FAST.and(Flags::NO_RULES))
        .doc("3.0.0", "Signals that a cluster client is following an -ASK redirect.", "", "O(1)"),
    Spec::container("CLUSTER", Group::Cluster, CLUSTER)
        .with(Flags::PROBE)
        .container_doc("3.0.0", "A container for Redis Cluster commands."),
    cluster("READONLY", 1, &Handler::new(read_only))
        .category("connection")
        .with(Flags::FAST.and(Flags::NO_RULES))
        .with(Flags::PROBE)
        .doc("3.0.0", "Enables read-only queries for a connection to a cluster replica.", "", "O(1)"),
    cluster("READWRITE", 1, &Handler::new(read_write))
        .category("connection")
        .with(Flags::FAST.and(Flags::NO_RULES))
        .with(Flags::PROBE)
        .doc("3.0.0", "Enables read-write queries for a connection to a cluster replica.", "", "O(1)"),
];

const CLUSTER: &[Spec] = &[
    cluster("CAPACITY", 2, &Handler::new(capacity))
        .with(Flags::ADMIN.and(Flags::NOSCRIPT).and(Flags::NO_MULTI))
        .doc(
            "7.2.0",
            "Returns the replicas of each partition and the memory limits and usage of each node, as JSON.",
            "",
            "O(N) where N is the number of partitions",
        ),
    cluster("COUNT-FAILURE-REPORTS", 3, &Handler::new(count_failure_reports))
        .with(Flags::ADMIN)
        .tips(&[Tip::Nondeterministic])
        .doc(
            "3.0.0",
            "Returns the number of active failure reports for a node. Always 0: failure detection does \
         not use them.",
            "node-id",
            "O(1)",
        ),
    cluster("COUNTKEYSINSLOT", 3, &Handler::new(count_keys_in_slot))
        .without(Flags::LOADING)
        .stores(StoreAccess::Selected)
        .doc(
            "3.0.0",
            "Returns the number of keys in a hash slot.",
            "slot",
            "O(N) where N is the number of keys in the slot's partition",
        ),
    cluster("GETKEYSINSLOT", 4, &Handler::new(keys_in_slot))
        .without(Flags::LOADING)
        .stores(StoreAccess::Selected)
        .tips(&[Tip::Nondeterministic])
        .doc(
            "3.0.0",
            "Returns the key names in a hash slot.",
            "slot count",
            "O(N) where N is the number of requested keys",
        ),
    Spec::help("5.0.0").group(Group::Cluster),
    cluster("INFO", 2, &Handler::new(info))
        .with(Flags::HTTP.and(Flags::DIAGNOSTIC))
        .tips(&[Tip::Nondeterministic])
        .doc("3.0.0", "Returns information about the state of a node.", "", "O(1)"),
    cluster("KEYSLOT", 3, &Handler::new(key_slot)).doc(
        "3.0.0",
        "Returns the hash slot for a key.",
        "key",
        "O(N) where N is the length of the key",
    ),
    cluster("LINKS", 2, &Handler::new(links)).tips(&[Tip::Nondeterministic]).doc(
        "7.0.0",
        "Returns an empty list: HyperCache does not use the Redis Cluster bus.",
        "",
        "O(1)",
    ),
    cluster("MYID", 2, &Handler::new(my_id)).with(Flags::DIAGNOSTIC).doc(
        "3.0.0",
        "Returns the ID of a node.",
        "",
        "O(1)",
    ),
    cluster("MYSHARDID", 2, &Handler::new(my_id)).tips(&[Tip::Nondeterministic]).doc(
        "7.2.0",
        "Returns the shard ID of a node.",
        "",
        "O(1)",
    ),
    cluster("NODES", 2, &Handler::new(nodes))
        .with(Flags::HTTP.and(Flags::DIAGNOSTIC))
        .tips(&[Tip::Nondeterministic])
        .doc(
            "3.0.0",
            "Returns the cluster configuration for a node.",
            "",
            "O(N) where N is the number of nodes",
        ),
    cluster("REPLICAS", 3, &Handler::new(replicas))
        .with(Flags::ADMIN)
        .stores(StoreAccess::None)
        .tips(&[Tip::Nondeterministic])
        .doc("5.0.0", "Lists the replica nodes of a master node.", "node-id", "O(1)"),
    cluster("RESET", -2, &Handler::new(reset))
        .without(Flags::LOADING)
        .with(Flags::ADMIN.and(Flags::NOSCRIPT))
        .doc(
            "3.0.0",
            "Not supported: returns an error.",
            "[HARD | SOFT]",
            "O(N) where N is the number of known nodes",
        ),
    cluster("SHARDS", 2, &Handler::new(shards)).with(Flags::DIAGNOSTIC).tips(&[Tip::Nondeterministic]).doc(
        "7.0.0",
        "Returns the mapping of cluster slots to shards.",
        "",
        "O(N) where N is the number of nodes",
    ),
    cluster("SLAVES", 3, &Handler::new(replicas))
        .with(Flags::ADMIN)
        .stores(StoreAccess::None)
        .tips(&[Tip::Nondeterministic])
        .doc("3.0.0", "Lists the replica nodes of a master node.", "node-id", "O(1)"),
    cluster("SLOT-STATS", -4, &Handler::new(slot_stats::slot_stats))
        .tips(&[Tip::Nondeterministic, Tip::AllShards])
        .doc(
            "8.2.0",
            "Returns usage statistics for the hash slots that the node leads.",
            "<SLOTSRANGE start-slot end-slot | ORDERBY metric [LIMIT limit] [ASC | DESC]>",
            "O(N) where N is the number of keys in the slots' partitions",
        ),
    cluster("SLOTS", 2, &Handler::new(slots)).with(Flags::DIAGNOSTIC).tips(&[Tip::Nondeterministic]).doc(
        "3.0.0",
        "Returns the mapping of cluster slots to nodes.",
        "",
        "O(N) where N is the number of nodes",
    ),
];

/// A command that only a node of a cluster can answer.
const fn cluster(name: &'static str, arity: i16, handler: &'static Handler) -> Spec {
    Spec::node(name, arity, handler).group(Group::Cluster)
}

const DISABLED: ReplyError = ReplyError::err("This instance has cluster support disabled");
pub(super) const NOT_JOINED: ReplyError =
    ReplyError::new("CLUSTERDOWN", "The node has not joined its cluster");
const NO_RESET: ReplyError = ReplyError::err(
    "CLUSTER RESET is not supported: use the configuration and 'hypercache cluster' to change membership",
);
const BAD_SLOT: ReplyError = ReplyError::err("Invalid or out of range slot");
const BAD_COUNT: ReplyError = ReplyError::err("Invalid number of keys");
const LOCKED: ReplyError =
    ReplyError::err("The slot's keys are locked; run this command outside the transaction or script");

/// How long a transaction or a script waits for a shard's lock, which the same transaction or script may hold.
const LOCK_TIMEOUT: Duration = Duration::from_millis(100);

/// Consecutive slots with the same leader.
struct SlotRange<'a> {
    slots: RangeInclusive<usize>,
    leader: &'a Member,
}

/// This node's view of the cluster.
struct Topology<'a> {
    router: &'a Router,
    map: Arc<ClusterMap>,
    me: NodeId,
}

impl<'a> Topology<'a> {
    /// Fails on a node that is standalone or has not joined its cluster, so every handler calls this function first.
    fn of(node: &'a NodeState) -> Result<Self, ReplyError> {
        let router = node.router.as_ref().ok_or(DISABLED)?;
        let map = Arc::clone(&router.view.map());
        Ok(Self { router, map, me: router.view.me().ok_or(NOT_JOINED)? })
    }

    /// For the commands with which tools detect a Redis Cluster. On the ordinary port, a node is a single server.
    fn for_discovery(cx: &Context<'a>) -> Result<Self, ReplyError> {
        let is_ordinary = cx.session.may_wait() && !cx.session.redirected();
        if is_ordinary { Err(DISABLED) } else { Self::of(cx.node) }
    }

    /// The slot ranges of the default store. Commands on other stores are forwarded instead of redirected.
    fn ranges(&self) -> Vec<SlotRange<'_>> {
        slot_ranges(self.router.planner(&self.map).partitions(0).unwrap_or_default(), &self.map)
    }
}

/// `CLUSTER CAPACITY`, which `hypercache migrate` uses.
fn capacity(cx: &mut Context<'_>, _: Args<'_>, _: &mut ReplyWriter) -> Outcome {
    Topology::of(cx.node)?;
    let (cluster, registry) = (cx.node.cluster.clone().ok_or(DISABLED)?, Arc::clone(&cx.node.registry));
    background::run(cx, move |_, reply| {
        let capacity = background::block_on(backup::capacity(&cluster, &registry))?;
        let capacity = capacity.map_err(|reason| ReplyError::with_prefix("TRYAGAIN", reason))?;
        reply.bulk(serde_json::to_vec(&capacity).map_err(|error| ReplyError::text(error.to_string()))?);
        Ok(())
    })
}

/// `ASKING` has no effect: a slot has one leader until its handover is complete.
fn asking(cx: &mut Context<'_>, _: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    Topology::of(cx.node)?;
    ok(reply)
}

fn read_only(cx: &mut Context<'_>, _: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    Topology::of(cx.node)?;
    cx.session.routing.reads_replicas = true;
    ok(reply)
}

fn read_write(cx: &mut Context<'_>, _: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    Topology::of(cx.node)?;
    cx.session.routing.reads_replicas = false;
    ok(reply)
}

fn count_failure_reports(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    find(&Topology::of(cx.node)?.map, &args[2])?;
    reply.integer(0);
    Ok(Flow::Continue)
}

fn count_keys_in_slot(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    Topology::of(cx.node)?;
    let mut count = 0;
    for_each_key(&args[2], cx.session, cx.node, |_| {
        count += 1;
        true
    })?;
    reply.count(count);
    Ok(Flow::Continue)
}

fn keys_in_slot(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    Topology::of(cx.node)?;
    let limit = integer(&args[3]).ok().and_then(|limit| usize::try_from(limit).ok()).ok_or(BAD_COUNT)?;
    let mut keys: Vec<Box<[u8]>> = Vec::new();
    for_each_key(&args[2], cx.session, cx.node, |key| {
        if keys.len() < limit {
            keys.push(key.into());
        }
        keys.len() < limit
    })?;
    reply.strings(keys);
    Ok(Flow::Continue)
}

fn info(cx: &mut Context<'_>, _: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let topology = Topology::for_discovery(cx)?;
    // Without a quorum the map is stale, and the node serves no slot. A Raft election does not count as a lost quorum,
    // because commands wait for it to end.
    let has_quorum = topology.router.view.had_lease_within(FAILOVER_WAIT);
    reply.verbatim("txt", &format_info(&topology.map, &topology.ranges(), has_quorum));
    Ok(Flow::Continue)
}

fn key_slot(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    Topology::of(cx.node)?;
    reply.integer(slot_of(&args[2]).into());
    Ok(Flow::Continue)
}

fn links(cx: &mut Context<'_>, _: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    Topology::of(cx.node)?;
    reply.array(0);
    Ok(Flow::Continue)
}

fn my_id(cx: &mut Context<'_>, _: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    reply.bulk(id(Topology::of(cx.node)?.me));
    Ok(Flow::Continue)
}

fn nodes(cx: &mut Context<'_>, _: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let topology = Topology::for_discovery(cx)?;
    reply.verbatim("txt", &format_nodes(&topology.map, topology.me, &topology.ranges()));
    Ok(Flow::Continue)
}

/// `CLUSTER REPLICAS` is always empty. Every node leads some slots, and clients treat a listed replica as a replica
/// only.
fn replicas(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    find(&Topology::of(cx.node)?.map, &args[2])?;
    reply.array(0);
    Ok(Flow::Continue)
}

fn reset(cx: &mut Context<'_>, _: Args<'_>, _: &mut ReplyWriter) -> Outcome {
    Topology::of(cx.node)?;
    Err(NO_RESET)
}

fn shards(cx: &mut Context<'_>, _: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let topology = Topology::of(cx.node)?;
    write_shards(&topology.map, &topology.ranges(), zones(cx.node, topology.me), reply);
    Ok(Flow::Continue)
}

fn slots(cx: &mut Context<'_>, _: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let topology = Topology::of(cx.node)?;
    write_slots(&topology.ranges(), zones(cx.node, topology.me), reply);
    Ok(Flow::Continue)
}

/// Returns the availability zone that each member reports, if it has one.
fn zones(node: &NodeState, me: NodeId) -> impl Fn(&Member) -> Option<String> {
    let (own, live_nodes) = (node.settings.zone(), node.cluster.as_ref().map(|cluster| cluster.live_nodes()));
    move |member| {
        let reported = || live_nodes.as_ref()?.get(&member.id)?.reported_zone.as_ref();
        let zone = if member.id == me { &own } else { reported().unwrap_or(&member.zone) };
        (!zone.is_empty()).then(|| zone.clone())
    }
}

/// Writes the zone as the last entry of a map, as Valkey does.
fn write_zone(zone: Option<String>, reply: &mut ReplyWriter) {
    if let Some(zone) = zone {
        reply.field("availability-zone").bulk(zone);
    }
}

/// The node ID that clients see: 40 hexadecimal digits. It is never all zeros, which would mean no node.
pub(super) fn id(node: NodeId) -> String {
    format!("{:040x}", 1_u128 << 64 | u128::from(node.0))
}

fn find<'a>(map: &'a ClusterMap, name: &[u8]) -> Result<&'a Member, ReplyError> {
    let found = map.members.values().find(|member| id(member.id).as_bytes() == name);
    found.ok_or_else(|| ReplyError::text(format!("Unknown node {}", String::from_utf8_lossy(name))))
}

/// The ranges of slots that have a leader, in ascending order.
fn slot_ranges<'a>(partitions: &[Partition], map: &'a ClusterMap) -> Vec<SlotRange<'a>> {
    let length = usize::from(SLOTS) / partitions.len().max(1);
    let mut ranges: Vec<SlotRange<'_>> = Vec::new();
    for (number, partition) in partitions.iter().enumerate() {
        let Some(leader) = partition.leader.and_then(|leader| map.members.get(&leader)) else { continue };
        let (first, last) = (number * length, (number + 1) * length - 1);
        match ranges.last_mut().filter(|range| range.leader.id == leader.id && range.slots.end() + 1 == first)
        {
            Some(range) => range.slots = *range.slots.start()..=last,
            None => ranges.push(SlotRange { slots: first..=last, leader }),
        }
    }
    ranges
}

fn write_slots(ranges: &[SlotRange<'_>], zones: impl Fn(&Member) -> Option<String>, reply: &mut ReplyWriter) {
    reply.array(ranges.len());
    for SlotRange { slots, leader } in ranges {
        reply.array(3);
        reply.count(*slots.start());
        reply.count(*slots.end());
        reply.array(4);
        reply.bulk(&leader.endpoints.cluster.host);
        reply.integer(leader.endpoints.cluster.port.into());
        reply.bulk(id(leader.id));
        let zone = zones(leader);
        reply.map(usize::from(zone.is_some()));
        write_zone(zone, reply);
    }
}

fn write_shards(
    map: &ClusterMap,
    ranges: &[SlotRange<'_>],
    zones: impl Fn(&Member) -> Option<String>,
    reply: &mut ReplyWriter,
) {
    reply.array(map.members.len());
    for member in map.members.values() {
        let own: Vec<&SlotRange<'_>> = ranges.iter().filter(|range| range.leader.id == member.id).collect();
        reply.map(2);
        reply.field("slots").array(2 * own.len());
        for range in own {
            reply.count(*range.slots.start());
            reply.count(*range.slots.end());
        }
        reply.field("nodes").array(1);
        let zone = zones(member);
        reply.map(7 + usize::from(zone.is_some()));
        let endpoint = &member.endpoints.cluster;
        let health = if member.standing == MemberStatus::Down { "fail" } else { "online" };
        reply.field("id").bulk(id(member.id));
        reply.field("ip").bulk(&endpoint.host);
        reply.field("endpoint").bulk(&endpoint.host);
        reply.field("role").bulk("master");
        reply.field("health").bulk(health);
        reply.field("port").integer(endpoint.port.into());
        reply.field("replication-offset").integer(0);
        write_zone(zone, reply);
    }
}

fn format_nodes(map: &ClusterMap, me: NodeId, ranges: &[SlotRange<'_>]) -> String {
    let mut page = String::new();
    for member in map.members.values() {
        let endpoints = &member.endpoints;
        let own = if member.id == me { "myself," } else { "" };
        let (failed, link) = match member.standing {
            MemberStatus::Down => (",fail", "disconnected"),
            MemberStatus::Up | MemberStatus::Draining => ("", "connected"),
        };
        let (id, version, rpc) = (id(member.id), map.version, endpoints.rpc.port);
        let address = format!("{}:{}@{rpc}", endpoints.cluster.host, endpoints.cluster.port);
        let line = format!("{id} {address} {own}master{failed} - 0 0 {version} {link}");
        page.push_str(&line);
        for SlotRange { slots, .. } in ranges.iter().filter(|range| range.leader.id == member.id) {
            write!(page, " {}-{}", slots.start(), slots.end()).expect("writing to a string does not fail");
        }
        page.push('\n');
    }
    page
}

fn format_info(map: &ClusterMap, ranges: &[SlotRange<'_>], has_quorum: bool) -> String {
    let served: usize = ranges.iter().map(|range| range.slots.end() - range.slots.start() + 1).sum();
    let assigned = if map.has_formed() { usize::from(SLOTS) } else { 0 };
    let mut leaders: Vec<NodeId> = ranges.iter().map(|range| range.leader.id).collect();
    leaders.sort_unstable();
    leaders.dedup();
    let is_covered = served == usize::from(SLOTS);
    let lines = [
        ("cluster_state", if is_covered && has_quorum { "ok" } else { "fail" }.to_owned()),
        ("cluster_slots_assigned", assigned.to_string()),
        ("cluster_slots_ok", served.to_string()),
        ("cluster_slots_pfail", "0".to_owned()),
        ("cluster_slots_fail", (assigned - served).to_string()),
        ("cluster_known_nodes", map.members.len().to_string()),
        ("cluster_size", leaders.len().to_string()),
        ("cluster_current_epoch", map.version.to_string()),
        ("cluster_my_epoch", map.version.to_string()),
        ("cluster_stats_messages_sent", "0".to_owned()),
        ("cluster_stats_messages_received", "0".to_owned()),
        ("total_cluster_links_buffer_limit_exceeded", "0".to_owned()),
    ];
    lines.iter().map(|(name, value)| format!("{name}:{value}\r\n")).collect()
}

fn parse_slot(word: &[u8]) -> Result<u16, ReplyError> {
    integer(word).ok().and_then(|slot| u16::try_from(slot).ok()).filter(|slot| *slot < SLOTS).ok_or(BAD_SLOT)
}

fn lock_timeout(session: &Session) -> Option<Duration> {
    (session.in_transaction || session.in_script).then_some(LOCK_TIMEOUT)
}

/// Calls `visit` for each local key in a slot, until it returns false.
fn for_each_key(
    slot: &[u8],
    session: &Session,
    node: &NodeState,
    mut visit: impl FnMut(&[u8]) -> bool,
) -> Result<(), ReplyError> {
    let slot = parse_slot(slot)?;
    if let Some(store) = node.registry.selected(session.selected()) {
        let now = session.now();
        node.registry.streams().inspect(|streams| streams.check_clock());
        let live = |_, entry: Seen<'_>| entry.expired(now) || visit(entry.key());
        store.keyspace().visit_slots(slot..=slot, lock_timeout(session), live, || ()).map_err(|_| LOCKED)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::fixture::Fixture;

    #[test]
    fn a_standalone_node_rejects_cluster_commands() {
        let mut fixture = Fixture::new();
        for line in [
            "CLUSTER INFO",
            "cluster slots",
            "CLUSTER KEYSLOT a",
            "CLUSTER SLOT-STATS SLOTSRANGE 0 1",
            "CLUSTER SLAVES a",
            "READONLY",
            "ASKING",
        ] {
            assert_eq!(fixture.raw(line), "-ERR This instance has cluster support disabled\r\n", "{line}");
        }
        assert!(fixture.raw("CLUSTER HELP").contains("+CLUSTER <subcommand>"));
    }
}
