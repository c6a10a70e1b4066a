//! Client-side caching for keys that other nodes lead.
//!
//! A client's own node holds its tracking state. While a node has tracking clients, it subscribes to every leader. Each
//! leader then relays those clients' reads and all changes, in the order in which they happened (`cluster_routing::relay`). If
//! an event may have been missed, because a leader changed or a subscription broke, the node sends its clients the
//! message that flushes their caches.
//!
//! A writer does not wait for its events. Instead, a tracking client's replies wait until the leaders have relayed
//! their pending events.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::join_all;
use hashbrown::HashMap;
use hypercache_cluster::peers::CallError;
use hypercache_cluster::{ClusterMap, NodeId};
use hypercache_command::spec::{Run, SessionCommand};
use hypercache_command::{Call, Execution};
use hypercache_session::{Client, Session};
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::Router;
use crate::forward::protocol::ForwardRequest;
use crate::relay::DEADLINE;

/// The time between two renewals of the subscriptions.
const RENEWAL_INTERVAL: Duration = Duration::from_millis(500);
/// How long the subscriptions outlast the last `CLIENT TRACKING ON`, if no client tracks any more.
const LINGER: Duration = Duration::from_secs(10);

/// The tracking clients whose commands may be forwarded.
#[derive(Debug, Default)]
pub struct TrackingClients {
    state: Mutex<State>,
    joined: Notify,
}

#[derive(Debug, Default)]
struct State {
    clients: HashMap<u64, Weak<Client>>,
    last_joined: Option<Instant>,
    /// The result of the last renewal. Clients have been flushed for any events that were missed before it.
    coverage: Option<Coverage>,
}

/// The state of the subscriptions after a renewal. If two renewals give equal states without failures, no event was
/// missed between them.
#[derive(Debug, PartialEq, Eq)]
struct Coverage {
    leadership: u32,
    /// This node leads partitions but has no lease, so it may have been replaced without knowing it.
    is_isolated: bool,
    /// The id of the subscription at each other leader.
    subscriptions: BTreeMap<NodeId, Result<Bytes, CallError>>,
}

impl Coverage {
    /// Whether no event was missed since `previous`.
    fn continues(&self, previous: &Self) -> bool {
        self == previous && self.subscriptions.values().all(Result::is_ok)
    }
}

impl TrackingClients {
    /// Returns whether this node has subscribed to the events.
    fn join(&self, client: &Arc<Client>) -> bool {
        let mut state = self.state.lock();
        state.clients.insert(client.id, Arc::downgrade(client));
        state.last_joined = Some(Instant::now());
        self.joined.notify_one();
        state.coverage.is_some()
    }

    /// Whether a client tracks or is about to. If not, the next tracking client must wait for new subscriptions.
    fn need_events(&self) -> bool {
        let mut state = self.state.lock();
        let is_recent = state.last_joined.is_some_and(|joined| joined.elapsed() < LINGER);
        // A `CLIENT TRACKING ON` may be queued in the client's transaction.
        let tracks =
            |client: Arc<Client>| client.transaction().0.is_some() || client.tracking.mode().is_some();
        state.clients.retain(|_, client| client.upgrade().is_some_and(|client| is_recent || tracks(client)));
        if !is_recent && state.clients.is_empty() {
            state.coverage = None;
            return false;
        }
        true
    }
}

impl Router {
    /// Holds a `CLIENT TRACKING ON` until this node receives the leaders' events. Returns none if the command can go on.
    ///
    /// A client of the cluster port needs those events only for a store that is forwarded. The client may select such a
    /// store later, so each of its commands on such a store is checked.
    pub(super) fn prepare_tracking(&self, call: &Call<'_>, session: &mut Session) -> Option<Execution> {
        let starts = matches!(call.command.spec.run, Run::Session(SessionCommand::ClientTracking))
            && call.args.get(2).is_some_and(|word| word.eq_ignore_ascii_case(b"on"));
        let needs_events = if session.redirected() {
            (starts || session.client.tracking.mode().is_some()) && !self.redirects(session.store)
        } else {
            starts
        };
        (needs_events && !self.tracking_clients.join(&session.client))
            .then(|| self.hold(&self.view.map(), session))
    }

    /// Waits until a client's mailbox has the invalidations for all writes so far. If an invalidation may be missing,
    /// flushes the client's cache instead. The leader with the subscription `confirmed` has just answered the client's
    /// commands, and is not asked again.
    pub async fn await_invalidations(&self, client: &Client, confirmed: u64) {
        let state = &self.tracking_clients.state;
        let needs_events = |state: &State| {
            state.coverage.is_some()
                && (state.clients.contains_key(&client.id) || client.tracking.is_target())
        };
        if !needs_events(&state.lock()) {
            return;
        }
        let map = Arc::clone(&self.view.map());
        let coverage = self.renew_subscriptions(&map, confirmed).await;
        let is_complete = state.lock().coverage.as_ref().is_some_and(|previous| coverage.continues(previous));
        if let Some(tracking) = self.tracking.get().filter(|_| !is_complete) {
            tracking.invalidate_all_for(client.id);
        }
    }

    async fn renew_subscriptions(&self, map: &ClusterMap, confirmed: u64) -> Coverage {
        let mut leaders: BTreeSet<NodeId> =
            map.used_partitions().filter_map(|partition| partition.leader).collect();
        let leads = self.view.me().is_some_and(|me| leaders.remove(&me));
        let calls = leaders.iter().map(|node| async move {
            let known = self
                .tracking_clients
                .state
                .lock()
                .coverage
                .as_ref()
                .and_then(|it| it.subscriptions.get(node).cloned());
            match known {
                Some(Ok(id)) if confirmed != 0 && id[..] == confirmed.to_le_bytes() => Ok(id),
                _ => self.peers.call(*node, ForwardRequest::Track.alone(DEADLINE)).await,
            }
        });
        let answers = join_all(calls).await;
        Coverage {
            leadership: map.leadership(),
            is_isolated: leads && !self.view.may_serve_at(Instant::now()),
            subscriptions: leaders.into_iter().zip(answers).collect(),
        }
    }
}

/// Maintains the subscriptions while the node has tracking clients. It is idle otherwise.
pub async fn follow_leaders(clients: Arc<TrackingClients>, router: Weak<Router>) {
    loop {
        clients.joined.notified().await;
        while clients.need_events() {
            let Some(router) = router.upgrade() else { return };
            let (view, map) = (Arc::clone(&router.view), Arc::clone(&router.view.map()));
            let coverage = router.renew_subscriptions(&map, 0).await;
            let has_gap = clients.state.lock().coverage.as_ref().is_some_and(|it| !coverage.continues(it));
            if let Some(tracking) = router.tracking.get().filter(|_| has_gap) {
                tracking.invalidate_all_here(0);
            }
            clients.state.lock().coverage = Some(coverage);
            drop(router);
            drop(tokio::time::timeout(RENEWAL_INTERVAL, view.newer_than(map.version)).await);
        }
    }
}
