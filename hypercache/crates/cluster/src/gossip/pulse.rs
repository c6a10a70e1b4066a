//! Tracks the intervals between each node's heartbeats, to compute its failure-detector phi.

use std::collections::BTreeMap;
use std::time::Duration;

use chitchat::Heartbeat;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::NodeId;

/// At this number of samples, the weight of the existing ones is halved.
const INTERVALS_MAX: f64 = 1000.0;
/// The initial mean interval, and its weight in samples.
const EXPECTED: (Duration, f64) = (Duration::from_secs(1), 5.0);

/// A node's generation and its heartbeat counter.
pub type Beat = (u64, Heartbeat);

/// The heartbeat statistics of one node.
#[derive(Debug)]
struct NodeHeartbeats {
    latest: Beat,
    at: Instant,
    /// The sum of the intervals in seconds, and their number.
    sum: f64,
    count: f64,
}

#[derive(Debug, Default)]
pub struct Heartbeats(Mutex<BTreeMap<NodeId, NodeHeartbeats>>);

impl Heartbeats {
    /// Records a node's latest heartbeat, unless it is already known or an earlier process's.
    pub fn note(&self, node: NodeId, latest: Beat) {
        let (mut heartbeats, at) = (self.0.lock(), Instant::now());
        let (expected, weight) = EXPECTED;
        let new = || NodeHeartbeats { latest, at, sum: expected.as_secs_f64() * weight, count: weight };
        let stats = heartbeats.entry(node).or_insert_with(new);
        if stats.latest >= latest {
            return;
        }
        if stats.count >= INTERVALS_MAX {
            (stats.sum, stats.count) = (stats.sum / 2.0, stats.count / 2.0);
        }
        stats.sum += at.duration_since(stats.at).as_secs_f64();
        stats.count += 1.0;
        (stats.latest, stats.at) = (latest, at);
    }

    /// A node's phi as chitchat computes it: the time since its last heartbeat, divided by the mean interval. None for
    /// an unknown node.
    pub fn phi(&self, node: NodeId) -> Option<f64> {
        let heartbeats = self.0.lock();
        let stats = heartbeats.get(&node)?;
        Some(stats.at.elapsed().as_secs_f64() * stats.count / stats.sum)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn phi_grows_without_heartbeats() {
        let (heartbeats, node) = (Heartbeats::default(), NodeId(1));
        assert_eq!(heartbeats.phi(node), None);
        for number in 0..2000 {
            let beat = (number, Heartbeat::default());
            heartbeats.note(node, beat);
            heartbeats.note(node, beat);
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
        let phi = heartbeats.phi(node).unwrap();
        assert!((0.95..1.05).contains(&phi), "{phi}");
        tokio::time::sleep(Duration::from_millis(1400)).await;
        let phi = heartbeats.phi(node).unwrap();
        assert!((7.6..8.4).contains(&phi), "{phi}");
    }
}
