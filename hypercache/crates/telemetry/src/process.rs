//! What the operating system and the allocator say about this process.

use hypercache_system::allocator;
pub use hypercache_system::os::ProcessStats;
pub use hypercache_system::os::ProcessorTime;
pub use hypercache_system::os::resident_bytes;

/// What the process takes in memory, as far as limits are concerned.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MemoryUsage {
    /// Resident bytes.
    pub resident_bytes: u64,
    /// Bytes that the allocator has given out; the resident ones where it does not tell.
    pub allocated_bytes: u64,
    /// Resident bytes that the allocator keeps although nothing is in them; 0 where it does not tell.
    pub unused_bytes: u64,
}

/// Reads it; none on a system that does not tell. Takes some tens of microseconds.
pub fn memory() -> Option<MemoryUsage> {
    let resident_bytes = resident_bytes()?;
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
        let resident_bytes = ProcessStats::read().resident_bytes.unwrap();
        assert!(resident_bytes > 1 << 20);
        assert!(memory().unwrap().resident_bytes.abs_diff(resident_bytes) < 64 << 20);
    }
}
