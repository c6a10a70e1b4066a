//! The dense encoding: 6-bit registers, packed starting at the lowest bit of the first byte.

use crate::value::hyperloglog::estimate::Histogram;
use crate::value::hyperloglog::{REGISTERS, sparse};

const BITS: usize = 6;
/// Bytes of all registers.
pub const BYTES: usize = REGISTERS * BITS / 8;

/// Loads four registers from three bytes.
fn quartet(bytes: &[u8]) -> u32 {
    u32::from_le_bytes([bytes[0], bytes[1], bytes[2], 0])
}

pub fn all(bytes: &[u8]) -> impl Iterator<Item = u8> {
    bytes.as_chunks::<3>().0.iter().flat_map(|three| {
        let four = quartet(three);
        [0, 1, 2, 3].map(|at| (four >> (BITS * at)) as u8 & 0x3f)
    })
}

/// Loads eight registers from six bytes.
fn octet(six: &[u8; 6]) -> u64 {
    u64::from_le_bytes([six[0], six[1], six[2], six[3], six[4], six[5], 0, 0])
}

/// Takes the register-wise maximum with `other`. Both must have the same length, a multiple of six bytes.
pub fn merge(bytes: &mut [u8], other: &[u8]) {
    #[cfg(target_arch = "x86_64")]
    #[expect(unsafe_code, reason = "the CPU's features are known only at run time")]
    if is_x86_feature_detected!("avx2") {
        #[target_feature(enable = "avx2")]
        fn raise_all_with_avx2(bytes: &mut [u8], other: &[u8]) {
            raise_all(bytes, other);
        }
        // SAFETY: the CPU has AVX2.
        return unsafe { raise_all_with_avx2(bytes, other) };
    }
    raise_all(bytes, other);
}

#[inline(always)]
fn raise_all(bytes: &mut [u8], other: &[u8]) {
    // Of every eight registers, six fit within three 16-bit words. The other two fit in words offset by one
    // byte.
    raise_fields(bytes, other, [[0x3f, 0x3f << 2, 0x3f << 4], [0x3f << 6, 0x3f << 8, 0x3f << 10]]);
    raise_fields(&mut bytes[1..], &other[1..], [[0x3f << 4, 0x3f << 6, 0]]);
}

/// Takes the maximum of bit fields in 16-bit words. The masks locate the fields and repeat every three words.
#[inline(always)]
fn raise_fields<const N: usize>(bytes: &mut [u8], other: &[u8], masks: [[u16; 3]; N]) {
    /// The number of words in three AVX2 registers.
    const BLOCK: usize = 48;
    let masks: [[u16; BLOCK]; N] = masks.map(|three| std::array::from_fn(|at| three[at % 3]));
    let raised = |own: [u8; 2], other: [u8; 2], at: usize| {
        let (own, other) = (u16::from_le_bytes(own), u16::from_le_bytes(other));
        let lacks = |masks: &[u16; BLOCK]| (other & masks[at]).saturating_sub(own & masks[at]);
        masks.iter().map(lacks).fold(own, u16::wrapping_add).to_le_bytes()
    };
    let (blocks, rest) = bytes.as_chunks_mut::<2>().0.as_chunks_mut::<BLOCK>();
    let (other_blocks, other_rest) = other.as_chunks::<2>().0.as_chunks::<BLOCK>();
    for (block, other) in blocks.iter_mut().zip(other_blocks) {
        for at in 0..BLOCK {
            block[at] = raised(block[at], other[at], at);
        }
    }
    for (at, (own, other)) in rest.iter_mut().zip(other_rest).enumerate() {
        *own = raised(*own, *other, at);
    }
}

/// How many registers have each value.
pub fn histogram(bytes: &[u8]) -> Histogram {
    // Adjacent registers are often equal. Separate histograms avoid a dependency chain on one counter.
    let mut apart = [[0; 64]; 8];
    for eight in bytes.as_chunks::<6>().0.iter().map(octet) {
        for (at, histogram) in apart.iter_mut().enumerate() {
            histogram[(eight >> (BITS * at) & 0x3f) as usize] += 1;
        }
    }
    std::array::from_fn(|rank| apart.iter().map(|histogram| histogram[rank]).sum())
}

/// Takes the register-wise maximum with valid sparse runs.
pub fn merge_sparse(bytes: &mut [u8], runs: &[u8]) {
    let mut first = 0;
    for (rank, run) in sparse::runs(runs) {
        if rank > 0 {
            for register in first..first + run {
                raise(bytes, register, rank);
            }
        }
        first += run;
    }
}

/// One register.
pub fn get(bytes: &[u8], register: usize) -> u8 {
    let shift = BITS * (register % 4);
    (quartet(&bytes[register / 4 * 3..]) >> shift) as u8 & 0x3f
}

/// Raises a register to at least `rank`, which must be below 64. Returns whether it changed.
pub fn raise(bytes: &mut [u8], register: usize, rank: u8) -> bool {
    if get(bytes, register) >= rank {
        return false;
    }
    let three = &mut bytes[register / 4 * 3..][..3];
    let (four, shift) = (quartet(three), BITS * (register % 4));
    let raised = four & !(0x3f << shift) | u32::from(rank) << shift;
    three.copy_from_slice(&raised.to_le_bytes()[..3]);
    true
}
