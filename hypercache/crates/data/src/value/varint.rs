//! Variable-length integers: seven bits per byte, least significant first, with the high bit set on all but
//! the last byte.

/// Maximum encoded size.
const WIDTH_MAX: usize = (usize::BITS as usize).div_ceil(7);

/// Encodes `number`. Returns a buffer and the number of bytes used.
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
