//! The compact sorted set encoding: sorted pairs in one allocation.

use std::ops::Range;

use crate::value::counted::Counted;
use crate::value::element::Element;
use crate::value::element::compact::{self, Encoded, Raw};
use crate::value::zset::Pair;

/// Scores with up to three decimal places, such as prices, are stored as multiples of the inverse of this.
const FRACTIONS: f64 = 1000.0;

/// Packed pairs, each a member and a score.
#[derive(Debug, Clone, Default)]
pub struct Packed(pub(super) Counted);

impl Packed {
    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    /// Packs sorted pairs with distinct members.
    pub(super) fn of(pairs: &[Pair<'_>]) -> Self {
        let mut bytes = Vec::with_capacity(16 * pairs.len());
        for pair in pairs {
            Encoded::new(pair.member).write(&mut bytes);
            encode_score(pair.score).write(&mut bytes);
        }
        Self(Counted::of(&[&bytes], pairs.len()))
    }

    #[inline]
    pub(super) fn iter(&self) -> impl Iterator<Item = Pair<'_>> {
        self.range(0..self.len())
    }

    /// The pairs of these ranks, which are below `len`.
    #[inline]
    pub(super) fn range(&self, ranks: Range<usize>) -> impl Iterator<Item = Pair<'_>> {
        let mut rest = if ranks.is_empty() { &[] } else { compact::skip(self.0.bytes(), 2 * ranks.start) };
        ranks.map(move |_| Pair {
            member: compact::take(&mut rest).element(),
            score: decode_score(compact::take(&mut rest)),
        })
    }

    #[inline]
    pub(super) fn scores(&self) -> impl Iterator<Item = f64> {
        self.placed().map(|placed| decode_score(placed.score))
    }

    /// The rank of a member, and its score.
    pub(super) fn find(&self, member: Element<'_>) -> Option<(usize, f64)> {
        self.locate(member).map(|(rank, placed)| (rank, decode_score(placed.score)))
    }

    #[inline(always)]
    fn locate(&self, member: Element<'_>) -> Option<(usize, Placed<'_>)> {
        let member = Encoded::new(member);
        let is_wanted = compact::matcher(member.raw());
        self.placed().enumerate().find(|(_, placed)| is_wanted(placed.member))
    }

    /// Sets the score of a member if it exists, and returns the old score.
    pub(super) fn update(&mut self, pair: Pair<'_>) -> Option<f64> {
        let (_, Placed { extent, score, .. }) = self.locate(pair.member)?;
        let old = decode_score(score);
        if old != pair.score {
            self.0.splice(extent, &[], self.len() - 1);
            self.insert(pair);
        }
        Some(old)
    }

    /// Adds a pair whose member is not there yet.
    pub(super) fn insert(&mut self, pair: Pair<'_>) {
        let (member, score) = (Encoded::new(pair.member), encode_score(pair.score));
        let after = self.placed().find(|other| {
            let score = decode_score(other.score);
            score >= pair.score && (score > pair.score || other.member.element() > member.raw().element())
        });
        let (at, [head, text]) =
            (after.map_or(self.0.bytes().len(), |after| after.extent.start), member.parts());
        self.0.splice(at..at, &[head, text, score.parts()[0]], self.len() + 1);
    }

    /// Removes the pairs of these ranks.
    pub(super) fn remove(&mut self, ranks: Range<usize>) {
        if !ranks.is_empty() {
            let all = self.0.bytes();
            let from = compact::skip(all, 2 * ranks.start);
            let extent = all.len() - from.len()..all.len() - compact::skip(from, 2 * ranks.len()).len();
            self.0.splice(extent, &[], self.len() - ranks.len());
        }
    }

    #[inline(always)]
    fn placed(&self) -> impl Iterator<Item = Placed<'_>> {
        let all = self.0.bytes();
        let mut rest = all;
        std::iter::from_fn(
            #[inline(always)]
            move || {
                let start = all.len() - rest.len();
                rest.first()?;
                let (member, score) = (compact::take(&mut rest), compact::take(&mut rest));
                Some(Placed { extent: start..all.len() - rest.len(), member, score })
            },
        )
    }
}

/// An encoded pair and its byte range.
struct Placed<'a> {
    extent: Range<usize>,
    member: Raw<'a>,
    score: Raw<'a>,
}

/// An integer, else up to seven bytes of fractions, else the eight bytes of the double.
fn encode_score(score: f64) -> Encoded<'static> {
    // The casts saturate, so each comparison shows that decoding gives the same score.
    let whole = score as i64;
    if whole as f64 == score {
        return Encoded::integer(whole);
    }
    let fractions = (score * FRACTIONS + 0.5_f64.copysign(score)) as i64;
    match compact::signed_width(fractions) {
        width @ ..8 if fractions as f64 / FRACTIONS == score => {
            Encoded::opaque(fractions.cast_unsigned(), width)
        }
        _ => Encoded::opaque(score.to_bits(), 8),
    }
}

#[inline(always)]
fn decode_score(score: Raw<'_>) -> f64 {
    match (score.element(), score.payload.first_chunk()) {
        (Element::Int(whole), _) => whole as f64,
        (_, Some(double)) => f64::from_le_bytes(*double),
        (_, None) => compact::read_signed(score.payload) as f64 / FRACTIONS,
    }
}
