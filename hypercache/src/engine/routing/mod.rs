//! Any node answers for any key: finds out who has the keys of a command, asks those nodes, and answers what they ask.
//!
//! Commands for others are written down while their batch runs, and go out when it is over: one letter to each node, all at the
//! same time. So replies keep their order, and so do commands that concern the same key. What changes the connection, or has to wait,
//! is held back until the others have answered.

mod blocking;
pub mod desk;
mod errand;
mod failure;
pub mod forwarder;
mod guests;
pub mod join;
mod leaderless;
pub mod letter;
mod links;
pub mod outbox;
mod pages;
pub mod plan;
mod redirect;
pub mod relay;
pub mod routed;
mod store_wide;
#[cfg(test)]
mod tests;
mod transactions;
pub mod visit;

pub use desk::Desk;
pub use failure::LOST;
pub use outbox::Outbox;
pub use routed::Routed;
pub use visit::Visit;

use std::future::Future;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::OnceLock;
use std::sync::Weak;
use std::task::Poll;
use std::time::Instant;

use crate::cluster::ClusterMap;
use crate::cluster::NodeId;
use crate::cluster::Peers;
use crate::cluster::View;
use crate::cluster::peers::Answer;
use crate::cluster::peers::CallError;
use crate::cluster::peers::Request;
use crate::cluster::peers::Respond;
use crate::engine::routing::leaderless::Outage;
use crate::engine::routing::links::Links;
use crate::engine::routing::plan::Atlas;
use crate::engine::routing::visit::Visits;
use crate::store::Registry;

/// Knows who has which keys, and asks them.
#[derive(Debug)]
pub struct Router {
    view: Arc<View>,
    peers: Arc<dyn Peers>,
    registry: Arc<Registry>,
    /// Answers what this node asks itself, so that all nodes do the same for a command that concerns all.
    desk: OnceLock<Weak<Desk>>,
    links: Links,
    visits: Visits,
    outage: Outage,
    /// When this process first had a map of its cluster.
    joined: OnceLock<Instant>,
}

impl Router {
    /// For a node that sees its cluster in this way.
    pub fn new(view: Arc<View>, peers: Arc<dyn Peers>, registry: Arc<Registry>) -> Self {
        Self {
            view,
            peers,
            registry,
            desk: OnceLock::new(),
            links: Links::default(),
            visits: Visits::default(),
            outage: Outage::default(),
            joined: OnceLock::new(),
        }
    }

    /// What this node knows of the cluster.
    pub fn view(&self) -> &Arc<View> {
        &self.view
    }

    /// A map, to be asked about the stores of this node.
    pub fn atlas<'a>(&'a self, map: &'a ClusterMap) -> Atlas<'a> {
        Atlas { map, me: self.view.me(), registry: &self.registry }
    }

    /// Asks a node, which may be this one.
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
        let desk = self.desk.get().and_then(Weak::upgrade);
        Box::pin(async move {
            match desk {
                Some(desk) => desk.respond(me, request).await.map_err(CallError::Refused),
                None => Err(CallError::Unreachable(me)),
            }
        })
    }
}

/// Waits for all of them at the same time; what they return, in order.
async fn together<T>(mut running: Vec<Pin<Box<dyn Future<Output = T> + Send>>>) -> Vec<T>
where
    T: Send,
{
    let mut results: Vec<Option<T>> = running.iter().map(|_| None).collect();
    poll_fn(|cx| {
        let mut is_over = true;
        for (one, result) in running.iter_mut().zip(&mut results).filter(|(_, result)| result.is_none()) {
            match one.as_mut().poll(cx) {
                Poll::Ready(value) => *result = Some(value),
                Poll::Pending => is_over = false,
            }
        }
        if is_over { Poll::Ready(()) } else { Poll::Pending }
    })
    .await;
    results.into_iter().flatten().collect()
}
