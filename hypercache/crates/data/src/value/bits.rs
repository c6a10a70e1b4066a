//! Bits of a byte string, numbered as Redis does it: bit 0 is the most significant of the first byte.

/// The bit at `offset`; beyond the end all bits are 0.
pub fn get(bytes: &[u8], offset: u64) -> bool {
    byte(bytes, offset / 8) & (0x80 >> (offset % 8)) != 0
}

/// Sets the bit at `offset`, which must be in bounds. Returns its old value.
pub fn set(bytes: &mut [u8], offset: u64, bit: bool) -> bool {
    let old = get(bytes, offset);
    let (byte, mask) = (&mut bytes[(offset / 8) as usize], 0x80 >> (offset % 8));
    if bit {
        *byte |= mask;
    } else {
        *byte &= !mask;
    }
    old
}

/// Counts the set bits in `first..=last`, which must be in bounds.
pub fn count(bytes: &[u8], first: u64, last: u64) -> u64 {
    if first > last {
        return 0;
    }
    let touched = &bytes[(first / 8) as usize..=(last / 8) as usize];
    let before = touched[0] & !from_mask(first);
    let after = touched[touched.len() - 1] & !to_mask(last);
    ones(touched) - u64::from(before.count_ones()) - u64::from(after.count_ones())
}

/// Counts the set bits. Baseline x86-64 has no instruction for that, so the loop is also compiled for AVX2.
fn ones(bytes: &[u8]) -> u64 {
    #[inline(always)]
    fn sum(bytes: &[u8]) -> u64 {
        let (words, rest) = bytes.as_chunks::<8>();
        let mut ones = rest.iter().map(|byte| u64::from(byte.count_ones())).sum();
        for word in words {
            ones += u64::from(u64::from_ne_bytes(*word).count_ones());
        }
        ones
    }
    #[cfg(target_arch = "x86_64")]
    #[expect(unsafe_code, reason = "the CPU's features are known only at run time")]
    if is_x86_feature_detected!("avx2") {
        #[target_feature(enable = "avx2")]
        fn sum_with_avx2(bytes: &[u8]) -> u64 {
            sum(bytes)
        }
        // SAFETY: the CPU has AVX2.
        return unsafe { sum_with_avx2(bytes) };
    }
    sum(bytes)
}

/// The position of the first bit equal to `bit` in `first..=last`, which must be in bounds.
pub fn position(bytes: &[u8], bit: bool, first: u64, last: u64) -> Option<u64> {
    if first > last {
        return None;
    }
    // Looking for a 1 in the bytes, or in their complement.
    let flip = if bit { 0 } else { 0xff };
    let (start, end) = ((first / 8) as usize, (last / 8) as usize);
    let head = (bytes[start] ^ flip) & from_mask(first);
    let (at, byte) = if head != 0 {
        (start, head)
    } else {
        let (blocks, _) = bytes[start + 1..=end].as_chunks::<64>();
        // With no early exit inside a block, the compiler can vectorize the loop.
        let lacks = |block: &&[u8; 64]| block.iter().fold(0, |found, byte| found | byte ^ flip) == 0;
        let from = start + 1 + 64 * blocks.iter().take_while(lacks).count();
        let at = from + bytes[from..=end].iter().position(|byte| byte ^ flip != 0)?;
        (at, bytes[at] ^ flip)
    };
    let found = at as u64 * 8 + u64::from(byte.leading_zeros());
    (found <= last).then_some(found)
}

/// Combines each byte with the corresponding byte of `other`, which is zero-padded and must not be longer.
pub fn combine(bytes: &mut [u8], other: &[u8], with: impl Fn(u8, u8) -> u8) {
    let (both, rest) = bytes.split_at_mut(other.len());
    both.iter_mut().zip(other).for_each(|(byte, other)| *byte = with(*byte, *other));
    rest.iter_mut().for_each(|byte| *byte = with(*byte, 0));
}

