//! Centroids, and the rule by which neighbours merge.

use std::f64::consts::PI;

/// The size of an encoded centroid.
pub(super) const NODE_BYTES: usize = 16;

/// The mean of `weight` observations.
#[derive(Debug, Clone, Copy)]
pub(super) struct Centroid {
    pub(super) mean: f64,
    pub(super) weight: u64,
}

impl Centroid {
    pub(super) fn encode(self) -> [u8; NODE_BYTES] {
        (u128::from(self.weight) << 64 | u128::from(self.mean.to_bits())).to_le_bytes()
    }

    pub(super) fn decode(bytes: &[u8]) -> impl Iterator<Item = Self> {
        let nodes = bytes.as_chunks().0.iter().map(|node| u128::from_le_bytes(*node));
        nodes.map(|node| Self { mean: f64::from_bits(node as u64), weight: (node >> 64) as u64 })
    }

    /// Combines it with a centroid whose mean is not lower.
    pub(super) fn join(self, next: Self) -> Self {
        let weight = self.weight + next.weight;
        Self { mean: interpolate(self.mean, next.mean, next.weight as f64 / weight as f64), weight }
    }
}

/// The number at `fraction` of the way from `low` up to `high`, even if their distance overflows.
pub(super) fn interpolate(low: f64, high: f64, fraction: f64) -> f64 {
    let span = high - low;
    let value =
        if span.is_finite() { low + span * fraction } else { low * (1.0 - fraction) + high * fraction };
    value.clamp(low, high)
}

/// Limits a centroid to one unit of two scale functions, each normalized to a range of `compression` units.
///
/// The arcsine scale (k₁ in the paper) is the stricter one near the median, and the logit scale (k₂) in the
/// tails. Any two neighbours together exceed a unit of one scale, so at most `4 * compression + 3` centroids
/// remain.
struct Scale {
    total: f64,
    /// The sine and cosine of one unit of the arcsine scale.
    rotation: (f64, f64),
    /// The factor by which the odds grow in one unit of the logit scale.
    odds_growth: f64,
}

impl Scale {
    fn new(total: f64, compression: f64) -> Self {
        Self {
            total,
            rotation: libm::sincos(PI / 2.0 / compression),
            odds_growth: libm::pow(total, 2.0 / compression),
        }
    }

    /// The largest weight of a centroid that follows `before` observations.
    fn weight_max(&self, before: u64) -> u64 {
        let (before, after) = (before as f64, self.total - before as f64);
        // With `before = total * sin²(angle)`, a unit is a fixed step of the angle.
        let (sin, cos) = self.rotation;
        let root = (after.sqrt() * cos - before.sqrt() * sin).max(0.0);
        let left_by_logit = self.total * (after / (after + before * self.odds_growth));
        (after - left_by_logit.max(root * root)) as u64
    }
}

/// Sorts the nodes and merges neighbours. The first and the last node stay as they are.
pub(super) fn compress(mut nodes: Vec<Centroid>, compression: usize) -> Vec<Centroid> {
    nodes.sort_by(|left, right| left.mean.total_cmp(&right.mean));
    let scale = Scale::new(nodes.iter().map(|node| node.weight).sum::<u64>() as f64, compression as f64);
    let last = nodes.pop();
    let (mut before, mut weight_max, mut count) = (0, 0, 1);
    nodes.dedup_by(|next, current| {
        // The second condition guarantees free space in the array, whatever the rounding errors of the scale.
        let joins = current.weight + next.weight <= weight_max || count > 5 * compression + 3;
        if joins {
            *current = current.join(*next);
        } else {
            before += current.weight;
            weight_max = scale.weight_max(before);
            count += 1;
        }
        joins
    });
    nodes.extend(last);
    nodes
}
