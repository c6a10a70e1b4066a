//! Packs lowercase hexadecimal digits, two to a byte.

use fearless_simd::prelude::*;
use fearless_simd::u8x16;

use crate::simd::baseline;

/// The most digits that are packed: the length of a SHA-256 hash.
pub(super) const DIGITS_MAX: usize = 2 * BYTES_MAX;
pub(super) const BYTES_MAX: usize = 32;
pub(super) const UUID_CHARS: usize = 36;
/// Packed bytes per step. It is also the smallest packed size of a text.
const STEP: usize = 8;
/// The groups of a UUID. The first element is a group's offset among the digits, and the second is its length.
const GROUPS: [(usize, usize); 5] = [(0, 8), (8, 4), (12, 4), (16, 4), (20, 12)];

#[inline(always)]
fn unpack_step(packed: &[u8], digits: &mut [u8]) {
    let mut bytes = [0; 2 * STEP];
    bytes[..STEP].copy_from_slice(&packed[..STEP]);
    let simd = baseline();
    let high = u8x16::load_array(simd, (u128::from_le_bytes(bytes) >> 4).to_le_bytes());
    let nibbles = high.zip_low(u8x16::load_array(simd, bytes)) & 0xf;
    let is_letter = nibbles.max(10).simd_eq(nibbles);
    let text = nibbles + b'0' + is_letter.select(u8x16::splat(simd, b'a' - b'0' - 10), u8x16::splat(simd, 0));
    digits[..2 * STEP].copy_from_slice(&text.to_array());
}

/// Packs `2 * STEP` digits. Returns false if one of the characters is not a digit.
#[inline(always)]
fn pack_step(digits: &[u8], packed: &mut [u8]) -> bool {
    let text = u8x16::from_slice(baseline(), &digits[..2 * STEP]);
    let (decimals, letters) = (text - b'0', text - b'a');
    let is_digit = decimals.min(9).simd_eq(decimals) | letters.min(5).simd_eq(letters);
    let nibbles = decimals.min(letters + 10).to_array();
    for (four, eight) in packed[..STEP].as_chunks_mut().0.iter_mut().zip(nibbles.as_chunks().0) {
        let eight = u64::from_le_bytes(*eight);
        let bytes = (eight << 4 | eight >> 8) & 0x00ff_00ff_00ff_00ff;
        let pairs = (bytes | bytes >> 8) & 0x0000_ffff_0000_ffff;
        *four = ((pairs | pairs >> 16) as u32).to_le_bytes();
    }
    is_digit.all_true()
}

#[inline(always)]
fn is_digit(digit: u8) -> bool {
    (digit.wrapping_sub(b'0') < 10) | (digit.wrapping_sub(b'a') < 6)
}

/// The offsets of the steps over `len` packed bytes. The last step may overlap the one before.
#[inline(always)]
fn steps(len: usize) -> impl Iterator<Item = usize> {
    (0..len.div_ceil(STEP)).map(move |step| (step * STEP).min(len - STEP))
}

/// Whether `pack` may succeed for `text`. This quick test rejects most other text.
#[inline(always)]
pub(super) fn may_pack(text: &[u8]) -> bool {
    (2 * STEP..=DIGITS_MAX).contains(&text.len())
        && text.len().is_multiple_of(2)
        && is_digit(text[0])
        && is_digit(text[1])
}

/// Packs a text that `may_pack` accepts. Returns false if it has other characters.
#[inline]
pub(super) fn pack(digits: &[u8], packed: &mut [u8]) -> bool {
    steps(digits.len() / 2).all(|at| pack_step(&digits[2 * at..], &mut packed[at..]))
}

#[inline]
pub(super) fn unpack(packed: &[u8], digits: &mut [u8]) {
    for at in steps(packed.len()) {
        unpack_step(&packed[at..], &mut digits[2 * at..]);
    }
}

/// Packs a UUID. Returns false unless `text` is a lowercase UUID with hyphens.
#[inline]
pub(super) fn pack_uuid(text: &[u8], packed: &mut [u8]) -> bool {
    if text.len() != UUID_CHARS || [text[8], text[13], text[18], text[23]] != *b"----" {
        return false;
    }
    let mut digits = [0; 32];
    for (hyphens, (at, len)) in GROUPS.iter().enumerate() {
        digits[*at..][..*len].copy_from_slice(&text[at + hyphens..][..*len]);
    }
    pack_step(&digits, packed) & pack_step(&digits[2 * STEP..], &mut packed[STEP..])
}

#[inline]
pub(super) fn unpack_uuid(packed: &[u8; 16]) -> [u8; UUID_CHARS] {
    let (mut digits, mut text) = ([0; 32], [b'-'; UUID_CHARS]);
    unpack_step(packed, &mut digits);
    unpack_step(&packed[STEP..], &mut digits[2 * STEP..]);
    for (hyphens, (at, len)) in GROUPS.iter().enumerate() {
        text[at + hyphens..][..*len].copy_from_slice(&digits[*at..][..*len]);
    }
    text
}
