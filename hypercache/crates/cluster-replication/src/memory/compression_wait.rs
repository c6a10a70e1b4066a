//! Decides when leaders wait for each other's compression before they evict for a node.
//!
//! A node's load is estimated from the sizes that the leaders report. After a restart or a failover, a leader with free
//! memory may hold uncompressed what a full node holds compressed. The estimate is too high until that leader has
//! compressed its copy.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use hypercache_base::memory_policy::CAPACITY_EXCESS;
use hypercache_cluster::capacity::{Admitted, Reports};
use hypercache_cluster::{ClusterMap, NodeId};

/// A wait ends after this long without progress, because a leader may be unable to compress as well as the node did.
const STALL_MAX: Duration = Duration::from_secs(5);
/// An estimate makes progress when it falls by the tolerance divided by this number.
const PROGRESS_DIVISOR: u64 = 8;

/// The wait for each live node since the leaders last changed.
#[derive(Default)]
pub(super) struct CompressionWaits {
    leaders: Vec<Option<NodeId>>,
    waits: BTreeMap<NodeId, Wait>,
}

impl CompressionWaits {
    /// Lets all waits begin again if a leader has changed, and a node's wait if that node is down.
    pub(super) fn note_map(&mut self, map: &ClusterMap) {
        let leaders: Vec<_> = map.partitions().map(|(_, partition)| partition.leader).collect();
        self.waits.retain(|node, _| leaders == self.leaders && map.is_live(*node));
        self.leaders = leaders;
    }

    /// Whether leaders should not yet evict in the background for `node`, which holds or awaits `admitted`.
    pub(super) fn applies_to(
        &mut self,
        node: NodeId,
        admitted: &Admitted,
        map: &ClusterMap,
        reports: &Reports,
    ) -> bool {
        let (now, partitions) = (Instant::now(), &admitted.partitions);
        let wait = self.waits.entry(node).or_insert_with(|| Wait::new(now));
        let Some(own) = reports.0.get(&node).filter(|_| !wait.has_ended) else { return false };
        let sizes = partitions.iter().map(|id| (reports.size(map, *id).bytes, own.size(*id).bytes));
        // A replica counts even if it is not in sync, as after a restart. An empty one says nothing about compression.
        let surplus = sizes.filter(|(_, held)| *held > 0).map(|(led, held)| led.saturating_sub(held));
        let has_reported = |leader| reports.0.get(&leader).is_some_and(|it| it.map_version >= map.version);
        let estimate = Estimate {
            bytes: admitted.bytes,
            surplus: surplus.sum(),
            is_complete: partitions.iter().filter_map(|id| map.get(*id)?.leader).all(has_reported),
        };
        wait.continues(estimate, CAPACITY_EXCESS.of(own.limits.capacity()), now)
    }
}

/// A node's load according to the leaders of its partitions.
#[derive(Clone, Copy)]
struct Estimate {
    bytes: u64,
    /// The bytes by which the leaders' copies are larger than the node's.
    surplus: u64,
    /// Whether every leader has reported under the current map.
    is_complete: bool,
}

struct Wait {
    /// The estimate at `progressed_at`, in bytes.
    least: u64,
    progressed_at: Instant,
    /// Once the wait has ended, a surplus comes from writes that the node has yet to report.
    has_ended: bool,
}

impl Wait {
    fn new(now: Instant) -> Self {
        Self { least: u64::MAX, progressed_at: now, has_ended: false }
    }

    fn continues(&mut self, estimate: Estimate, tolerance: u64, now: Instant) -> bool {
        let Estimate { bytes, surplus, is_complete } = estimate;
        if is_complete && self.least.saturating_sub(bytes) > tolerance / PROGRESS_DIVISOR {
            (self.least, self.progressed_at) = (bytes, now);
        }
        self.has_ended |= is_complete && surplus <= tolerance || now - self.progressed_at >= STALL_MAX;
        !self.has_ended && surplus > tolerance
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wait_lasts_while_the_leaders_copies_shrink() {
        // A step has the second, the estimate, the surplus, whether the reports are complete, and the expected result.
        let cases = [
            [(0, 1900, 900, true, true), (4, 1800, 800, true, true), (8, 1700, 700, true, true)],
            [(0, 1900, 900, true, true), (1, 1080, 80, true, false), (2, 1900, 900, true, false)],
            [(0, 1900, 900, true, true), (4, 1895, 895, true, true), (5, 1900, 900, true, false)],
            [(0, 1900, 900, true, true), (5, 1900, 900, true, false), (6, 1500, 500, true, false)],
            // A full sync makes the surplus fall, but not the estimate.
            [(0, 1900, 900, true, true), (4, 1900, 500, true, true), (5, 1900, 400, true, false)],
            [(0, 1000, 0, false, false), (1, 1900, 900, true, true), (5, 1800, 800, true, true)],
            [(0, 1900, 900, false, true), (4, 1800, 800, false, true), (5, 1700, 700, false, false)],
        ];
        let began = Instant::now();
        for steps in cases {
            let mut wait = Wait::new(began);
            for (second, bytes, surplus, is_complete, expected) in steps {
                let (estimate, now) =
                    (Estimate { bytes, surplus, is_complete }, began + Duration::from_secs(second));
                assert_eq!(wait.continues(estimate, 80, now), expected, "{steps:?} at {second}");
            }
        }
    }
}
