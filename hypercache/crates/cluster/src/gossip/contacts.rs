//! Keeps a process out of the gossip exchanges of other clusters.
//!
//! chitchat contacts every address that it has ever heard of, answers every sender, and passes on all that it knows.
//! One reused address, or one copied data directory with the wrong seeds, would thus introduce two clusters to each
//! other.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use chitchat::ChitchatMessage;
use hypercache_telemetry::Event;
use hypercache_telemetry::events::cluster::NodeNotAdmitted;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::admission::{self, Evidence};
use crate::claim::Claim;
use crate::gossip::referrals::Referrals;
use crate::identity::{ClusterId, Identity};
use crate::label::{Affiliation, Label};

/// A sender is logged once it has been refused for this long. Two nodes learn of their cluster at different times.
const LOG_AFTER: Duration = Duration::from_secs(3);
/// The interval between two log lines about one sender. A silent sender is also forgotten after this long.
const LOG_INTERVAL: Duration = Duration::from_secs(60);
/// A node of an older release counts as running for this long after its last datagram.
const OLDER_RELEASE_MEMORY: Duration = Duration::from_secs(10);

/// What to do with a datagram.
#[derive(Debug, Clone, Copy)]
pub struct Handling {
    /// Whether chitchat gets the message.
    pub is_accepted: bool,
    /// Whether the sender gets a referral: a `BadCluster` message, which carries only this node's label.
    pub refers: bool,
}

#[derive(Debug)]
pub struct Contacts {
    identity: Arc<Identity>,
    is_hidden: AtomicBool,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    avoided: BTreeSet<SocketAddr>,
    /// Whether the node belongs to a Raft group.
    has_formed: bool,
    /// The ID of the cluster's lineage, once the node has metadata.
    lineage: Option<u64>,
    is_moved: bool,
    referrals: Referrals,
    /// For each refused sender, when a log line is due and when it was last refused.
    refused: BTreeMap<SocketAddr, (Instant, Instant)>,
    /// A sender that runs a release before 0.5.0, and when it was heard.
    older_release: Option<(SocketAddr, Instant)>,
}

impl Contacts {
    pub fn new(identity: Arc<Identity>, claim: &Claim) -> Self {
        let contacts = Self { identity, is_hidden: claim.is_moved.into(), state: Mutex::default() };
        contacts.update(claim, false);
        contacts
    }

    /// Records what the node knows of its own cluster.
    pub fn update(&self, claim: &Claim, has_formed: bool) {
        let mut state = self.state.lock();
        state.lineage = claim.lineage.as_ref().map(|lineage| lineage.id());
        (state.has_formed, state.is_moved) = (has_formed, claim.is_moved);
    }

    /// Whether the process only listens: it withholds its announcement, and joins no exchange that another process
    /// starts.
    pub fn is_hidden(&self) -> bool {
        self.is_hidden.load(Relaxed)
    }

    /// Returns whether the process was hidden.
    pub fn reveal(&self) -> bool {
        self.is_hidden.swap(false, Relaxed)
    }

    pub fn set_avoided(&self, addresses: BTreeSet<SocketAddr>) {
        self.state.lock().avoided = addresses;
    }

    /// Whether this process may start an exchange with an address. It still answers an address that it may not dial.
    pub fn may_dial(&self, address: SocketAddr) -> bool {
        !self.state.lock().avoided.contains(&address)
    }

    pub fn note_older_release(&self, from: SocketAddr) {
        let from = canonical(from);
        let mut state = self.state.lock();
        // The first sender stays while it is heard, so that the next step does not alternate between senders.
        if state.older_release.is_none_or(|(known, at)| known == from || at.elapsed() >= OLDER_RELEASE_MEMORY)
        {
            state.older_release = Some((from, Instant::now()));
        }
    }

    /// The address of a running node whose release is too old to take part.
    pub fn older_release(&self) -> Option<SocketAddr> {
        self.state
            .lock()
            .older_release
            .filter(|(_, at)| at.elapsed() < OLDER_RELEASE_MEMORY)
            .map(|(from, _)| from)
    }

