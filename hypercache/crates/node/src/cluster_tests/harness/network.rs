//! The transport: a request is a call of the other node's handler.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use hypercache_cluster::peers::{Answer, CallError, Kind, Request, RespondShared};
use hypercache_cluster::{NodeId, Peers};
use hypercache_cluster_replication::Replication;
use hypercache_cluster_replication::memory::MemoryHandler;
use hypercache_cluster_replication::read_lease::ReadLeaseHandler;
use hypercache_cluster_routing::ForwardHandler;
use parking_lot::Mutex;
use tokio::sync::watch;

use super::holds::{Hold, Holds, Route};
use crate::Node;

/// A fault injected into the requests to a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// The request is not delivered. Neither are the node's own requests.
    Unreachable,
    /// The request is delivered, but the response is lost.
    Lost,
}

/// One run of a node, from its start to its stop.
#[derive(Clone)]
struct Process {
    id: u64,
    forward: Arc<ForwardHandler>,
    replication: Arc<Replication>,
    /// Sending on this channel breaks the process's connections.
    resets: watch::Sender<()>,
}

impl Process {
    fn responder(&self, kind: Kind) -> Arc<dyn RespondShared> {
        let replication = Arc::clone(&self.replication);
        match kind {
            Kind::Replicate | Kind::Copy => replication,
            Kind::ReadLease | Kind::Accesses => Arc::new(ReadLeaseHandler(replication)),
            Kind::Memory => Arc::new(MemoryHandler(replication)),
            _ => Arc::clone(&self.forward) as _,
        }
    }
}

#[derive(Default)]
pub struct Network {
    pub faults: Mutex<BTreeMap<NodeId, Fault>>,
    /// The number of `Kind::Forward` requests for each node.
    pub calls: Mutex<BTreeMap<NodeId, usize>>,
    processes: Mutex<BTreeMap<NodeId, Process>>,
    requests: Holds,
    responses: Holds,
}

impl Network {
    /// Holds requests before their handler sees them.
    pub fn hold_requests(&self, route: Route) -> Hold {
        self.requests.add(route)
    }

    /// Holds responses after their handler has ended, also those to requests that were sent earlier.
    pub fn hold_responses(&self, route: Route) -> Hold {
        self.responses.add(route)
    }

    /// Fails the pending requests from and to a node, including the held ones, with `CallError::Lost`.
    pub fn reset_connections(&self, node: u32) {
        self.processes.lock().get(&NodeId(node)).inspect(|process| process.resets.send_replace(()));
    }

    /// The transport for a new process of a node. It reaches no other node before `attach`.
    pub fn transport(self: &Arc<Self>, me: NodeId) -> Arc<Transport> {
        Arc::new(Transport { me, process: rand::random(), network: Arc::clone(self) })
    }

    pub(super) fn attach(&self, transport: &Transport, node: &Node) {
        let process = Process {
            id: transport.process,
            forward: Arc::clone(node.forward_handler().unwrap()),
            replication: Arc::clone(node.replication().unwrap()),
            resets: watch::Sender::new(()),
        };
        self.processes.lock().insert(transport.me, process);
    }

    /// Ends the process of a node. Unless the process has crashed, the responses that it has sent still arrive.
    pub(super) fn detach(&self, node: u32, has_crashed: bool) {
        let process = self.processes.lock().remove(&NodeId(node));
        process.filter(|_| has_crashed).inspect(|process| process.resets.send_replace(()));
    }
}

pub struct Transport {
    me: NodeId,
    process: u64,
    network: Arc<Network>,
}

impl fmt::Debug for Transport {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "transport of node {}", self.me)
    }
}

impl Transport {
    /// The process that a request reaches, and a future that completes if the connection to it breaks.
    fn connect(&self, to: NodeId) -> Option<(Process, impl Future<Output = ()> + use<>)> {
        let (faults, processes) = (self.network.faults.lock(), self.network.processes.lock());
        let reach = |node| processes.get(&node).filter(|_| faults.get(&node) != Some(&Fault::Unreachable));
        let (own, other) = (reach(self.me).filter(|own| own.id == self.process)?, reach(to)?);
        let [own_reset, other_reset] = [own, other].map(|process| {
            let (sender, mut receiver) = (process.resets.clone(), process.resets.subscribe());
            async move { drop((receiver.changed().await, sender)) }
        });
        let broken = async move {
            tokio::select! {
                () = own_reset => {}
                () = other_reset => {}
            }
        };
        Some((other.clone(), broken))
    }
}

impl Peers for Transport {
    fn call(&self, to: NodeId, request: Request) -> Answer<CallError> {
        let (from, network) = (self.me, Arc::clone(&self.network));
        if request.kind == Kind::Forward {
            *network.calls.lock().entry(to).or_default() += 1;
        }
        let Some((process, broken)) = self.connect(to) else {
            return Box::pin(std::future::ready(Err(CallError::Unreachable(to))));
        };
        let is_lost = network.faults.lock().get(&to) == Some(&Fault::Lost);
        let (responder, delivered) = (process.responder(request.kind), request.clone());
        let handling: Answer<_> = match network.requests.catch(from, to, &request) {
            None => responder.respond(from, delivered),
            Some(released) => Box::pin(async move {
                released.await;
                responder.respond(from, delivered).await
            }),
        };
        let exchange = async move {
            let answer = handling.await.map_err(CallError::Refused);
            if let Some(released) = network.responses.catch(from, to, &request) {
                released.await;
            }
            if is_lost { Err(CallError::Lost(to)) } else { answer }
        };
        Box::pin(async move {
            tokio::select! {
                biased;
                () = broken => Err(CallError::Lost(to)),
                answer = exchange => answer,
            }
        })
    }
}
