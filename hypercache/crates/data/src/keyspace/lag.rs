//! A histogram of the delay between a key's expiration and its removal.

/// The number of buckets. The first is for lags under 1 ms, each further bound doubles, and the last is
/// unbounded.
pub const BUCKETS: usize = 24;

/// How long keys had been overdue when they were removed, counted in powers of two.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct Lags {
    /// Keys per bucket. The exclusive upper bound of bucket `n` is `2^n` milliseconds.
    pub counts: [u32; BUCKETS],
    pub sum_ms: u64,
}

impl Lags {
    /// Records the lag of one key.
    pub fn count(&mut self, millis: u64) {
        let bucket = ((u64::BITS - millis.leading_zeros()) as usize).min(BUCKETS - 1);
        self.counts[bucket] = self.counts[bucket].saturating_add(1);
        self.sum_ms = self.sum_ms.saturating_add(millis);
    }

    /// Merges in another histogram.
    pub fn add(&mut self, other: &Self) {
        for (count, more) in self.counts.iter_mut().zip(other.counts) {
            *count = count.saturating_add(more);
        }
        self.sum_ms = self.sum_ms.saturating_add(other.sum_ms);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_bucket_ends_before_a_power_of_two() {
        let mut lags = Lags::default();
        for millis in [0, 1, 2, 3, 4, 1023, 1024, 4_194_303, 4_194_304, u64::MAX] {
            lags.count(millis);
        }
        let mut expected = [0; BUCKETS];
        for (bucket, count) in [(0, 1), (1, 1), (2, 2), (3, 1), (10, 1), (11, 1), (22, 1), (23, 2)] {
            expected[bucket] = count;
        }
        assert_eq!((lags.counts, lags.sum_ms), (expected, u64::MAX));
        let mut twice = lags;
        twice.add(&lags);
        assert_eq!(twice.counts[2], 4);
    }
}