    /// Whether a seed belongs to a cluster that has formed. Gossip does not show that cluster if other seeds disagree.
    pub fn is_referred(&self) -> bool {
        self.state.lock().referrals.name_a_cluster()
    }

    /// This process's label.
    pub fn label(&self, is_to_seed: bool) -> Label {
        let (state, promise) = (self.state.lock(), self.promise());
        let (affiliation, hops) = match (promise, state.lineage) {
            (Some(id), Some(lineage)) => {
                (Some(Affiliation { id, lineage: (!state.is_moved).then_some(lineage) }), 0)
            }
            _ => match (state.referrals.choose(promise), promise.filter(|_| state.has_formed)) {
                // Founders refer to each other, which raises the hop count. A node in the Raft group therefore reports
                // one hop, so that its cluster is not mistaken for a dead one.
                (Some((affiliation, hops)), formed) => (Some(affiliation), formed.map_or(hops, |_| 1)),
                (None, formed) => (formed.map(|id| Affiliation { id, lineage: None }), 1),
            },
        };
        Label { node: self.identity.node(), promise, affiliation, hops, is_to_seed }
    }

    fn promise(&self) -> Option<ClusterId> {
        self.identity.join_promise().map(|promise| promise.cluster)
    }

    /// Judges an authenticated datagram. `is_seed` is whether it came from the address of a seed.
    pub fn receive(
        &self,
        from: SocketAddr,
        is_seed: bool,
        sender: &Label,
        message: &ChitchatMessage,
    ) -> Handling {
        let (from, is_request) = (canonical(from), matches!(message, ChitchatMessage::Syn { .. }));
        if is_request && self.is_hidden() {
            return Handling { is_accepted: false, refers: false };
        }
        self.note_referral(from, is_seed, sender, message);
        if matches!(message, ChitchatMessage::BadCluster) {
            return Handling { is_accepted: false, refers: false };
        }
        let (own, mut state) = (self.label(false), self.state.lock());
        let is_unsolicited = is_request && !is_seed && !sender.is_to_seed;
        let checked =
            admission::decide(Evidence::Datagram { own, sender: *sender, is_unsolicited }).into_result();
        match &checked {
            Ok(()) => drop(state.refused.remove(&from)),
            Err(reason) => state.log_refusal(from, reason),
        }
        let refers = is_request && sender.is_to_seed && !sender.is_member() && sender.node != own.node;
        Handling { is_accepted: checked.is_ok(), refers }
    }

    /// Records the affiliation of a seed, or of a node of the cluster that the identity file names.
    fn note_referral(&self, from: SocketAddr, is_seed: bool, sender: &Label, message: &ChitchatMessage) {
        let mut state = self.state.lock();
        if state.lineage.is_some() {
            return;
        }
        // Only a seed sends a referral. A seed with several addresses may send it from another one.
        let is_from_seed =
            matches!(message, ChitchatMessage::BadCluster) || is_seed && sender.node != self.identity.node();
        let is_own_cluster = sender.promise.is_some_and(|cluster| match self.promise() {
            Some(own) => own == cluster && sender.node != self.identity.node(),
            None => sender.is_to_seed && self.identity.origin().is_of(cluster, sender.node),
        });
        if is_from_seed || is_own_cluster {
            state.referrals.record(from, sender, is_from_seed);
        }
    }
}

impl State {
    fn log_refusal(&mut self, from: SocketAddr, reason: &str) {
        let now = Instant::now();
        self.refused.retain(|_, (_, last)| now - *last < LOG_INTERVAL);
        let (due, last) = self.refused.entry(from).or_insert((now + LOG_AFTER, now));
        *last = now;
        if now >= *due {
            *due = now + LOG_INTERVAL;
            NodeNotAdmitted { node: &from.to_string(), message: reason }.emit();
        }
    }
}

/// A dual-stack socket reports an IPv4 sender as an IPv6 address.
pub fn canonical(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
}
