//! How regularly other nodes are heard of, and so how much is to be said for it that one is gone.

use std::collections::BTreeMap;
use std::time::Duration;

use chitchat::Heartbeat;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::NodeId;

/// Times between signs of life that are taken into account: with more of them the older ones count half.
const INTERVALS_MAX: f64 = 1000.0;
/// A time that is taken for the mean before there is a first one, and for how many it counts.
const EXPECTED: (Duration, f64) = (Duration::from_secs(1), 5.0);

/// A sign of life: when the node was started, and how many it has given since then.
pub type Sign = (u64, Heartbeat);

/// The signs of life of one node.
#[derive(Debug)]
struct Pulse {
    latest: Sign,
    at: Instant,
    /// Seconds between two, and how many of these times there were.
    sum: f64,
    count: f64,
}

/// Those of all nodes.
#[derive(Debug, Default)]
pub struct Pulses(Mutex<BTreeMap<NodeId, Pulse>>);

impl Pulses {
    /// Notes a node's latest sign of life; nothing where it was known.
    pub fn note(&self, node: NodeId, latest: Sign) {
        let (mut pulses, at) = (self.0.lock(), Instant::now());
        let (expected, weight) = EXPECTED;
        let new = || Pulse { latest, at, sum: expected.as_secs_f64() * weight, count: weight };
        let pulse = pulses.entry(node).or_insert_with(new);
        if pulse.latest == latest {
            return;
        }
        if pulse.count >= INTERVALS_MAX {
            (pulse.sum, pulse.count) = (pulse.sum / 2.0, pulse.count / 2.0);
        }
        pulse.sum += at.duration_since(pulse.at).as_secs_f64();
        pulse.count += 1.0;
        (pulse.latest, pulse.at) = (latest, at);
    }

    /// Phi of a node, as chitchat has it: the time since its last sign of life in mean times between two. None: it was never heard of.
    pub fn phi(&self, node: NodeId) -> Option<f64> {
        let pulses = self.0.lock();
        let pulse = pulses.get(&node)?;
        Some(pulse.at.elapsed().as_secs_f64() * pulse.count / pulse.sum)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn doubt_grows_with_silence() {
        let (pulses, node) = (Pulses::default(), NodeId(1));
        assert_eq!(pulses.phi(node), None);
        for number in 0..2000 {
            let sign = (number, Heartbeat::default());
            pulses.note(node, sign);
            pulses.note(node, sign);
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
        let phi = pulses.phi(node).unwrap();
        assert!((0.95..1.05).contains(&phi), "{phi}");
        tokio::time::sleep(Duration::from_millis(1400)).await;
        let phi = pulses.phi(node).unwrap();
        assert!((7.6..8.4).contains(&phi), "{phi}");
    }
}
