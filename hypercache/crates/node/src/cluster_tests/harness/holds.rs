//! Messages that a test holds back. A held message never times out.

use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::{Arc, Weak};

use hypercache_cluster::NodeId;
use hypercache_cluster::peers::{Kind, Request};
use parking_lot::Mutex;
use tokio::sync::watch;

use super::{Reached, until};

/// Selects requests. Responses are selected by their request, so `from` is always the calling node.
#[derive(Debug, Clone, Copy, Default)]
pub struct Route {
    from: Option<u32>,
    to: Option<u32>,
    kind: Option<Kind>,
    body: Option<fn(&Request) -> bool>,
}

impl Route {
    /// `None` matches anything.
    pub fn new(
        from: impl Into<Option<u32>>,
        to: impl Into<Option<u32>>,
        kind: impl Into<Option<Kind>>,
    ) -> Self {
        Self { from: from.into(), to: to.into(), kind: kind.into(), body: None }
    }

    /// Narrows the selection by the content of the request.
    pub fn matching(self, body: fn(&Request) -> bool) -> Self {
        Self { body: Some(body), ..self }
    }

    fn matches(&self, from: NodeId, to: NodeId, request: &Request) -> bool {
        self.from.is_none_or(|node| node == from.0)
            && self.to.is_none_or(|node| node == to.0)
            && self.kind.is_none_or(|kind| kind == request.kind)
            && self.body.is_none_or(|matches| matches(request))
    }
}

struct Gate {
    route: Route,
    held: AtomicUsize,
    /// Nothing is sent on this channel. Dropping the sender releases the messages.
    release: watch::Sender<()>,
}

/// Holds every message of a route until the `Hold` is dropped.
#[must_use = "dropping it releases the messages"]
pub struct Hold(Arc<Gate>);

impl Hold {
    /// The number of messages that have been held.
    pub fn count(&self) -> usize {
        self.0.held.load(SeqCst)
    }
}

impl Reached for Hold {
    async fn reached(&self) {
        until(&format!("a message is held on {:?}", self.0.route), || self.count() > 0).await;
    }
}

/// The holds on requests, or those on responses.
#[derive(Default)]
pub struct Holds(Mutex<Vec<Weak<Gate>>>);

impl Holds {
    pub fn add(&self, route: Route) -> Hold {
        let gate = Arc::new(Gate { route, held: AtomicUsize::new(0), release: watch::Sender::new(()) });
        self.0.lock().push(Arc::downgrade(&gate));
        Hold(gate)
    }

    /// If a message is held, returns a future that completes when it is released.
    pub fn catch(
        &self,
        from: NodeId,
        to: NodeId,
        request: &Request,
    ) -> Option<impl Future<Output = ()> + use<>> {
        let catch = |gate: Arc<Gate>| {
            gate.held.fetch_add(1, SeqCst);
            gate.release.subscribe()
        };
        let gates = self.0.lock();
        let matching =
            gates.iter().filter_map(Weak::upgrade).filter(|it| it.route.matches(from, to, request));
        let releases: Vec<_> = matching.map(catch).collect();
        (!releases.is_empty()).then_some(async move {
            for mut release in releases {
                release.changed().await.unwrap_err();
            }
        })
    }
}
