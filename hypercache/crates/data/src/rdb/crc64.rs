//! The checksum of RDB files and `DUMP` payloads: reflected CRC-64 with David T. Jones's polynomial, initial
//! value 0 and no final XOR (<https://reveng.sourceforge.io/crc-catalogue/all.htm>, CRC-64/REDIS).

/// The polynomial 0xad93d23594c935a9 with its bits in reverse.
const POLYNOMIAL: u64 = 0x95ac_9329_ac4b_c9b5;

/// `TABLES[n][byte]` is the CRC of `byte` followed by `n` zero bytes, for slicing-by-8.
static TABLES: [[u64; 256]; 8] = tables();

/// Multiplies by x to the given power, modulo the polynomial.
const fn times_x(mut crc: u64, mut power: u32) -> u64 {
    while power > 0 {
        crc = if crc & 1 == 1 { crc >> 1 ^ POLYNOMIAL } else { crc >> 1 };
        power -= 1;
    }
    crc
}

const fn tables() -> [[u64; 256]; 8] {
    let mut tables = [[0; 256]; 8];
    let mut byte = 0;
    while byte < 256 {
        let mut crc = byte as u64;
        let mut bit = 0;
        while bit < 64 {
            crc = times_x(crc, 1);
            tables[bit / 8][byte] = crc;
            bit += 1;
        }
        byte += 1;
    }
    tables
}

/// Updates the checksum `crc` with `bytes`. Start with 0.
pub fn crc64(crc: u64, bytes: &[u8]) -> u64 {
    #[cfg(target_arch = "x86_64")]
    #[expect(unsafe_code, reason = "the CPU's features are known only at run time")]
    if let ([first, blocks @ ..], rest) = bytes.as_chunks()
        && is_x86_feature_detected!("pclmulqdq")
    {
        // SAFETY: the CPU has PCLMULQDQ.
        let folded = unsafe { fold(u128::from_le_bytes(*first) ^ u128::from(crc), blocks) };
        return with_tables(with_tables(0, folded.as_flattened()), rest);
    }
    with_tables(crc, bytes)
}

/// Reduces `first` and the following blocks to 16 bytes with the same checksum, by carry-less multiplication.
#[cfg(target_arch = "x86_64")]
#[target_feature(enable = "pclmulqdq")]
fn fold(first: u128, blocks: &[[u8; 16]]) -> [[u8; 8]; 2] {
    use std::arch::x86_64::{
        _mm_clmulepi64_si128, _mm_cvtsi128_si64, _mm_set_epi64x, _mm_srli_si128, _mm_xor_si128,
    };
    const ONE: u64 = 1 << 63;
    // The halves move by 192 and 128 bits. Multiplying reflected numbers contributes one of those bits.
    const FACTORS: u128 = times_x(ONE, 191) as u128 | (times_x(ONE, 127) as u128) << 64;
    let vector = |bits: u128| _mm_set_epi64x((bits >> 64) as i64, bits as i64);
    let (mut sum, factors) = (vector(first), vector(FACTORS));
    for block in blocks {
        let low = _mm_xor_si128(_mm_clmulepi64_si128::<0>(sum, factors), vector(u128::from_le_bytes(*block)));
        sum = _mm_xor_si128(low, _mm_clmulepi64_si128::<0x11>(sum, factors));
    }
    [_mm_cvtsi128_si64(sum).to_le_bytes(), _mm_cvtsi128_si64(_mm_srli_si128::<8>(sum)).to_le_bytes()]
}

fn with_tables(crc: u64, bytes: &[u8]) -> u64 {
    let (eights, rest) = bytes.as_chunks::<8>();
    let crc = eights.iter().fold(crc, |crc, eight| {
        let mixed = (crc ^ u64::from_le_bytes(*eight)).to_le_bytes();
        let contributions = mixed.iter().zip(TABLES.iter().rev());
        contributions.fold(0, |sum, (byte, table)| sum ^ table[usize::from(*byte)])
    });
    rest.iter().fold(crc, |crc, byte| crc >> 8 ^ TABLES[0][usize::from(crc.to_le_bytes()[0] ^ byte)])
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
        let text: Vec<u8> = (0..100).collect();
        let whole = with_tables(0, &text);
        for cut in 0..text.len() {
            assert_eq!(crc64(crc64(0, &text[..cut]), &text[cut..]), whole, "{cut}");
        }
    }
}
