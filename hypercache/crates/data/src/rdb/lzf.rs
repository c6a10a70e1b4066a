//! LZF compression of long strings, in the format of Marc Lehmann's LibLZF.
//!
//! A control byte `n` below 32 is followed by `n + 1` literal bytes. Any other control byte starts a back
//! reference. Its three high bits are the length minus 2; if all three are set, the next byte is added to the
//! length. Its five low bits and the following byte are the distance minus 1.

use crate::rdb::Malformed;

const LITERALS_MAX: usize = 32;
const FEW_LITERALS: usize = 16;
const DISTANCE_MAX: usize = 1 << 13;
const REPEAT_MIN: usize = 3;
const REPEAT_MAX: usize = 264;
/// The maximum expansion ratio: the longest back reference takes three bytes.
const GROWTH_MAX: usize = REPEAT_MAX / 3;
const TABLE_BITS_MIN: u32 = 6;
const TABLE_BITS_MAX: u32 = 14;

const DAMAGED: Malformed = Malformed("corrupt LZF-compressed string");

/// Decompresses `bytes`, which must expand to exactly `len` bytes.
pub fn decompress(bytes: &[u8], len: usize) -> Result<Vec<u8>, Malformed> {
    let mut text = allocate(bytes.len(), len)?;
    expand(bytes, &mut text, len, true)?;
    Ok(text)
}

/// Allocates an output buffer, unless `compressed` bytes cannot expand to `len`.
pub fn allocate(compressed: usize, len: usize) -> Result<Vec<u8>, Malformed> {
    if len > compressed.saturating_mul(GROWTH_MAX) { Err(DAMAGED) } else { Ok(Vec::with_capacity(len)) }
}

/// Decompresses the next piece of a text of `len` bytes. Returns the input that must precede the following
/// piece.
pub fn expand<'a>(
    mut bytes: &'a [u8],
    text: &mut Vec<u8>,
    len: usize,
    is_last: bool,
) -> Result<&'a [u8], Malformed> {
    while let Some((&mark, rest)) = bytes.split_first()
        && (is_last || rest.len() >= LITERALS_MAX)
    {
        bytes = rest;
        if usize::from(mark) < LITERALS_MAX {
            let (literals, rest) = bytes.split_at_checked(usize::from(mark) + 1).ok_or(DAMAGED)?;
            text.extend_from_slice(literals);
            bytes = rest;
        } else {
            let mut take = || {
                let (&byte, rest) = bytes.split_first().ok_or(DAMAGED)?;
                bytes = rest;
                Ok(usize::from(byte))
            };
            let mut repeat = usize::from(mark >> 5) + 2;
            if mark >> 5 == 7 {
                repeat += take()?;
            }
            let distance = (usize::from(mark & 0x1f) << 8 | take()?) + 1;
            let start = text.len().checked_sub(distance).ok_or(DAMAGED)?;
            if repeat <= distance {
                text.extend_from_within(start..start + repeat);
            } else {
                (start..start + repeat).for_each(|at| text.push(text[at]));
            }
        }
        if text.len() > len {
            return Err(DAMAGED);
        }
    }
    if !is_last || text.len() == len { Ok(bytes) } else { Err(DAMAGED) }
}

/// Compresses `text`. Returns `None` if the result would exceed `bytes_max`.
pub fn compress(text: &[u8], bytes_max: usize) -> Option<Vec<u8>> {
    u32::try_from(text.len()).ok()?;
    let bits = (usize::BITS - text.len().leading_zeros()).clamp(TABLE_BITS_MIN, TABLE_BITS_MAX);
    // Maps the hash of three bytes to their last position.
    let mut seen = vec![0_u32; 1 << bits];
    let (mut bytes, mut literals) = (Vec::with_capacity(bytes_max.min(text.len())), 0);
    while bytes.len() <= bytes_max
        && let Some((at, before)) = next_repetition(text, literals, &mut seen, bits)
    {
        push_literals(&mut bytes, &text[literals..], at - literals);
        let repeat = in_common(&text[at..text.len().min(at + REPEAT_MAX)], &text[before..]);
        push_repetition(&mut bytes, repeat, at - before);
        literals = at + repeat;
    }
    push_literals(&mut bytes, &text[literals..], text.len() - literals);
    (bytes.len() <= bytes_max).then_some(bytes)
}

