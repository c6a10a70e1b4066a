//! `CLUSTER` and its kin: what clients that know clusters ask, in the words of Redis Cluster. They are always sent to the cluster port.

use std::fmt::Write;
use std::ops::RangeInclusive;

use crate::admin::NodeState;
use crate::client::Session;
use crate::cluster::ClusterMap;
use crate::cluster::NodeId;
use crate::cluster::map::Member;
use crate::cluster::map::Partition;
use crate::cluster::map::Standing;
use crate::command::ReplyError;
use crate::command::args::integer;
use crate::command::spec::ClusterCommand;
use crate::keyspace::slot::SLOTS;
use crate::keyspace::slot::slot_of;
use crate::resp::Args;
use crate::resp::ReplyWriter;

const DISABLED: ReplyError = ReplyError::err("This instance has cluster support disabled");
const NOT_JOINED: ReplyError = ReplyError::new("CLUSTERDOWN", "The node has not joined its cluster");
const NO_RESET: ReplyError = ReplyError::err(
    "CLUSTER RESET is not supported: use the configuration and 'hypercache cluster' to change membership",
);
const BAD_SLOT: ReplyError = ReplyError::err("Invalid or out of range slot");
const BAD_COUNT: ReplyError = ReplyError::err("Invalid number of keys");

/// Slots that the same node answers for.
struct Run<'a> {
    slots: RangeInclusive<usize>,
    leader: &'a Member,
}

/// Runs `command`.
pub fn run(
    command: ClusterCommand,
    args: Args<'_>,
    session: &mut Session,
    node: &NodeState,
    reply: &mut ReplyWriter,
) -> Result<(), ReplyError> {
    let router = node.router.as_ref().ok_or(DISABLED)?;
    let (map, me) = (router.view().map(), router.view().me().ok_or(NOT_JOINED)?);
    // Clients that know clusters learn who has the keys of the default store; others are forwarded.
    let runs = runs(router.planner(&map).partitions(0).unwrap_or_default(), &map);
    match command {
        // Slots are not on their way: who has them answers until another one does.
        ClusterCommand::Asking => reply.ok(),
        ClusterCommand::ReadOnly | ClusterCommand::ReadWrite => {
            session.reads_copies = command == ClusterCommand::ReadOnly;
            reply.ok();
        }
        ClusterCommand::CountFailureReports => {
            find(&map, &args[2])?;
            reply.integer(0);
        }
        ClusterCommand::CountKeysInSlot => {
            let mut count = 0;
            visit(&args[2], session, node, |_| {
                count += 1;
                true
            })?;
            reply.count(count);
        }
        ClusterCommand::GetKeysInSlot => keys_in_slot(args, session, node, reply)?,
        ClusterCommand::Info => reply.verbatim("txt", &info(&map, &runs)),
        ClusterCommand::KeySlot => reply.integer(slot_of(&args[2]).into()),
        ClusterCommand::Links => reply.array(0),
        ClusterCommand::MyId | ClusterCommand::MyShardId => reply.bulk(id(me)),
        ClusterCommand::Nodes => reply.verbatim("txt", &nodes(&map, me, &runs)),
        // Each node leads some slots and has copies of others. Clients take one that is named as a replica for nothing else.
        ClusterCommand::Replicas => {
            find(&map, &args[2])?;
            reply.array(0);
        }
        ClusterCommand::Reset => return Err(NO_RESET),
        ClusterCommand::Shards => shards(&map, &runs, reply),
        ClusterCommand::Slots => slots(&runs, reply),
    }
    Ok(())
}

/// The name by which clients know a node: 40 hexadecimal digits, and never all zeros, which stands for no node.
fn id(node: NodeId) -> String {
    format!("{:040x}", 1_u128 << 64 | u128::from(node.0))
}

fn find<'a>(map: &'a ClusterMap, name: &[u8]) -> Result<&'a Member, ReplyError> {
    let found = map.members.values().find(|member| id(member.id).as_bytes() == name);
    found.ok_or_else(|| ReplyError::text(format!("Unknown node {}", String::from_utf8_lossy(name))))
}

/// All slots that somebody answers for, in order.
fn runs<'a>(partitions: &[Partition], map: &'a ClusterMap) -> Vec<Run<'a>> {
    let length = usize::from(SLOTS) / partitions.len().max(1);
    let mut runs: Vec<Run<'_>> = Vec::new();
    for (number, partition) in partitions.iter().enumerate() {
        let Some(leader) = partition.leader.and_then(|leader| map.members.get(&leader)) else { continue };
        let (first, last) = (number * length, (number + 1) * length - 1);
        match runs.last_mut().filter(|run| run.leader.id == leader.id && run.slots.end() + 1 == first) {
            Some(run) => run.slots = *run.slots.start()..=last,
            None => runs.push(Run { slots: first..=last, leader }),
        }
    }
    runs
}

