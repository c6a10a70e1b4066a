//! Chooses fingerprint widths that meet a false positive rate.
//!
//! A lookup checks two buckets in every table, so the tables' rates add up. The first table is allotted half
//! of the target rate, the second a quarter, and so on. Each uses the narrowest width that meets its share.
//! If none does, it uses the widest, provided that the total stays within the target. Beyond that, the filter
//! stops growing.

use crate::value::cuckoo::fingerprint::Width;

/// The false positive rate of a full table. Each fingerprint in an item's two buckets matches with a
/// probability of 1/255 for the low byte, times 1/2 for each further bit.
pub fn of_table(bucket_size: u16, width: Width) -> f64 {
    2.0 * f64::from(bucket_size) / (255.0 * f64::from(1_u32 << (width.bits() - 8)))
}

/// The default error rate. The first table has 8-bit fingerprints, as in RedisBloom, and all later tables
/// together may add the same rate again.
pub fn usual(bucket_size: u16) -> f64 {
    2.0 * of_table(bucket_size, Width::Eight)
}

/// The width of the next table, or `None` if no width meets the target rate.
pub fn next_width(bucket_size: u16, wanted: f64, tables: impl Iterator<Item = Width>) -> Option<Width> {
    let (mut share, mut sum, mut last) = (wanted / 2.0, 0.0, Width::Eight);
    for width in tables {
        share /= 2.0;
        sum += of_table(bucket_size, width);
        last = width;
    }
    let mut wide_enough = Width::ALL.into_iter().filter(|width| *width >= last);
    let fitting = wide_enough.find(|width| of_table(bucket_size, *width) <= share);
    let width = fitting.unwrap_or(Width::Sixteen);
    (sum + of_table(bucket_size, width) <= wanted).then_some(width)
}
