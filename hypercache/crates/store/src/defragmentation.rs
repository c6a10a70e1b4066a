//! Moves entries together in memory, so that pages which were hardly used become free.

use std::time::Duration;

use hypercache_data::keyspace::relocation::Extent;
use hypercache_data::keyspace::shard::relocating::Relocated;

use crate::Registry;
use crate::slices::Slices;

/// Looks at all stores once and moves what `is_sparse` finds, by its address. Takes no more than a small part of the time
/// while others work, holds a shard for some tens of microseconds at a time, and ends early once `goes_on` says no.
pub fn defragment(
    registry: &Registry,
    extent: Extent,
    is_sparse: &mut dyn FnMut(*const u8) -> bool,
    goes_on: impl Fn() -> bool,
) -> Relocated {
    let (mut slices, mut total) = (Slices::begin(), Relocated::default());
    for store in registry.all() {
        for shard in 0..store.keyspace().shards() {
            for part in 0.. {
                let Some(relocated) = store.keyspace().lock(shard).relocate(part, extent, is_sparse) else {
                    break;
                };
                total.add(relocated);
                if !goes_on() {
                    return total;
                }
                slices.step(Duration::ZERO);
            }
        }
    }
    total
}
