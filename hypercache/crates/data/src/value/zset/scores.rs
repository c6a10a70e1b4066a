//! The format that all scores of a small sorted set share.

use crate::value::element::Element;
use crate::value::element::compact::{read_signed, signed_width};

/// A score with up to three decimal places, such as a price, is multiplied by this factor and stored as an integer.
const FRACTIONS: f64 = 1000.0;

/// The format of the scores. An integer variant contains its width in bytes, which is below 8.
#[derive(Debug, Clone, Copy)]
pub(super) enum Format {
    Whole(u8),
    Fractions(u8),
    Double,
}

impl Default for Format {
    fn default() -> Self {
        Self::Whole(1)
    }
}

impl Format {
    /// The narrowest format that holds all scores exactly.
    pub(super) fn of(scores: impl Iterator<Item = f64> + Clone) -> Self {
        let narrowest = |kind: fn(u8) -> Self| {
            scores
                .clone()
                .try_fold(1, |width, score| Some(signed_width(kind(7).encode(score)?).max(width)))
                .map(|width| kind(width as u8))
        };
        narrowest(Self::Whole).or_else(|| narrowest(Self::Fractions)).unwrap_or(Self::Double)
    }

    #[inline]
    pub(super) fn width(self) -> usize {
        match self {
            Self::Whole(width) | Self::Fractions(width) => width.into(),
            Self::Double => size_of::<f64>(),
        }
    }

    /// The number whose lowest `width` bytes decode to `score`, if there is one.
    #[inline]
    pub(super) fn encode(self, score: f64) -> Option<i64> {
        let bits = match self {
            Self::Whole(_) => score as i64,
            Self::Fractions(_) => (score * FRACTIONS + 0.5_f64.copysign(score)) as i64,
            Self::Double => score.to_bits().cast_signed(),
        };
        (signed_width(bits) <= self.width() && self.decode(bits) == score).then_some(bits)
    }

    #[inline(always)]
    fn decode(self, bits: i64) -> f64 {
        match self {
            Self::Whole(_) => bits as f64,
            Self::Fractions(_) => bits as f64 / FRACTIONS,
            Self::Double => f64::from_bits(bits.cast_unsigned()),
        }
    }

    /// The score of a rank in an array of scores.
    #[inline(always)]
    pub(super) fn read(self, scores: &[u8], rank: usize) -> f64 {
        self.decode(read_signed(&scores[rank * self.width()..][..self.width()]))
    }

    /// Appends the listpack entry of an encoded score to `entries`.
    #[inline(always)]
    pub(super) fn write_listpack(self, score: &[u8], entries: &mut Vec<u8>) {
        match (self, read_signed(score)) {
            // A double represents every integer of up to six bytes exactly.
            (Self::Whole(..=6), whole) => Element::Int(whole).write(entries),
            (_, bits) => write_score(self.decode(bits), entries),
        }
    }
}

/// Appends a score as an integer if possible, otherwise as text that `strtod` reads back.
fn write_score(score: f64, entries: &mut Vec<u8>) {
    let whole = score as i64;
    // Beyond 2^53 not every integer is a double, and the text with an exponent is as good as an integer.
    if whole as f64 == score && whole.unsigned_abs() < 1 << 53 {
        Element::Int(whole).write(entries);
    } else {
        Element::Bytes(ryu::Buffer::new().format(score).as_bytes()).write(entries);
    }
}
