//! Packs lowercase hexadecimal digits, two to a byte. The loops have fixed lengths, so that they are vectorized.

/// The digits of a SHA-256 hash.
pub(super) const DIGITS_MAX: usize = 2 * BYTES_MAX;
pub(super) const BYTES_MAX: usize = 32;
pub(super) const UUID_CHARS: usize = 36;
/// Packed bytes per step, and the fewest that a text can have.
const STEP: usize = 8;
/// The groups of a UUID: where each begins among the digits, and its length.
const GROUPS: [(usize, usize); 5] = [(0, 8), (8, 4), (12, 4), (16, 4), (20, 12)];

#[inline(always)]
fn unpack_step(packed: &[u8], digits: &mut [u8]) {
    let pairs: [[u8; 2]; STEP] = std::array::from_fn(|at| {
        let byte = u16::from(packed[..STEP][at]);
        let nibbles = (byte >> 4 | byte << 8) & 0x0f0f;
        let letters = (nibbles + 0x0606) >> 4 & 0x0101;
        (nibbles + 0x3030 + letters * u16::from(b'a' - b'0' - 10)).to_le_bytes()
    });
    digits[..2 * STEP].copy_from_slice(pairs.as_flattened());
}

/// Returns false if one of the characters is not a digit.
#[inline(always)]
fn pack_step(digits: &[u8], packed: &mut [u8]) -> bool {
    let digits = &digits[..2 * STEP];
    let bytes: [u8; STEP] = std::array::from_fn(|at| {
        let pair = u16::from_le_bytes([digits[2 * at], digits[2 * at + 1]]);
        let nibbles = (pair & 0x0f0f) + (pair >> 6 & 0x0101) * 9;
        (nibbles << 4 | nibbles >> 8) as u8
    });
    packed[..STEP].copy_from_slice(&bytes);
    digits.iter().fold(true, |all, digit| all & is_digit(*digit))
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

/// A quick test that most other text fails.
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
    steps(packed.len()).for_each(|at| unpack_step(&packed[at..], &mut digits[2 * at..]));
}

/// Returns false unless `text` is a lowercase UUID with hyphens.
#[inline]
pub(super) fn pack_uuid(text: &[u8], packed: &mut [u8]) -> bool {
    if text.len() != UUID_CHARS || [text[8], text[13], text[18], text[23]] != *b"----" {
        return false;
    }
    let mut digits = [0; 32];
    for (hyphens, (at, len)) in GROUPS.iter().enumerate() {
        digits[*at..][..*len].copy_from_slice(&text[at + hyphens..][..*len]);
    }
    pack(&digits, packed)
}

#[inline]
pub(super) fn unpack_uuid(packed: &[u8; 16]) -> [u8; UUID_CHARS] {
    let (mut digits, mut text) = ([0; 32], [b'-'; UUID_CHARS]);
    unpack(packed, &mut digits);
    for (hyphens, (at, len)) in GROUPS.iter().enumerate() {
        text[at + hyphens..][..*len].copy_from_slice(&digits[*at..][..*len]);
    }
    text
}
