//! `SENTINEL`, for Redis Sentinel clients. Every node acts as a Sentinel that monitors the stores.
//!
//! The replies come from the cluster map. Sentinel plays no part in a failover; `node::sentinel` publishes its outcome.

mod entries;
pub mod topology;

use std::sync::Arc;
use std::time::{Duration, Instant};

use hypercache_cluster::View;
use hypercache_cluster_routing::forward::outbox::FAILOVER_WAIT;
use hypercache_command::spec::{Flags, Group, Secrets, Spec};
use hypercache_command::{Flow, ReplyError};
use hypercache_resp::{Args, ReplyWriter};
use hypercache_session::hold::Hold;

use crate::sentinel::topology::{Master, Topology};
use crate::{Context, Handler, Outcome, cluster};

pub const COMMANDS: &[Spec] = &[Spec::container("SENTINEL", Group::Cluster, SENTINEL)
    .with(Flags::PROBE.and(Flags::DIAGNOSTIC).and(Flags::SENTINEL).and(Flags::NO_RULES))
    .container_doc("2.8.4", "A container for Redis Sentinel commands.")];

const SENTINEL: &[Spec] = &[
    query("CKQUORUM", 3, &Handler::new(check_quorum)).doc(
        "2.8.4",
        "Checks that this node can reach a quorum.",
        "master-name",
        PER_NODE,
    ),
    unsupported("CONFIG", "6.2.0"),
    unsupported("DEBUG", "7.0.0"),
    query("FAILOVER", 3, &Handler::new(failover)).with(Flags::ADMIN).doc(
        "2.8.4",
        "Not supported: drain the leader's node instead.",
        "master-name",
        "O(1)",
    ),
    unsupported("FLUSHCONFIG", "2.8.4"),
    query("GET-MASTER-ADDR-BY-NAME", 3, &Handler::new(address)).doc(
        "2.8.4",
        "Returns the host and port of a store's leader.",
        "master-name",
        PER_NODE,
    ),
    query("GET-PRIMARY-ADDR-BY-NAME", 3, &Handler::new(address)).doc(
        "7.2.0",
        "Valkey's name for SENTINEL GET-MASTER-ADDR-BY-NAME.",
        "master-name",
        PER_NODE,
    ),
    Spec::help("6.2.0").group(Group::Cluster),
    unsupported("INFO-CACHE", "3.2.0"),
    unsupported("IS-MASTER-DOWN-BY-ADDR", "2.8.4"),
    query("MASTER", 3, &Handler::new(master)).doc(
        "2.8.4",
        "Returns the state of a store's leader.",
        "master-name",
        PER_NODE,
    ),
    query("MASTERS", 2, &Handler::new(masters)).doc(
        "2.8.4",
        "Returns the state of every store's leader, only on the Sentinel port.",
        "",
        PER_STORE,
    ),
    unsupported("MONITOR", "2.8.4"),
    query("MYID", 2, &Handler::new(my_id)).doc("6.2.0", "Returns the ID of this node.", "", "O(1)"),
    unsupported("PENDING-SCRIPTS", "2.8.4"),
    query("PRIMARIES", 2, &Handler::new(masters)).doc(
        "7.2.0",
        "Valkey's name for SENTINEL MASTERS.",
        "",
        PER_STORE,
    ),
    query("PRIMARY", 3, &Handler::new(master)).doc(
        "7.2.0",
        "Valkey's name for SENTINEL MASTER.",
        "master-name",
        PER_NODE,
    ),
    unsupported("REMOVE", "2.8.4"),
    query("REPLICAS", 3, &Handler::new(replicas)).doc(
        "5.0.0",
        "Returns the replicas of a store.",
        "master-name",
        PER_NODE,
    ),
    unsupported("RESET", "2.8.4"),
    query("SENTINELS", 3, &Handler::new(sentinels)).doc(
        "2.8.4",
        "Returns the other nodes of the cluster.",
        "master-name",
        PER_NODE,
    ),
    unsupported("SET", "2.8.4"),
    unsupported("SIMULATE-FAILURE", "3.2.0"),
    query("SLAVES", 3, &Handler::new(replicas)).doc(
        "2.8.0",
        "The former name of SENTINEL REPLICAS.",
        "master-name",
        PER_NODE,
    ),
];

const PER_NODE: &str = "O(N) where N is the number of nodes";
const PER_STORE: &str = "O(N) where N is the number of stores";

/// Queries are not in `@admin`, unlike Redis's: applications send them with their ordinary user. They also run while
/// the node loads data or runs a long script, because redis-py does not try the next address after an error reply.
const fn query(name: &'static str, arity: i16, handler: &'static Handler) -> Spec {
    Spec::node(name, arity, handler)
        .group(Group::Cluster)
        .with(Flags::NOSCRIPT.and(Flags::ALLOW_BUSY).and(Flags::SKIP_MONITOR))
}

const fn unsupported(name: &'static str, since: &'static str) -> Spec {
    const REFUSE: &Handler = &Handler::new(refuse);
    query(name, -2, REFUSE).with(Flags::ADMIN).secrets(Secrets::From(3)).doc(
        since,
        "Not supported: the cluster monitors its stores without Sentinel configuration.",
        "[argument [argument ...]]",
        "O(1)",
    )
}