/// The `width` (1 to 64) bits from `offset` on as an unsigned number; beyond the end all bits are 0.
pub fn field(bytes: &[u8], offset: u64, width: u32) -> u64 {
    let first = offset / 8;
    // An unaligned 64-bit field spans nine bytes.
    let nine = (first..first + 9).fold(0_u128, |number, at| number << 8 | u128::from(byte(bytes, at)));
    let below = 72 - (offset % 8) as u32 - width;
    ((nine >> below) & mask(width)) as u64
}

/// Writes the low `width` (1 to 64) bits of `value` from `offset` on; they must lie within `bytes`.
pub fn set_field(bytes: &mut [u8], offset: u64, width: u32, value: u64) {
    let first = (offset / 8) as usize;
    let last = ((offset + u64::from(width) - 1) / 8) as usize;
    let touched = &mut bytes[first..=last];
    let below = touched.len() as u32 * 8 - (offset % 8) as u32 - width;
    let old = touched.iter().fold(0_u128, |number, byte| number << 8 | u128::from(*byte));
    let new = old & !(mask(width) << below) | (u128::from(value) & mask(width)) << below;
    for (index, byte) in touched.iter_mut().rev().enumerate() {
        *byte = (new >> (8 * index)) as u8;
    }
}

fn byte(bytes: &[u8], index: u64) -> u8 {
    usize::try_from(index).ok().and_then(|index| bytes.get(index)).copied().unwrap_or(0)
}

fn mask(width: u32) -> u128 {
    (1 << width) - 1
}

/// A mask of the bit at `offset` and the later bits of its byte.
fn from_mask(offset: u64) -> u8 {
    0xff >> (offset % 8)
}

/// A mask of the bit at `offset` and the earlier bits of its byte.
fn to_mask(offset: u64) -> u8 {
    0xff << (7 - offset % 8)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn model(bytes: &[u8]) -> Vec<bool> {
        bytes.iter().flat_map(|byte| (0..8).map(move |bit| byte & (0x80 >> bit) != 0)).collect()
    }

    proptest! {
        #[test]
        fn count_and_position_match_a_bit_vector(
            bytes in prop::collection::vec(prop_oneof![Just(0_u8), Just(0xff), any::<u8>()], 1..40),
            first in any::<prop::sample::Index>(),
            last in any::<prop::sample::Index>(),
        ) {
            let bits = model(&bytes);
            let (first, last) = (first.index(bits.len()), last.index(bits.len()));
            let range = if first <= last { &bits[first..=last] } else { &[] };
            let ones = range.iter().filter(|bit| **bit).count();
            prop_assert_eq!(count(&bytes, first as u64, last as u64), ones as u64);
            for wanted in [false, true] {
                let found = range.iter().position(|bit| *bit == wanted).map(|at| (first + at) as u64);
                prop_assert_eq!(position(&bytes, wanted, first as u64, last as u64), found);
            }
        }

        #[test]
        fn fields_round_trip(
            mut bytes in prop::collection::vec(any::<u8>(), 20),
            offset in 0_u64..90,
            width in 1_u32..=64,
            value in any::<u64>(),
        ) {
            let before = model(&bytes);
            set_field(&mut bytes, offset, width, value);
            let kept = if width == 64 { value } else { value & ((1 << width) - 1) };
            prop_assert_eq!(field(&bytes, offset, width), kept);
            let after = model(&bytes);
            let field = offset as usize..offset as usize + width as usize;
            for at in (0..160).filter(|at| !field.contains(at)) {
                prop_assert_eq!(before[at], after[at], "bit {} is outside", at);
            }
        }
    }

    #[test]
    fn beyond_the_end_all_bits_are_zero() {
        assert_eq!((get(b"\xff", 7), get(b"\xff", 8), get(b"", u64::MAX)), (true, false, false));
        assert_eq!(field(b"\xff", 4, 8), 0xf0);
        let mut bytes = [0_u8; 2];
        assert!(!set(&mut bytes, 9, true));
        assert!(set(&mut bytes, 9, true));
        assert_eq!(bytes, [0, 0x40]);
    }
}
