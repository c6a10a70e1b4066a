//! Distances, with the SIMD instructions that the CPU has.

use fearless_simd::prelude::*;
use fearless_simd::{Level, dispatch, f32x8};
use hypercache_base::named_enum;

use super::element::{ElementType, doubles, join, split};

named_enum! {
    /// The distances are Redis's: 1 - cosine, 1 - inner product, and the squared Euclidean distance.
    pub enum Metric as name {
        Cosine = "COSINE",
        InnerProduct = "IP",
        L2 = "L2",
    }
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Space {
    metric: Metric,
    /// Whether the elements are `FLOAT64`. All others are compared in single precision.
    is_double: bool,
    level: Level,
}

impl Space {
    pub(super) fn new(metric: Metric, element: ElementType) -> Self {
        Self { metric, is_double: element == ElementType::Float64, level: Level::new() }
    }

    /// Rounds a number to the precision of the distances.
    pub(super) fn round(self, number: f64) -> f64 {
        if self.is_double { number } else { (number as f32).into() }
    }

    /// The form that `distance` takes. For cosine it has length 1, or is all NaN for the zero vector.
    pub(super) fn prepare(self, vector: &[f32]) -> Vec<f32> {
        if self.metric != Metric::Cosine {
            return vector.to_vec();
        }
        if self.is_double {
            // Relative to the largest element, the squares neither overflow nor vanish.
            let largest = doubles(vector).map(f64::abs).fold(0.0, f64::max);
            let length = doubles(vector).map(|element| (element / largest).powi(2)).sum::<f64>().sqrt();
            return doubles(vector).flat_map(|element| split(element / largest / length)).collect();
        }
        // In f64, the squares neither overflow nor vanish.
        let scale = vector.iter().map(|&element| f64::from(element).powi(2)).sum::<f64>().sqrt().recip();
        vector.iter().map(|&element| (f64::from(element) * scale) as f32).collect()
    }

    /// Never NaN.
    #[inline]
    pub(super) fn distance(self, a: &[f32], b: &[f32]) -> f64 {
        match self.metric {
            // For unit vectors this equals 1 - cosine. It is exactly 0 for equal ones, and precise near 0.
            Metric::Cosine => {
                let distance = self.round(0.5 * self.sum::<true>(a, b));
                if distance.is_nan() { 1.0 } else { distance.min(2.0) }
            }
            // `min` replaces the NaN of a sum that overflows in both directions.
            Metric::InnerProduct => self.round(1.0 - self.sum::<false>(a, b)).min(f64::INFINITY),
            Metric::L2 => self.sum::<true>(a, b),
        }
    }

    fn sum<const DIFFERENCES: bool>(self, a: &[f32], b: &[f32]) -> f64 {
        if self.is_double {
            return dispatch!(self.level, _simd => double_sum::<DIFFERENCES>(a, b));
        }
        f64::from(dispatch!(self.level, simd => sum::<_, DIFFERENCES>(simd, a, b)))
    }
}

/// As `sum`, for `FLOAT64`. The compiler vectorizes the independent sums.
#[inline(always)]
fn double_sum<const DIFFERENCES: bool>(a: &[f32], b: &[f32]) -> f64 {
    let term = |(a, b): (&[f32; 2], &[f32; 2])| {
        if DIFFERENCES { (join(a) - join(b)).powi(2) } else { join(a) * join(b) }
    };
    let ((a, a_rest), (b, b_rest)) =
        (a.as_chunks::<2>().0.as_chunks::<8>(), b.as_chunks::<2>().0.as_chunks::<8>());
    let mut sums = [0.0; 8];
    for (a, b) in a.iter().zip(b) {
        sums.iter_mut().zip(a.iter().zip(b)).for_each(|(sum, pair)| *sum += term(pair));
    }
    sums.into_iter().chain(a_rest.iter().zip(b_rest).map(term)).sum()
}

/// The sum of the squared differences, or of the products.
#[inline(always)]
fn sum<S: Simd, const DIFFERENCES: bool>(simd: S, a: &[f32], b: &[f32]) -> f32 {
    let ((a, a_rest), (b, b_rest)) = (a.as_chunks::<8>(), b.as_chunks::<8>());
    let ((a_blocks, a), (b_blocks, b)) = (a.as_chunks::<4>(), b.as_chunks::<4>());
    // Independent sums hide the latency of the additions.
    let mut sums = [f32x8::splat(simd, 0.0); 4];
    for (a, b) in a_blocks.iter().zip(b_blocks) {
        for at in 0..4 {
            sums[at] = accumulate::<S, DIFFERENCES>(simd, sums[at], &a[at], &b[at]);
        }
    }
    for (a, b) in a.iter().zip(b) {
        sums[0] = accumulate::<S, DIFFERENCES>(simd, sums[0], a, b);
    }
    let mut total = ((sums[0] + sums[1]) + (sums[2] + sums[3])).reduce_sum();
    for (a, b) in a_rest.iter().zip(b_rest) {
        total += if DIFFERENCES { (a - b) * (a - b) } else { a * b };
    }
    total
}

#[inline(always)]
fn accumulate<S: Simd, const DIFFERENCES: bool>(
    simd: S,
    sum: f32x8<S>,
    a: &[f32; 8],
    b: &[f32; 8],
) -> f32x8<S> {
    let (a, b) = (f32x8::load_array_ref(simd, a), f32x8::load_array_ref(simd, b));
    if DIFFERENCES { (a - b).mul_add(a - b, sum) } else { a.mul_add(b, sum) }
}

/// A node or document with its distance, packed so that one integer comparison orders by distance and then by id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Ranked(u128);

impl Ranked {
    pub(super) const FIRST: Self = Self(0);
    pub(super) const LAST: Self = Self(u128::MAX);
    const SIGN: u64 = 1 << 63;

    pub(super) fn new(distance: f64, id: u32) -> Self {
        // The addition turns -0 into 0.
        let bits = (distance + 0.0).to_bits();
        let ordered = if bits & Self::SIGN == 0 { bits | Self::SIGN } else { !bits };
        Self(u128::from(ordered) << 64 | u128::from(id))
    }

    pub(super) fn id(self) -> u32 {
        self.0 as u32
    }

    pub(super) fn distance(self) -> f64 {
        let ordered = (self.0 >> 64) as u64;
        f64::from_bits(if ordered & Self::SIGN == 0 { !ordered } else { ordered & !Self::SIGN })
    }
}
