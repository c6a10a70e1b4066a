//! Seeded input for the accuracy tests.

use crate::value::split_mix;

/// Uniform numbers between 0 and 1, both excluded.
pub fn uniform(mut seed: u64) -> impl Iterator<Item = f64> {
    std::iter::repeat_with(move || ((split_mix::next(&mut seed) >> 32) as f64 + 0.5) / 4_294_967_296.0)
}

/// Numbers below `distinct`, where the frequency of `n` is about proportional to `1 / (n + 1)`.
pub fn zipf(seed: u64, distinct: usize) -> impl Iterator<Item = usize> {
    uniform(seed).map(move |exponent| libm::pow(distinct as f64, exponent) as usize - 1)
}

/// The name of an item. It differs by seed, so that the collisions do too.
pub fn item(seed: u64, number: usize) -> Vec<u8> {
    format!("{seed}:{number}").into_bytes()
}
