//! The checksum of RDB files and `DUMP` payloads: reflected CRC-64 with David T. Jones's polynomial, initial
//! value 0 and no final XOR (<https://reveng.sourceforge.io/crc-catalogue/all.htm>, CRC-64/REDIS).

use crc_fast::{CrcAlgorithm, Digest};

/// Updates the checksum `crc` with `bytes`. Start with 0.
pub fn crc64(crc: u64, bytes: &[u8]) -> u64 {
    let mut digest = Digest::new_with_init_state(CrcAlgorithm::Crc64Redis, crc);
    digest.update(bytes);
    digest.finalize()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn known_texts_have_known_checksums() {
        assert_eq!(crc64(0, b""), 0);
        assert_eq!(crc64(0, b"123456789"), 0xe9c6_d914_c4b8_d9ca);
    }

    #[test]
    fn the_checksum_can_be_computed_incrementally() {
        let text: Vec<u8> = (0..=255).cycle().take(600).collect();
        let whole = crc64(0, &text);
        for cut in 0..text.len() {
            assert_eq!(crc64(crc64(0, &text[..cut]), &text[cut..]), whole, "{cut}");
        }
    }
}
