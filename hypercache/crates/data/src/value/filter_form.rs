//! Serialization helpers shared by Bloom and cuckoo filters.

/// Maximum size of a dumped chunk.
pub const CHUNK_BYTES: usize = 16 << 20;

/// Consumes the first `N` bytes. Returns `None` if there are fewer.
pub fn take<const N: usize>(bytes: &mut &[u8]) -> Option<[u8; N]> {
    let (first, rest) = bytes.split_first_chunk()?;
    *bytes = rest;
    Some(*first)
}

/// Zeroed bytes that are resident. The OS would otherwise provide the pages as items are added, past the
/// memory budget.
pub fn resident_zeros(len: usize) -> Vec<u8> {
    const PAGE_BYTES: usize = 4096;
    let mut bytes = vec![0; len];
    bytes.iter_mut().step_by(PAGE_BYTES).for_each(|byte| *byte = std::hint::black_box(0));
    bytes
}
