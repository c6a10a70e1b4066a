//! Measures this process through the operating system and the allocator.

use hypercache_system::allocator;
pub use hypercache_system::os::{CpuTime, ProcessStats, footprint_bytes, process_stats, resident_bytes};

/// The process's memory use, for comparison with its limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MemoryUsage {
    /// As `footprint_bytes` returns it.
    pub resident_bytes: u64,
    /// The bytes in live allocations, or `resident_bytes` without allocator statistics.
    pub allocated_bytes: u64,
    /// The resident bytes in the allocator's unused pages, or 0 without allocator statistics.
    pub unused_bytes: u64,
}

/// Returns `None` if the resident size is unavailable. Takes tens of microseconds.
pub fn memory() -> Option<MemoryUsage> {
    let resident_bytes = footprint_bytes()?;
    let states = allocator::States::read();
    let in_use = states.of("active").unwrap_or(0) + states.of("metadata").unwrap_or(0);
    Some(MemoryUsage {
        resident_bytes,
        allocated_bytes: states.of("allocated").unwrap_or(resident_bytes),
        unused_bytes: states.of("resident").map_or(0, |resident| resident.saturating_sub(in_use)),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_measurements_agree() {
        let resident_bytes = process_stats().resident_bytes.unwrap();
        assert!(resident_bytes > 1 << 20);
        assert!(memory().unwrap().resident_bytes.abs_diff(resident_bytes) < 64 << 20);
    }
}
