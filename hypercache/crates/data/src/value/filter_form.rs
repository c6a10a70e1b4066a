//! What the forms have in common in which filters are written and read.

/// Bytes that are dumped at once at the most.
pub const CHUNK_BYTES: usize = 16 << 20;

/// Takes the first bytes off; none where there are fewer.
pub fn take<const N: usize>(bytes: &mut &[u8]) -> Option<[u8; N]> {
    let (first, rest) = bytes.split_first_chunk()?;
    *bytes = rest;
    Some(*first)
}

/// Zeroed bytes that are resident. The OS would otherwise provide the pages as items are added, past the memory budget.
pub fn resident_zeros(len: usize) -> Vec<u8> {
    const PAGE_BYTES: usize = 4096;
    let mut bytes = vec![0; len];
    bytes.iter_mut().step_by(PAGE_BYTES).for_each(|byte| *byte = std::hint::black_box(0));
    bytes
}
