//! Variable-length integers: seven bits per byte, least significant first, with the high bit set on all but
//! the last byte.

/// Maximum encoded size.
const WIDTH_MAX: usize = (usize::BITS as usize).div_ceil(7);

/// Encodes `number`. Returns a buffer and the number of bytes used.
#[inline]
pub fn written(mut number: usize) -> ([u8; WIDTH_MAX], usize) {
    let (mut bytes, mut last) = ([0; WIDTH_MAX], 0);
    while number >= 0x80 {
        bytes[last] = number as u8 | 0x80;
        number >>= 7;
        last += 1;
    }
    bytes[last] = number as u8;
    (bytes, last + 1)
}

/// Appends `number`.
#[inline]
pub fn push(bytes: &mut Vec<u8>, mut number: usize) {
    while number >= 0x80 {
        bytes.push(number as u8 | 0x80);
        number >>= 7;
    }
    bytes.push(number as u8);
}

/// Bytes that `push` appends for `number`.
pub fn width(number: usize) -> usize {
    (usize::BITS - (number | 1).leading_zeros()).div_ceil(7) as usize
}

/// Decodes the leading number and returns it with the remaining bytes. The bytes must come from `push`.
#[inline]
pub fn split(bytes: &[u8]) -> (usize, &[u8]) {
    if let [number @ ..0x80, rest @ ..] = bytes {
        return ((*number).into(), rest);
    }
    let (mut number, mut shift) = (0, 0);
    for (at, byte) in bytes.iter().enumerate() {
        number |= usize::from(byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            return (number, &bytes[at + 1..]);
        }
        shift += 7;
    }
    unreachable!("a number ends before its bytes do: nobody else writes here")
}

/// Reads a little-endian integer of up to 8 bytes, whose length is stored elsewhere.
#[inline(always)]
pub fn read_le(bytes: &[u8]) -> u64 {
    let len = bytes.len();
    if let (Some(low), Some(high)) = (bytes.first_chunk(), bytes.last_chunk()) {
        u64::from(u32::from_le_bytes(*low)) | u64::from(u32::from_le_bytes(*high)) << (8 * (len - 4))
    } else if let (Some(low), Some(high)) = (bytes.first_chunk(), bytes.last()) {
        u64::from(u16::from_le_bytes(*low)) | u64::from(*high) << (8 * (len - 1))
    } else {
        bytes.first().map_or(0, |only| u64::from(*only))
    }
}

/// The bytes that `read_le` needs for `number`. Zero needs none.
#[inline(always)]
pub fn width_le(number: u64) -> usize {
    (u64::BITS + 7 - number.leading_zeros()) as usize / 8
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_round_trip() {
        for number in [0, 1, 127, 128, 300, 16_383, 16_384, u32::MAX as usize, usize::MAX] {
            let mut bytes = Vec::new();
            push(&mut bytes, number);
            assert_eq!(bytes.len(), width(number));
            bytes.extend_from_slice(b"rest");
            assert_eq!(split(&bytes), (number, &b"rest"[..]));
        }
    }
}
