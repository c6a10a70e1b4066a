//! jemalloc's start-up options, which depend on the page size that it was built for.

use std::ffi::CStr;

/// The value for `_rjem_malloc_conf`.
pub const OPTIONS: &CStr = options(std::env::consts::ARCH, option_env!("JEMALLOC_SYS_WITH_LG_PAGE"));

/// One arena per CPU instead of four, because each has its own metadata and partly filled slabs. A thread caches at most
/// 64 blocks of each size instead of 200, and eight of each size above 1 KB. A block of 16 KB or more gets no extra
/// page for a random offset.
const COMMON: &CStr = c"narenas_ratio:1,cache_oblivious:false,tcache_ncached_max:1-1024:64|1025-32768:8";

/// `COMMON`, and slab sizes.
///
/// With 4 KB pages, these size classes have slabs of less than 16 KB by default. The metadata of such a slab adds up to
/// 3%. Free slabs of that size are also not coalesced as they are freed, but all together at the first purge, which
/// takes milliseconds after a flush.
const LARGER_SLABS: &CStr =
    c"narenas_ratio:1,cache_oblivious:false,tcache_ncached_max:1-1024:64|1025-32768:8,\
    slab_sizes:32-32:4|48-48:6|64-64:4|96-96:6|128-128:4|192-192:6|256-256:4|384-384:6|\
    512-512:4|768-768:6|1024-1024:4|1536-1536:6|2048-2048:4|3072-3072:6|4096-4096:4|6144-6144:6|8192-8192:4|\
    12288-12288:6";

/// Slab sizes are given in pages. Larger pages need no option, because each is already 16 KB or more. On arm64, jemalloc
/// assumes 64 KB under Linux and 16 KB under macOS.
const fn options(architecture: &str, page_bits: Option<&str>) -> &'static CStr {
    let has_small_pages = match page_bits {
        Some(bits) => matches!(bits.as_bytes(), b"12"),
        None => matches!(architecture.as_bytes(), b"x86_64" | b"x86" | b"arm" | b"riscv64" | b"s390x"),
    };
    if has_small_pages { LARGER_SLABS } else { COMMON }
}

#[cfg(test)]
mod tests {
    use std::ffi::CString;

    use super::*;
    use crate::allocator::control;

    #[expect(unsafe_code, reason = "the allocator looks for its options by this name")]
    #[unsafe(export_name = "_rjem_malloc_conf")]
    static IN_THIS_TEST: &u8 = &OPTIONS.to_bytes_with_nul()[0];

    #[test]
    fn large_pages_keep_the_default_slabs() {
        for (architecture, bits) in [("aarch64", None), ("powerpc64", None), ("x86_64", Some("16"))] {
            assert_eq!(options(architecture, bits), COMMON, "{architecture}");
        }
        assert_eq!([options("x86_64", None), options("aarch64", Some("12"))], [LARGER_SLABS; 2]);
        assert!(LARGER_SLABS.to_bytes().starts_with(COMMON.to_bytes()));
    }

    /// jemalloc ignores some options of its earlier versions without a warning.
    #[test]
    fn a_thread_caches_few_blocks_of_each_size() {
        for (size, expected) in [(8_usize, 64), (1024, 64), (1280, 8), (32_768, 8)] {
            let blocks = control::replace(c"thread.tcache.ncached_max.read_sizeclass", size);
            assert_eq!(blocks.unwrap(), expected, "{size}");
        }
    }

    /// By default, a slab is the fewest pages that its size class divides.
    #[test]
    fn no_slab_is_enlarged_beyond_24_kb_with_the_page_size_of_this_build() {
        let read =
            |name: &str| control::read::<usize>(&CString::new(format!("arenas.{name}")).unwrap()).unwrap();
        let (page, bins) = (read("page"), control::read::<u32>(c"arenas.nbins").unwrap());
        for bin in 0..bins {
            let (size, slab) = (read(&format!("bin.{bin}.size")), read(&format!("bin.{bin}.slab_size")));
            let default =
                (1..=size).map(|pages| pages * page).find(|bytes| bytes.is_multiple_of(size)).unwrap();
            assert!(slab == default || slab <= 24 << 10, "{size}: {slab}");
            assert!(size < 32 || slab >= 16 << 10, "{size}: {slab}");
        }
    }
}