/// The first position from `start` on whose three bytes have occurred within reach, and that occurrence.
#[inline]
fn next_repetition(text: &[u8], start: usize, seen: &mut [u32], bits: u32) -> Option<(usize, usize)> {
    let number =
        |three: &[u8]| u32::from(u16::from_le_bytes([three[0], three[1]])) | u32::from(three[2]) << 16;
    for (at, three) in (start..).zip(text[start..].windows(REPEAT_MIN).map(number)) {
        let slot = &mut seen[(three.wrapping_mul(0x9e37_79b1) >> (32 - bits)) as usize];
        let before = std::mem::replace(slot, at as u32) as usize;
        if number(&text[before..before + REPEAT_MIN]) == three && (1..=DISTANCE_MAX).contains(&(at - before))
        {
            return Some((at, before));
        }
    }
    None
}

/// The length of the common prefix.
fn in_common(one: &[u8], other: &[u8]) -> usize {
    let mut same = 0;
    for (one, other) in one.as_chunks::<8>().0.iter().zip(other.as_chunks::<8>().0) {
        let different = u64::from_le_bytes(*one) ^ u64::from_le_bytes(*other);
        same += different.trailing_zeros() as usize / 8;
        if different != 0 {
            return same;
        }
    }
    same + one[same..].iter().zip(&other[same..]).take_while(|(one, other)| one == other).count()
}

/// Appends the first `count` bytes of `rest` as they are.
#[inline(always)]
fn push_literals(bytes: &mut Vec<u8>, rest: &[u8], count: usize) {
    // A fixed-size copy followed by a truncation avoids a call to `memcpy`.
    if let (1..=FEW_LITERALS, Some(few)) = (count, rest.first_chunk::<FEW_LITERALS>()) {
        bytes.push(count as u8 - 1);
        bytes.extend_from_slice(few);
        return bytes.truncate(bytes.len() - FEW_LITERALS + count);
    }
    for literals in rest[..count].chunks(LITERALS_MAX) {
        bytes.push(literals.len() as u8 - 1);
        bytes.extend_from_slice(literals);
    }
}

fn push_repetition(bytes: &mut Vec<u8>, repeat: usize, distance: usize) {
    let (length, distance) = (repeat - 2, distance - 1);
    let high = (distance >> 8) as u8;
    if length < 7 {
        bytes.extend_from_slice(&[(length as u8) << 5 | high, distance as u8]);
    } else {
        bytes.extend_from_slice(&[7 << 5 | high, (length - 7) as u8, distance as u8]);
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn matches_a_known_encoding() {
        assert_eq!(decompress(b"\x00a\xe0\x10\x00", 26).unwrap(), b"a".repeat(26));
        assert_eq!(compress(&b"a".repeat(26), 22).unwrap(), b"\x00a\xe0\x10\x00");
        assert_eq!(compress(b"abcdefghijklmnopqrstuvwxyz", 22), None);
    }

    #[test]
    fn damaged_bytes_are_refused() {
        for (bytes, len) in [
            (&b"\x05abc"[..], 6),
            (b"\x00a\xe0", 26),
            (b"\x00a\xe0\x10", 26),
            (b"\x00a\x20\x01", 4),
            (b"\x00a\xe0\x10\x00", 25),
            (b"\x00a\xe0\x10\x00", 27),
            (b"\x00a", usize::MAX),
        ] {
            assert_eq!(decompress(bytes, len), Err(DAMAGED), "{bytes:?}");
        }
    }

    proptest! {
        #[test]
        fn compression_round_trips(
            parts in prop::collection::vec((prop::collection::vec(0..4_u8, 1..40), 1..60_usize), 0..60),
        ) {
            let text: Vec<u8> = parts.iter().flat_map(|(part, times)| part.repeat(*times)).collect();
            let bytes = compress(&text, 2 * text.len() + 1).unwrap();
            prop_assert_eq!(decompress(&bytes, text.len()), Ok(text));
        }

        /// Arbitrary input is refused or expands to exactly the requested length.
        #[test]
        fn any_input_is_handled(bytes in prop::collection::vec(any::<u8>(), 0..60), len in 0..3000_usize) {
            if let Ok(text) = decompress(&bytes, len) {
                prop_assert_eq!(text.len(), len);
            }
        }
    }
}
