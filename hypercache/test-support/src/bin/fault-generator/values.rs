//! Distinct values that compress by a known ratio. Each is a slice of one corpus, so it costs only a copy.

use crate::random::Random;
use crate::shape::Shape;

/// Far more than a dictionary can hold.
const CORPUS_BYTES: usize = 8 << 20;

/// A compressible corpus alternates between this many random bytes and a prefix of `TEXT`.
const NOISE_BYTES: u64 = 24;
const TEXT: &[u8] =
    br#"","state":"shipped","warehouse":"north","gift":0},{"id":"","carrier":{"name":"Parcel Post",
"tracked":true},"currency":"EUR","billing_address":null,"payment":{"method":"invoice","due_in_days":30},
"labels":["fragile","keep dry"],"updated_by":"importer","reference":""#;

/// The highest ratio that `TEXT` is long enough for.
pub const RATIO_MAX: u64 = 10;

pub struct Values {
    seed: u64,
    corpus: Vec<u8>,
    /// The bytes of the corpus for each `NOISE_BYTES` random ones.
    period: u64,
}

impl Values {
    pub fn new(seed: u64, shape: &Shape) -> Self {
        // The text still takes about three bytes.
        let period = if shape.is_compressible() { (NOISE_BYTES + 3) * shape.ratio - 4 } else { NOISE_BYTES };
        let (mut random, mut corpus) = (Random(seed), Vec::with_capacity(CORPUS_BYTES + TEXT.len()));
        while corpus.len() < CORPUS_BYTES {
            (0..NOISE_BYTES / 8).for_each(|_| corpus.extend_from_slice(&random.number().to_le_bytes()));
            corpus.extend_from_slice(&TEXT[..(period - NOISE_BYTES) as usize]);
        }
        Self { seed, corpus, period }
    }

    /// Compressible values have between half and one and a half times the mean length.
    pub fn get(&self, number: u64, mean_bytes: u64) -> Vec<u8> {
        let mut random = Random(Random(self.seed << 32 | number).number());
        let length = if self.period == NOISE_BYTES {
            mean_bytes
        } else {
            mean_bytes / 2 + random.below(mean_bytes) + 1
        };
        let start = random.below(CORPUS_BYTES as u64 - length) as usize;
        let mut value = self.corpus[start..start + length as usize].to_vec();
        let marked = value.len().min(4);
        value[..marked].copy_from_slice(&number.to_le_bytes()[..marked]);
        value
    }

    /// A lower bound of a key's mean memory. No compression gets below the random part.
    pub fn stored_bytes_min(&self, mean_bytes: u64) -> u64 {
        mean_bytes * NOISE_BYTES / self.period + 40
    }

    /// An upper bound of a key's mean memory, once it is compressed or if it stays uncompressed.
    pub fn stored_bytes_max(&self, mean_bytes: u64, is_compressed: bool) -> u64 {
        let bytes = match (self.period, is_compressed) {
            (NOISE_BYTES, _) => mean_bytes * 21 / 20,
            (period, true) => mean_bytes * NOISE_BYTES * 7 / 5 / period,
            (_, false) => mean_bytes * 23 / 20,
        };
        bytes + 80
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::shape::Size;

    #[test]
    fn values_are_distinct_and_repeatable_at_the_highest_ratio() {
        let shape = Shape::draw(&mut Random(1), Size::Large, &format!("ratio={RATIO_MAX}")).unwrap();
        let values = Values::new(1, &shape);
        let drawn: BTreeSet<_> = (0..5000).map(|number| values.get(number, 100)).collect();
        assert_eq!(drawn.len(), 5000);
        assert!(drawn.contains(&values.get(7, 100)));
    }
}
