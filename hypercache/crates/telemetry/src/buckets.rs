//! Histogram bucket bounds, and fast bucket lookup.

pub use hypercache_base::latency::{LATENCY_NS, LATENCY_SECONDS};

/// One bucket per bound, and one for larger values.
pub const LATENCY_BUCKETS: usize = LATENCY_NS.len() + 1;

/// The bounds for batch sizes.
pub const COUNT_BOUNDS: [u64; 11] = [1, 2, 4, 8, 16, 32, 64, 128, 256, 512, 1024];

/// `COUNT_BOUNDS` as exported.
pub const COUNTS: [f64; 11] = [1.0, 2.0, 4.0, 8.0, 16.0, 32.0, 64.0, 128.0, 256.0, 512.0, 1024.0];

/// The bounds, in seconds, for lags and durations that are measured in milliseconds: 2^n - 1 ms, up to about 70
/// minutes.
pub const LAG_SECONDS: [f64; 23] = powers(1000.0);

pub const LAG_BUCKETS: usize = LAG_SECONDS.len() + 1;

/// The bounds for values that were counted in power-of-two buckets: 2^n - 1, up to 48 days if they are seconds.
pub const POWERS: [f64; 23] = powers(1.0);

/// The bounds for vector distances. They are dense where the cosine thresholds of semantic caches lie.
pub const DISTANCES: [f64; 24] = [
    0.001, 0.01, 0.025, 0.05, 0.075, 0.1, 0.125, 0.15, 0.175, 0.2, 0.25, 0.3, 0.35, 0.4, 0.5, 0.6, 0.8, 1.0,
    1.5, 2.0, 4.0, 16.0, 256.0, 65536.0,
];

const fn powers(divisor: f64) -> [f64; 23] {
    let mut bounds = [0.0; 23];
    let mut power = 0;
    while power < bounds.len() {
        bounds[power] = ((1_u64 << power) - 1) as f64 / divisor;
        power += 1;
    }
    bounds
}

pub const COUNT_BUCKETS: usize = COUNT_BOUNDS.len() + 1;

/// For each bit length, the first bucket that a value of that length can fall into.
const START: [u8; 65] = {
    let mut table = [0_u8; 65];
    let mut bits = 1;
    while bits <= 64 {
        let smallest = 1_u64 << (bits - 1);
        let mut bucket = 0;
        while bucket < LATENCY_NS.len() && LATENCY_NS[bucket] < smallest {
            bucket += 1;
        }
        table[bits] = bucket as u8;
        bits += 1;
    }
    table
};

/// The bounds followed by `u64::MAX`, so that the lookup needs no end check.
const PADDED_NS: [u64; LATENCY_BUCKETS] = {
    let mut bounds = [u64::MAX; LATENCY_BUCKETS];
    bounds.split_at_mut(LATENCY_NS.len()).0.copy_from_slice(&LATENCY_NS);
    bounds
};

/// The first bucket whose bound is at least `ns`.
///
/// Each bound is at least twice the previous one, so values of one bit length span at most one bound, and a single
/// branchless comparison decides.
#[inline]
pub fn latency_bucket(ns: u64) -> usize {
    let bits = (ns | 1).ilog2() as usize + 1;
    let bucket = usize::from(START[bits]);
    bucket + usize::from(ns > PADDED_NS[bucket])
}

/// The first bucket whose bound is at least `count`.
#[inline]
pub fn count_bucket(count: u64) -> usize {
    match count {
        0 | 1 => 0,
        _ => ((u64::BITS - (count - 1).leading_zeros()) as usize).min(COUNT_BOUNDS.len()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn integer_and_float_bounds_agree() {
        for (ns, seconds) in LATENCY_NS.iter().zip(LATENCY_SECONDS) {
            assert!((*ns as f64 / 1e9 - seconds).abs() < 1e-15, "{ns} ns is not {seconds} s");
        }
        for (bound, exported) in COUNT_BOUNDS.iter().zip(COUNTS) {
            assert_eq!(*bound as f64, exported);
        }
    }

    #[test]
    fn latency_search_equals_a_linear_scan() {
        let linear = |ns: u64| LATENCY_NS.iter().position(|bound| ns <= *bound).unwrap_or(LATENCY_NS.len());
        let edges = LATENCY_NS.iter().flat_map(|bound| [bound - 1, *bound, bound + 1]);
        let powers = (0..64).map(|bit| 1_u64 << bit);
        for ns in edges.chain(powers).chain([0, 1, u64::MAX]) {
            assert_eq!(latency_bucket(ns), linear(ns), "{ns} ns");
        }
    }

    #[test]
    fn count_search_equals_a_linear_scan() {
        let linear = |n: u64| COUNT_BOUNDS.iter().position(|bound| n <= *bound).unwrap_or(COUNT_BOUNDS.len());
        for n in (0..3000).chain([u64::MAX]) {
            assert_eq!(count_bucket(n), linear(n), "{n}");
        }
    }
}
