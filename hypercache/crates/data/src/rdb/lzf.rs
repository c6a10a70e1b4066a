//! LZF compression of long strings, in the format of Marc Lehmann's LibLZF.
//!
//! A control byte `n` below 32 is followed by `n + 1` literal bytes. Any other control byte starts a back
//! reference. Its three high bits are the length minus 2; if all three are set, the next byte is added to the
//! length. Its five low bits and the following byte are the distance minus 1.

use crate::rdb::Malformed;
use crate::value::counted::append;

const LITERALS_MAX: usize = 32;
const FEW_LITERALS: usize = 16;
/// The bytes behind the compressed text that a fixed-size copy can overwrite.
const SPARE_BYTES: usize = FEW_LITERALS;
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
            let rest = bytes.get(usize::from(mark) + 1..).ok_or(DAMAGED)?;
            append(text, bytes, usize::from(mark) + 1);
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
            if let (..=FEW_LITERALS, Some(&few)) = (repeat, text[start..].first_chunk::<FEW_LITERALS>()) {
                append(text, &few, repeat);
            } else {
                // A reference that overlaps its own output repeats a pattern, so each copy can be twice as long.
                let end = text.len() + repeat;
                while text.len() < end {
                    text.extend_from_within(start..text.len().min(start + end - text.len()));
                }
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
    let longest = text.len() + text.len().div_ceil(LITERALS_MAX);
    let mut bytes = vec![0; bytes_max.min(longest) + SPARE_BYTES];
    let (mut free, mut literals) = (&mut bytes[..], 0);
    while let Some((at, before)) = next_repetition(text, literals, &mut seen, bits) {
        let repeat = repeat_length(&text[at..], &text[before..]);
        free = put_literals(free, &text[literals..], at - literals)?;
        free = put_repetition(free, repeat, at - before)?;
        literals = at + repeat;
    }
    let unused = put_literals(free, &text[literals..], text.len() - literals)?.len();
    bytes.truncate(bytes.len() - unused);
    (bytes.len() <= bytes_max).then_some(bytes)
}

/// Finds the first position from `start` whose three bytes have occurred within `DISTANCE_MAX`. Returns that position,
/// and the position of the earlier occurrence.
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

/// The length of the common prefix, up to `REPEAT_MAX`, which is a multiple of 8.
#[inline(always)]
fn repeat_length(one: &[u8], other: &[u8]) -> usize {
    let mut same = 0;
    while let (Some(one), Some(other)) = (one[same..].first_chunk(), other[same..].first_chunk()) {
        let different = u64::from_le_bytes(*one) ^ u64::from_le_bytes(*other);
        if different != 0 {
            return same + different.trailing_zeros() as usize / 8;
        }
        same += 8;
        if same >= REPEAT_MAX {
            return REPEAT_MAX;
        }
    }
    same + one[same..].iter().zip(&other[same..]).take_while(|(one, other)| one == other).count()
}

/// Writes the first `count` bytes of `rest` as they are. Returns the space that is left, or `None` if they do not fit.
#[inline(always)]
fn put_literals<'a>(mut free: &'a mut [u8], rest: &[u8], count: usize) -> Option<&'a mut [u8]> {
    // A fixed-size copy avoids a call to `memcpy`.
    if let (1..=FEW_LITERALS, Some(few)) = (count, rest.first_chunk::<FEW_LITERALS>()) {
        let place = free.get_mut(..=FEW_LITERALS)?;
        place[0] = count as u8 - 1;
        place[1..].copy_from_slice(few);
        return Some(&mut free[1 + count..]);
    }
    for literals in rest[..count].chunks(LITERALS_MAX) {
        let place;
        (place, free) = free.split_at_mut_checked(1 + literals.len())?;
        place[0] = literals.len() as u8 - 1;
        place[1..].copy_from_slice(literals);
    }
    Some(free)
}

/// As `put_literals`, for a back reference.
#[inline(always)]
fn put_repetition(free: &mut [u8], repeat: usize, distance: usize) -> Option<&mut [u8]> {
    let (length, [low, high, ..]) = (repeat - 2, (distance - 1).to_le_bytes());
    let place = free.first_chunk_mut()?;
    if length < 7 {
        *place = [(length as u8) << 5 | high, low, 0];
        Some(&mut free[2..])
    } else {
        *place = [7 << 5 | high, (length - 7) as u8, low];
        Some(&mut free[3..])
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
    fn runs_of_every_length_use_the_longest_references() {
        for len in REPEAT_MIN..3 * REPEAT_MAX {
            let text = b"a".repeat(1 + len);
            let last = match len % REPEAT_MAX {
                0 => 0,
                literals @ ..REPEAT_MIN => 1 + literals,
                REPEAT_MIN..9 => 2,
                _ => 3,
            };
            let bytes = compress(&text, usize::MAX).unwrap();
            assert_eq!(bytes.len(), 2 + 3 * (len / REPEAT_MAX) + last, "{len}");
            assert_eq!(decompress(&bytes, text.len()), Ok(text));
        }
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

        #[test]
        fn the_limit_is_exact(
            text in (1..=255_u8).prop_flat_map(|highest| prop::collection::vec(0..=highest, 1..600)),
        ) {
            let bytes = compress(&text, usize::MAX).unwrap();
            prop_assert_eq!(compress(&text, bytes.len() - 1), None);
            prop_assert_eq!(&compress(&text, bytes.len()).unwrap(), &bytes);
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