const NO_MASTER: ReplyError = ReplyError::err("No such master with that name");
const OTHER_PORT: ReplyError = ReplyError::err(
    "unknown command 'SENTINEL MASTERS' on this port; connect to the Sentinel port (network.sentinel_addr)",
);
const NO_QUORUM: ReplyError = ReplyError::new("NOQUORUM", "This node cannot reach a quorum of the cluster");
const NO_REPLICA: ReplyError = ReplyError::new("NOGOODSLAVE", "No suitable replica to promote");
const NO_FAILOVER: ReplyError = ReplyError::err(
    "SENTINEL FAILOVER is not supported; use 'hypercache cluster drain NODE' to move leadership off a node",
);

/// The time between two checks whether the lease is back.
const LEASE_POLL_INTERVAL: Duration = Duration::from_millis(25);

fn address(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let Some(topology) = topology_or_hold(cx) else { return Ok(Flow::Hold) };
    match find(cx, &topology, &args[2]).ok().and_then(|master| master.leader) {
        Some(leader) => reply.strings([leader.address.host, leader.address.port.to_string()]),
        None => reply.null_array(),
    }
    Ok(Flow::Continue)
}

fn master(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let Some(topology) = topology_or_hold(cx) else { return Ok(Flow::Hold) };
    entries::master(&topology, &find(cx, &topology, &args[2])?, reply);
    Ok(Flow::Continue)
}

/// Tools take a server that answers this query for a Sentinel, which has no data.
fn masters(cx: &mut Context<'_>, _: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    if !cx.session.on_sentinel_port() {
        return Err(OTHER_PORT);
    }
    let Some(topology) = topology_or_hold(cx) else { return Ok(Flow::Hold) };
    let masters = topology.masters(cx.node, cx.node.visible_stores(cx.session));
    reply.array(masters.len());
    masters.iter().for_each(|master| entries::master(&topology, master, reply));
    Ok(Flow::Continue)
}

fn replicas(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let Some(topology) = topology_or_hold(cx) else { return Ok(Flow::Hold) };
    let master = find(cx, &topology, &args[2])?;
    reply.array(master.replicas.len());
    master.replicas.iter().for_each(|replica| entries::replica(&topology, &master, replica, reply));
    Ok(Flow::Continue)
}

fn sentinels(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let topology = Topology::for_client(cx.node, cx.session);
    find(cx, &topology, &args[2])?;
    reply.array(topology.others().count());
    topology.others().for_each(|other| entries::sentinel(&topology, other, reply));
    Ok(Flow::Continue)
}

fn check_quorum(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let Some(topology) = topology_or_hold(cx) else { return Ok(Flow::Hold) };
    find(cx, &topology, &args[2])?;
    if !topology.is_current {
        return Err(NO_QUORUM);
    }
    let usable = 1 + topology.others().filter(|other| other.is_up()).count();
    reply.simple(&format!("OK {usable} usable Sentinels. Quorum and failover authorization can be reached"));
    Ok(Flow::Continue)
}

fn my_id(cx: &mut Context<'_>, _: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    match &cx.node.router {
        Some(router) => reply.bulk(cluster::id(router.view.me().ok_or(cluster::NOT_JOINED)?)),
        None => reply.bulk(&cx.node.run_id),
    }
    Ok(Flow::Continue)
}

/// A forced failover would not last: a leader hands its partition back to the replica that the hash ring prefers.
fn failover(cx: &mut Context<'_>, args: Args<'_>, _: &mut ReplyWriter) -> Outcome {
    find(cx, &Topology::for_client(cx.node, cx.session), &args[2])?;
    Err(if cx.node.router.is_some() { NO_FAILOVER } else { NO_REPLICA })
}

fn refuse(cx: &mut Context<'_>, _: Args<'_>, _: &mut ReplyWriter) -> Outcome {
    Err(ReplyError::text(format!(
        "SENTINEL {} is not supported: every store is monitored automatically; use STORE and \
         'hypercache cluster' to manage stores and nodes",
        cx.call.command.spec.name
    )))
}

/// The master called `name`, among the stores that the client's user may see.
fn find(cx: &Context<'_>, topology: &Topology, name: &[u8]) -> Result<Master, ReplyError> {
    let stores = cx.node.visible_stores(cx.session);
    let named = stores.into_iter().filter(|store| store.name().as_bytes() == name);
    let masters = topology.masters(cx.node, named);
    masters.into_iter().find(|master| master.name.as_bytes() == name).ok_or(NO_MASTER)
}

/// Returns none if the command must be held, because the node has only just lost its lease.
///
/// Every node loses its lease during a Raft election. Data commands wait for the election to end, and so do Sentinel
/// queries.
fn topology_or_hold(cx: &mut Context<'_>) -> Option<Topology> {
    let topology = Topology::for_client(cx.node, cx.session);
    let may_hold = cx.session.may_wait() && !cx.session.in_transaction && cx.session.routing.outbox.is_none();
    match &cx.node.router {
        Some(router) if !topology.is_current && may_hold && router.view.had_lease_within(FAILOVER_WAIT) => {
            cx.session.hold = Some(Box::new(Hold::until(wait_for_lease(Arc::clone(&router.view)))));
            None
        }
        _ => Some(topology),
    }
}

async fn wait_for_lease(view: Arc<View>) {
    while !view.may_serve_at(Instant::now()) && view.had_lease_within(FAILOVER_WAIT) {
        tokio::time::sleep(LEASE_POLL_INTERVAL).await;
    }
}

/// Writes the reply to `ROLE`.
pub(crate) fn write_role(cx: &Context<'_>, reply: &mut ReplyWriter) {
    let masters =
        Topology::for_client(cx.node, cx.session).masters(cx.node, cx.node.visible_stores(cx.session));
    reply.array(2);
    reply.bulk("sentinel");
    reply.strings(masters.iter().map(|master| &master.name));
}
