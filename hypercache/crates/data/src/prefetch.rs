//! Non-blocking CPU cache prefetch hints.

#![cfg_attr(
    any(target_arch = "x86_64", target_arch = "aarch64"),
    expect(unsafe_code, reason = "the standard library has no safe prefetch")
)]

/// The cache line size of most CPUs.
const CACHE_LINE: usize = 64;
/// The most bytes that `prefetch_start` loads. Beyond this size, the CPU's own prefetcher keeps up with a copy.
const START_BYTES_MAX: usize = 2048;

/// Prefetches the start of a string that is about to be copied. A short string is skipped, because it has arrived with
/// its entry.
#[inline(always)]
pub fn prefetch_start(bytes: &[u8]) {
    if bytes.len() > CACHE_LINE {
        let start = &bytes[..bytes.len().min(START_BYTES_MAX)];
        start.iter().step_by(CACHE_LINE).chain(start.last()).for_each(|byte| prefetch::<1>(byte));
    }
}

/// Prefetches a whole value, but not what it points to.
#[inline(always)]
pub fn prefetch_all<T: ?Sized>(value: &T) {
    let start = std::ptr::from_ref(value).cast::<u8>();
    // The value may not be aligned to a cache line.
    for line in 0..=size_of_val(value).div_ceil(CACHE_LINE) {
        prefetch::<1>(start.wrapping_add(line * CACHE_LINE));
    }
}

/// Prefetches `LINES` cache lines, starting at `address`. The address need not be valid.
#[inline(always)]
pub fn prefetch<const LINES: usize>(address: *const impl Sized) {
    for line in 0..LINES {
        let address = address.cast::<u8>().wrapping_add(line * CACHE_LINE);
        #[cfg(target_arch = "x86_64")]
        // SAFETY: a prefetch has no observable effect, whatever the address.
        unsafe {
            std::arch::x86_64::_mm_prefetch::<{ std::arch::x86_64::_MM_HINT_T0 }>(address.cast());
        }
        #[cfg(target_arch = "aarch64")]
        // SAFETY: as above.
        unsafe {
            std::arch::asm!("prfm pldl1keep, [{}]", in(reg) address, options(nostack, preserves_flags, readonly));
        }
        #[cfg(not(any(target_arch = "x86_64", target_arch = "aarch64")))]
        let _ = address;
    }
}
