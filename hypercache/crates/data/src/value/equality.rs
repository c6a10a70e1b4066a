//! Compares names and keys, most of which are so short that calling `memcmp` takes longer than comparing
//! them.

/// As `left == right`; up to 32 bytes without a call.
#[inline(always)]
pub fn same_bytes(left: &[u8], right: &[u8]) -> bool {
    left.len() == right.len()
        && match left.len() {
            16..=32 => same_ends::<16>(left, right),
            8..16 => same_ends::<8>(left, right),
            4..8 => same_ends::<4>(left, right),
            2..4 => same_ends::<2>(left, right),
            _ => left == right,
        }
}

/// Whether the first and the last `N` bytes are the same, which may overlap.
#[inline(always)]
fn same_ends<const N: usize>(left: &[u8], right: &[u8]) -> bool {
    left.first_chunk::<N>() == right.first_chunk() && left.last_chunk::<N>() == right.last_chunk()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn compares_every_byte_and_the_length() {
        for length in 0..70 {
            let bytes = vec![7; length];
            assert!(same_bytes(&bytes, &bytes.clone()));
            assert!(!same_bytes(&bytes, &vec![7; length + 1]));
            for at in 0..length {
                let mut other = bytes.clone();
                other[at] = 8;
                assert!(!same_bytes(&bytes, &other), "byte {at} of {length}");
            }
        }
    }
}
