//! Copies a store to its shadow store in another placement group, while clients use it.
//!
//! The cluster metadata decides when a resharding freezes and switches (`cluster::metadata::resharding`). On each source
//! leader, the `copier` runs one `range` copy per store and slot range, and sends its batches (`rpc`) to the `receiver`
//! on the target leader. `supervisor` logs what happens and lifts a freeze that lasts too long. `capacity` checks that
//! the keys fit.

pub mod capacity;
pub mod copier;
mod large;
mod range;
pub mod receiver;
mod rpc;
pub mod supervisor;

use std::ops::Range;
use std::time::Duration;

use hypercache_store::Registry;

/// How long the Raft group may take for one change.
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(2);

/// The shards that hold a slot range, in any store.
fn shards_of(registry: &Registry, range: u16) -> Range<usize> {
    let (first, count) =
        (usize::from(range) * registry.shards_of_partition(), registry.shards_of_partition());
    first..first + count
}

/// The numbers of all slot ranges.
fn ranges(registry: &Registry) -> impl Iterator<Item = u16> + use<> {
    (0..=u16::MAX).take(registry.partitions())
}
