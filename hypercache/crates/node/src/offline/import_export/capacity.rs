//! Estimates the memory limit that a node needs for imported data.

use hypercache_base::memory_policy::fit::{Demand, Needed};
use hypercache_base::memory_policy::{Fill, RECOMMENDED_GROWTH, fit, recommended_limit};
use hypercache_store::{Registry, Store};
use hypercache_system::allocator;
use hypercache_telemetry::process;

use crate::offline::import_export::TransferError;

/// The minimum amount of loaded data from which the size of the remaining data is extrapolated.
const SAMPLE_BYTES_MIN: u64 = 4 << 20;
/// The assumed bytes of memory per byte of the files, if too little data is loaded to extrapolate.
const EXPANSION: u64 = 3;

/// The resident size of this process.
pub(super) fn resident_bytes() -> u64 {
    process::footprint_bytes().unwrap_or(0)
}

/// The error for an import that ran out of memory after `done` of `total` bytes. `before` is the resident size at the
/// start of the import.
pub(super) fn exhausted(registry: &Registry, before: u64, (done, total): (u64, u64)) -> TransferError {
    let (limit, resident) = (registry.pressure.limit().bytes, resident_bytes());
    let rest = if registry.used_bytes() >= SAMPLE_BYTES_MIN && done > 0 {
        (resident.saturating_sub(before) as f64 * (total - done) as f64 / done as f64) as u64
    } else {
        (total - done) * EXPANSION
    };
    too_small(registry, (resident + rest).max(limit), registry.used_bytes() + rest)
}

/// Fails if a node would have to evict the loaded keys or refuse writes. The registry has no data limit, except one
/// derived from the process's memory limit.
pub(super) fn check_room(registry: &Registry) -> Result<(), TransferError> {
    allocator::purge();
    let (resident_bytes, data_bytes) = (resident_bytes(), registry.used_bytes());
    let evicts = registry.all().any(Store::evicts);
    fit::check(Demand::Loaded { resident_bytes, evicts }, registry.pressure.limit().bytes)
        .and(fit::check(Demand::Exact(data_bytes), registry.limit_bytes()))
        .map(drop)
        .map_err(|_| too_small(registry, resident_bytes, data_bytes))
}

/// The error with the limit to recommend for a process and data of these sizes.
fn too_small(registry: &Registry, resident_bytes: u64, data_bytes: u64) -> TransferError {
    let grown = data_bytes + RECOMMENDED_GROWTH.of(data_bytes);
    let for_data = if registry.limit_bytes() == 0 { 0 } else { Fill::DEFAULT.limit_for(grown) };
    let needed = recommended_limit(resident_bytes).max(for_data).next_multiple_of(8 << 20);
    TransferError::Memory { limit: registry.pressure.limit(), needed: Needed(needed) }
}
