//! Omits gossip messages that would carry nothing new.
//!
//! In a small cluster, chitchat starts two exchanges between each pair of nodes in every round, although one exchange
//! updates both sides. A node therefore starts none with a peer that it has just heard from.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use chitchat::{ChitchatMessage, Serializable};
use parking_lot::Mutex;
use tokio::time::Instant;

/// How long an exchange makes the next one with that peer unnecessary. It is well below the failure detector's limit.
const FRESH: Duration = Duration::from_millis(300);
/// The same once no node's state has changed for `STABLE_AFTER`. The detector's limit follows the mean interval between
/// heartbeats, and needs that long to rise after the frequent exchanges of a startup.
const FRESH_WHILE_STABLE: Duration = Duration::from_millis(700);
const STABLE_AFTER: Duration = Duration::from_secs(30);
/// How long a new process starts every exchange. Its peers need several heartbeats before they consider it alive.
const STARTUP: Duration = Duration::from_secs(3);
/// An empty delta consists of its end marker.
const EMPTY_DELTA_BYTES: usize = 1;

/// When this node last heard from its peers.
#[derive(Debug)]
pub struct Pacing {
    started: Instant,
    changed: Mutex<Instant>,
    last_seen: Mutex<BTreeMap<SocketAddr, Instant>>,
}

impl Default for Pacing {
    fn default() -> Self {
        Self { started: Instant::now(), changed: Mutex::new(Instant::now()), last_seen: Mutex::default() }
    }
}

impl Pacing {
    /// Records a message from a peer.
    pub fn received(&self, from: SocketAddr) {
        let (mut last_seen, now) = (self.last_seen.lock(), Instant::now());
        last_seen.retain(|_, at| now.duration_since(*at) < FRESH_WHILE_STABLE);
        last_seen.insert(from, now);
    }

    /// Lets the next round reach every peer, because a node's state has changed.
    pub fn state_changed(&self) {
        self.last_seen.lock().clear();
        *self.changed.lock() = Instant::now();
    }

    /// Whether a message can be omitted.
    pub fn is_redundant(&self, to: SocketAddr, message: &ChitchatMessage) -> bool {
        match message {
            ChitchatMessage::Syn { .. } => {
                let fresh =
                    if self.changed.lock().elapsed() < STABLE_AFTER { FRESH } else { FRESH_WHILE_STABLE };
                self.started.elapsed() >= STARTUP
                    && self.last_seen.lock().get(&to).is_some_and(|at| at.elapsed() < fresh)
            }
            ChitchatMessage::Ack { delta } => delta.serialized_len() <= EMPTY_DELTA_BYTES,
            ChitchatMessage::SynAck { .. } | ChitchatMessage::BadCluster => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_exchange_is_omitted_only_shortly_after_another() {
        let pacing = Pacing::default();
        let [peer, other] = [1, 2].map(|port| SocketAddr::from(([127, 0, 0, 1], port)));
        let syn = ChitchatMessage::Syn { cluster_id: String::new(), digest: Default::default() };
        pacing.received(peer);
        assert!(!pacing.is_redundant(peer, &syn), "during startup");
        tokio::time::sleep(STARTUP).await;
        pacing.received(peer);
        assert!(pacing.is_redundant(peer, &syn));
        assert!(!pacing.is_redundant(other, &syn));
        tokio::time::sleep(FRESH).await;
        assert!(!pacing.is_redundant(peer, &syn), "the peer is silent");
        pacing.received(peer);
        pacing.state_changed();
        assert!(!pacing.is_redundant(peer, &syn), "the peer lacks the new state");
        assert!(pacing.is_redundant(peer, &ChitchatMessage::Ack { delta: Default::default() }));
    }

    #[tokio::test(start_paused = true)]
    async fn exchanges_are_rarer_while_no_state_changes() {
        let (pacing, peer) = (Pacing::default(), SocketAddr::from(([127, 0, 0, 1], 1)));
        let syn = ChitchatMessage::Syn { cluster_id: String::new(), digest: Default::default() };
        let is_omitted_after = async |silence| {
            pacing.received(peer);
            tokio::time::sleep(silence).await;
            pacing.is_redundant(peer, &syn)
        };
        tokio::time::sleep(STABLE_AFTER).await;
        assert!(is_omitted_after(FRESH).await);
        assert!(!is_omitted_after(FRESH_WHILE_STABLE).await);
        pacing.state_changed();
        assert!(!is_omitted_after(FRESH).await);
    }
}