fn slots(runs: &[Run<'_>], reply: &mut ReplyWriter) {
    reply.array(runs.len());
    for Run { slots, leader } in runs {
        reply.array(3);
        reply.count(*slots.start());
        reply.count(*slots.end());
        reply.array(4);
        reply.bulk(&leader.endpoints.cluster.host);
        reply.integer(leader.endpoints.cluster.port.into());
        reply.bulk(id(leader.id));
        // Nothing is known of it that clients have a use for.
        reply.map(0);
    }
}

fn shards(map: &ClusterMap, runs: &[Run<'_>], reply: &mut ReplyWriter) {
    reply.array(map.members.len());
    for member in map.members.values() {
        let own: Vec<&Run<'_>> = runs.iter().filter(|run| run.leader.id == member.id).collect();
        reply.map(2);
        reply.bulk("slots");
        reply.array(2 * own.len());
        for run in own {
            reply.count(*run.slots.start());
            reply.count(*run.slots.end());
        }
        reply.bulk("nodes");
        reply.array(1);
        reply.map(7);
        let endpoint = &member.endpoints.cluster;
        let health = if member.standing == Standing::Down { "fail" } else { "online" };
        for (name, value) in [
            ("id", id(member.id).as_str()),
            ("ip", &endpoint.host),
            ("endpoint", &endpoint.host),
            ("role", "master"),
            ("health", health),
        ] {
            reply.bulk(name);
            reply.bulk(value);
        }
        reply.bulk("port");
        reply.integer(endpoint.port.into());
        reply.bulk("replication-offset");
        reply.integer(0);
    }
}

fn nodes(map: &ClusterMap, me: NodeId, runs: &[Run<'_>]) -> String {
    let mut page = String::new();
    for member in map.members.values() {
        let endpoints = &member.endpoints;
        let own = if member.id == me { "myself," } else { "" };
        let (failed, link) = match member.standing {
            Standing::Down => (",fail", "disconnected"),
            Standing::Up | Standing::Draining => ("", "connected"),
        };
        let (id, version, rpc) = (id(member.id), map.version, endpoints.rpc.port);
        let address = format!("{}:{}@{rpc}", endpoints.cluster.host, endpoints.cluster.port);
        let line = format!("{id} {address} {own}master{failed} - 0 0 {version} {link}");
        page.push_str(&line);
        for Run { slots, .. } in runs.iter().filter(|run| run.leader.id == member.id) {
            write!(page, " {}-{}", slots.start(), slots.end()).expect("a String takes all writes");
        }
        page.push('\n');
    }
    page
}

fn info(map: &ClusterMap, runs: &[Run<'_>]) -> String {
    let served: usize = runs.iter().map(|run| run.slots.end() - run.slots.start() + 1).sum();
    let assigned = if map.has_formed() { usize::from(SLOTS) } else { 0 };
    let mut leaders: Vec<NodeId> = runs.iter().map(|run| run.leader.id).collect();
    leaders.sort_unstable();
    leaders.dedup();
    let is_whole = served == usize::from(SLOTS);
    let lines = [
        ("cluster_state", if is_whole { "ok" } else { "fail" }.to_owned()),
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

/// Lets `see` have the keys of a slot that are here, until it returns false.
fn visit(
    slot: &[u8],
    session: &Session,
    node: &NodeState,
    mut see: impl FnMut(&[u8]) -> bool,
) -> Result<(), ReplyError> {
    let slot = integer(slot).ok().and_then(|slot| u16::try_from(slot).ok()).filter(|slot| *slot < SLOTS);
    let slot = slot.ok_or(BAD_SLOT)?;
    if let Some(store) = node.registry.selected(session.selected()) {
        let now = session.now();
        store.keyspace().visit_slot(slot, |entry| entry.expired(now) || see(entry.key()));
    }
    Ok(())
}

fn keys_in_slot(
    args: Args<'_>,
    session: &Session,
    node: &NodeState,
    reply: &mut ReplyWriter,
) -> Result<(), ReplyError> {
    let most = integer(&args[3]).ok().and_then(|most| usize::try_from(most).ok()).ok_or(BAD_COUNT)?;
    let mut keys: Vec<Box<[u8]>> = Vec::new();
    visit(&args[2], session, node, |key| {
        if keys.len() < most {
            keys.push(key.into());
        }
        keys.len() < most
    })?;
    reply.array(keys.len());
    keys.iter().for_each(|key| reply.bulk(key));
    Ok(())
}
