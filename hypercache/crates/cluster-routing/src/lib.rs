//! Lets any node serve any key: finds the leaders of a command's keys (`plan`), forwards to them (`forward`) and merges their
//! replies (`merge`).
//!
//! Commands for other nodes are collected while their batch runs. Then one forwarded batch goes to each node,
//! concurrently. Replies keep their order, and so do commands on the same key. A command that changes the connection or
//! blocks is held until the other nodes have answered. A transaction is held too, unless it can join the batch
//! (`transactions::exec_later`).

mod blocking;
mod busy;
mod clients;
pub mod forward;
mod leaderless;
pub mod local;
pub mod merge;
mod monitors;
pub mod plan;
mod reachability;
mod redirect;
pub mod relay;
pub mod replica_fsyncs;
mod replica_reads;
pub mod resharding;
pub mod routed;
mod scan;
pub mod scripts;
mod split_writes;
mod store_wide;
mod subscribers;
#[cfg(test)]
mod tests;
mod tracking;
mod transactions;
mod unsharded;
mod waits;

use std::sync::{Arc, OnceLock, Weak};
use std::time::Instant;

pub use forward::handler::ForwardHandler;
pub use forward::outbox::Outbox;
pub use forward::remote_session::RemoteSession;
use hypercache_cluster::peers::{Answer, CallError, Request, RespondShared};
use hypercache_cluster::{ClusterMap, NodeId, Peers, View};
use hypercache_session::Clients;
use hypercache_session::pubsub::tracking::Tracking;
use hypercache_store::Registry;
pub use routed::Routed;

use crate::busy::BusyNodes;
use crate::forward::links::Links;
use crate::forward::remote_session::RemoteSessions;
use crate::leaderless::Outage;
use crate::monitors::RemoteMonitors;
use crate::plan::Planner;
use crate::reachability::Reachability;
use crate::relay::Relay;
use crate::replica_fsyncs::Confirmations;
use crate::replica_reads::ReplicaReads;
use crate::scripts::ScriptSources;
use crate::subscribers::SubscriberCounts;
use crate::tracking::TrackingClients;

/// Finds the leaders of keys, and sends requests to them.
#[derive(Debug)]
pub struct Router {
    pub view: Arc<View>,
    peers: Arc<dyn Peers>,
    registry: Arc<Registry>,
    /// Serves this node's requests to itself, so that a cluster-wide command takes the same path on every node.
    handler: OnceLock<Weak<ForwardHandler>>,
    links: Links,
    remote_sessions: RemoteSessions,
    outage: Outage,
    reachability: Reachability,
    fsyncs: Confirmations,
    /// When this process first had a map of its cluster.
    joined: OnceLock<Instant>,
    relay: OnceLock<Arc<Relay>>,
    subscribers: OnceLock<Arc<SubscriberCounts>>,
    clients: OnceLock<Arc<Clients>>,
    tracking: OnceLock<Arc<Tracking>>,
    tracking_clients: Arc<TrackingClients>,
    /// The script sources that this node knows.
    pub scripts: ScriptSources,
    busy: BusyNodes,
    monitors: RemoteMonitors,
    replica_reads: OnceLock<ReplicaReads>,
    /// Has one more reference for each client that is blocked on another node.
    blocked: Arc<()>,
}

impl Router {
    pub fn new(view: Arc<View>, peers: Arc<dyn Peers>, registry: Arc<Registry>) -> Self {
        Self {
            view,
            peers,
            registry,
            handler: OnceLock::new(),
            links: Links::default(),
            remote_sessions: RemoteSessions::default(),
            outage: Outage::default(),
            reachability: Reachability::default(),
            fsyncs: Confirmations::default(),
            joined: OnceLock::new(),
            relay: OnceLock::new(),
            subscribers: OnceLock::new(),
            clients: OnceLock::new(),
            tracking: OnceLock::new(),
            tracking_clients: Arc::default(),
            scripts: ScriptSources::default(),
            busy: BusyNodes::default(),
            monitors: RemoteMonitors::default(),
            replica_reads: OnceLock::new(),
            blocked: Arc::default(),
        }
    }

    /// Connects this node's client-side caching to the other nodes. Call it before `ForwardHandler::start`.
    pub fn set_tracking(&self, tracking: Arc<Tracking>) {
        self.tracking.get_or_init(|| tracking);
    }

    /// A planner for this node's stores and the given map.
    pub fn planner<'a>(&'a self, map: &'a ClusterMap) -> Planner<'a> {
        Planner { map, me: self.view.me(), registry: &self.registry }
    }

    /// The number of this node's clients whose blocking command has been forwarded. A command that has come back,
    /// because this node now leads its keys, waits among the local commands and does not count.
    pub fn clients_blocked_elsewhere(&self) -> usize {
        let handler = self.handler.get().and_then(Weak::upgrade);
        let here = handler.zip(self.view.me()).map_or(0, |(handler, me)| handler.busy_sessions_of(me));
        (Arc::strong_count(&self.blocked) - 1).saturating_sub(here)
    }

    /// See `Relay::lost`.
    pub fn lost_messages(&self) -> u64 {
        self.relay.get().map_or(0, |relay| relay.lost())
    }

    /// The relay, if the cluster has unsharded stores. Only they need the messages that are sent through this.
    fn unsharded_relay(&self) -> Option<&Arc<Relay>> {
        self.relay.get().filter(|_| self.view.map().placements.keys().any(|group| !group.is_sharded()))
    }

    pub fn is_unsharded(&self, store: usize) -> bool {
        self.registry.get(store).is_some_and(|store| !store.group().is_sharded())
    }

    /// Sends a request to a node, which may be this one.
    fn ask(self: &Arc<Self>, to: NodeId, request: Request) -> Answer<CallError> {
        let answer = if Some(to) == self.view.me() {
            self.ask_here(to, request)
        } else {
            self.peers.call(to, request)
        };
        let (router, began) = (Arc::clone(self), Instant::now());
        Box::pin(async move {
            let answer = answer.await;
            let took = began.elapsed();
            let map = router.view.map();
            router.links.note((to, &map.name_of(to)), answer.as_ref().err(), took);
            answer
        })
    }

    fn ask_here(&self, me: NodeId, request: Request) -> Answer<CallError> {
        let handler = self.handler.get().and_then(Weak::upgrade);
        Box::pin(async move {
            match handler {
                Some(handler) => handler.respond(me, request).await.map_err(CallError::Refused),
                None => Err(CallError::Unreachable(me)),
            }
        })
    }
}

// The tests need the admin commands in the table.
#[cfg(test)]
use hypercache_admin as _;
