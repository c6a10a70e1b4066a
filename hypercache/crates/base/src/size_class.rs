//! The allocator's size classes.

/// Minimum spacing between size classes.
const QUANTUM: usize = 8;
/// Size classes up to this value are multiples of the quantum. Above it, there are four per doubling.
const EVEN_BYTES_MAX: usize = 64;

/// The size that jemalloc allocates for a request of `bytes`. With an 8-byte quantum, jemalloc 5 has the
/// multiples of 8 up to 64, then four classes per doubling.
#[inline]
pub fn size_class(bytes: usize) -> usize {
    match bytes {
        0..=EVEN_BYTES_MAX => bytes.next_multiple_of(QUANTUM),
        _ => {
            let below_step = usize::MAX >> ((bytes - 1).leading_zeros() + 3);
            ((bytes - 1) | below_step).saturating_add(1)
        }
    }
}

/// Reserves `more` bytes, rounding the capacity up to a size class. Each class is at least one seventh larger
/// than the previous one, so repeated appends cause few reallocations.
#[inline]
pub fn reserve(bytes: &mut Vec<u8>, more: usize) {
    let needed = bytes.len() + more;
    if needed > bytes.capacity() {
        bytes.reserve_exact(size_class(needed) - bytes.len());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn size_classes_match_the_jemalloc_manual() {
        let listed = [
            8, 16, 24, 32, 40, 48, 56, 64, 80, 96, 112, 128, 160, 192, 224, 256, 320, 384, 448, 512, 640,
            768, 896, 1024, 1280, 1536, 1792, 2048, 2560, 3072, 3584, 4096, 5120, 6144, 7168, 8192, 10240,
            12288, 14336, 16384, 20480,
        ];
        let mut smaller = 0;
        for size in listed {
            for bytes in [smaller + 1, (smaller + 1 + size) / 2, size] {
                assert_eq!(size_class(bytes), size, "{bytes}");
            }
            smaller = size;
        }
        assert_eq!((size_class(0), size_class((5 << 20) + 1)), (0, 6 << 20));
        assert_eq!(size_class(usize::MAX), usize::MAX);
    }

    #[test]
    fn reserve_rounds_capacity_up_to_a_size_class() {
        let (mut bytes, mut sizes) = (Vec::new(), Vec::new());
        while bytes.len() < 5000 {
            reserve(&mut bytes, 11);
            bytes.extend([0; 11]);
            sizes.push(bytes.capacity());
        }
        assert!(sizes.iter().all(|size| *size == size_class(*size)), "{sizes:?}");
        sizes.dedup();
        assert!(sizes.len() < 35, "reallocated {} times", sizes.len());
    }
}
