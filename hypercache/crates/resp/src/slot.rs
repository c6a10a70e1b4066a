//! Redis Cluster hash slots, which clients and nodes use to find a key's owner. See "Key distribution model"
//! in <https://redis.io/docs/latest/operate/oss_and_stack/reference/cluster-spec/>.

pub const SLOTS: u16 = 16_384;

/// The slot of a key, computed from its hash tag if it has one.
#[inline]
pub fn slot_of(key: &[u8]) -> u16 {
    crc16(hash_tag(key).unwrap_or(key)) % SLOTS
}

/// The partition of a slot: the leading `bits` bits of the slot number, at most 14.
#[inline]
pub fn partition_of(slot: u16, bits: u32) -> usize {
    usize::from(slot % SLOTS) >> (SLOTS.trailing_zeros() - bits)
}

/// The text between the first `{` and the next `}`, unless it is empty.
#[inline]
pub fn hash_tag(key: &[u8]) -> Option<&[u8]> {
    let begin = memchr::memchr(b'{', key)? + 1;
    let length = key[begin..].iter().position(|byte| *byte == b'}')?;
    (length > 0).then(|| &key[begin..begin + length])
}

/// CRC-16/XMODEM: polynomial 0x1021, initial value 0. Processes eight bytes at a time (slicing-by-8; Kounavis
/// and Berry, ISCC 2005).
fn crc16(bytes: &[u8]) -> u16 {
    let (slices, rest) = bytes.as_chunks::<SLICE>();
    let crc = slices.iter().fold(0, |crc: u16, slice| {
        let slice = (u64::from_be_bytes(*slice) ^ u64::from(crc) << 48).to_le_bytes();
        slice.iter().zip(&TABLES).fold(0, |sum, (byte, table)| sum ^ table[usize::from(*byte)])
    });
    rest.iter().fold(crc, |crc, byte| crc << 8 ^ TABLES[0][usize::from(crc >> 8 ^ u16::from(*byte))])
}

const SLICE: usize = 8;

/// `TABLES[n][byte]` is the CRC of `byte` followed by `n` zero bytes.
static TABLES: [[u16; 256]; SLICE] = {
    let mut tables = [[0; 256]; SLICE];
    let mut byte = 0;
    while byte < 256 {
        let (mut crc, mut bit) = ((byte as u16) << 8, 0);
        while bit < 8 * SLICE {
            crc = if crc & 0x8000 == 0 { crc << 1 } else { crc << 1 ^ 0x1021 };
            tables[bit / 8][byte] = crc;
            bit += 1;
        }
        byte += 1;
    }
    tables
};

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn crc16_matches_the_specification() {
        assert_eq!(crc16(b"123456789"), 0x31C3);
        assert_eq!(slot_of(b"123456789"), 12_739);
        assert_eq!(slot_of(b""), 0);
        assert_eq!(slot_of(b"{user1000}.following"), 3443);
    }

    proptest::proptest! {
        #[test]
        fn crc16_matches_bitwise_division(bytes: Vec<u8>) {
            let step = |crc: u16, _| if crc & 0x8000 == 0 { crc << 1 } else { crc << 1 ^ 0x1021 };
            let divided = bytes.iter().fold(0, |crc, byte| (0..8).fold(crc ^ u16::from(*byte) << 8, step));
            proptest::prop_assert_eq!(crc16(&bytes), divided);
        }
    }

    #[test]
    fn a_hash_tag_determines_the_slot() {
        for (key, tag) in [
            ("{user1000}.following", Some("user1000")),
            ("foo{}{bar}", None),
            ("foo{{bar}}zap", Some("{bar")),
            ("foo{bar}{zap}", Some("bar")),
            ("foo{bar", None),
            ("foo}bar{", None),
        ] {
            assert_eq!(hash_tag(key.as_bytes()), tag.map(str::as_bytes), "{key}");
            assert_eq!(slot_of(key.as_bytes()), slot_of(tag.unwrap_or(key).as_bytes()), "{key}");
        }
    }
}
