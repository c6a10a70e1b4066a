//! Has the processor bring memory into its caches, without waiting for it.

#![cfg_attr(
    any(target_arch = "x86_64", target_arch = "aarch64"),
    expect(unsafe_code, reason = "the standard library has no safe prefetch")
)]

/// Bytes that the processor brings at a time; most do.
const CACHE_LINE: usize = 64;

/// Brings all of a value, but not what it points to.
#[inline(always)]
pub fn prefetch_all<T: ?Sized>(value: &T) {
    let start = std::ptr::from_ref(value).cast::<u8>();
    // It need not begin where a line does.
    for line in 0..=size_of_val(value).div_ceil(CACHE_LINE) {
        prefetch::<1>(start.wrapping_add(line * CACHE_LINE));
    }
}

/// Brings `LINES` cache lines, from that of `address` on. It may point anywhere.
#[inline(always)]
pub fn prefetch<const LINES: usize>(address: *const impl Sized) {
    for line in 0..LINES {
        let address = address.cast::<u8>().wrapping_add(line * CACHE_LINE);
        #[cfg(target_arch = "x86_64")]
        // SAFETY: a prefetch changes nothing that a program can see, wherever it points.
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
