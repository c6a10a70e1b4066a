//! HeavyKeeper's exponential decay, in a time that does not depend on the increment.

use crate::value::split_mix;

/// The decrements of one collision that are drawn at random. The rest follow their expected value.
const DRAWS_MAX: usize = 32;

/// The item that has a bucket after a collision, with its count.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Survivor {
    Owner(u32),
    Newcomer(u32),
}

/// Applies `hits` occurrences of another item to a bucket. Both `count` and `hits` must be positive.
///
/// Each hit decrements the count with a probability of `decay` to the power of the count. The hit that
/// empties the bucket is the newcomer's first.
pub(super) fn collide(mut count: u32, mut hits: u32, decay: f64, random: &mut u64) -> Survivor {
    if decay >= 1.0 {
        return if hits < count {
            Survivor::Owner(count - hits)
        } else {
            Survivor::Newcomer(hits - count + 1)
        };
    }
    for _ in 0..DRAWS_MAX {
        let Some(used) = hits_until_decrement(power(decay, count), hits, random) else {
            return Survivor::Owner(count);
        };
        hits -= used;
        count -= 1;
        if count == 0 {
            return Survivor::Newcomer(hits + 1);
        }
    }
    expected_survivor(count, hits, decay)
}

/// Exponentiation by squaring. It is faster than `libm::pow`, and unlike `powi` it is the same on every
/// platform.
fn power(mut base: f64, mut exponent: u32) -> f64 {
    let mut result = 1.0;
    while exponent > 0 {
        if exponent & 1 == 1 {
            result *= base;
        }
        base *= base;
        exponent >>= 1;
    }
    result
}

/// Draws from the geometric distribution. Returns `None` if the result exceeds `hits`.
fn hits_until_decrement(probability: f64, hits: u32, random: &mut u64) -> Option<u32> {
    let uniform = (split_mix::next(random) >> 11) as f64 / (1_u64 << 53) as f64;
    // These two cases need no logarithm, and cover every single hit.
    if uniform >= probability * f64::from(hits) {
        return None;
    }
    if uniform < probability {
        return Some(1);
    }
    let misses = (libm::log1p(-uniform) / libm::log1p(-probability)) as u32;
    (misses < hits).then(|| misses + 1)
}

/// A decrement from `n` takes `decay^-n` hits on average, so a run of decrements takes a geometric series.
fn expected_survivor(count: u32, hits: u32, decay: f64) -> Survivor {
    let rate = -libm::log(decay);
    let to_empty = (libm::expm1(rate * f64::from(count)) / (1.0 - decay)).round().max(1.0);
    if to_empty <= f64::from(hits) {
        return Survivor::Newcomer(hits - to_empty as u32 + 1);
    }
    let decrements = -libm::log1p(-f64::from(hits) * power(decay, count) * (1.0 - decay)) / rate;
    Survivor::Owner(count.saturating_sub(decrements.round() as u32).max(1))
}
