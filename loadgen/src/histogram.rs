//! Latency histograms: HDR histograms for reports, and fixed buckets for metrics.

use std::time::Duration;

use hypercache_base::latency::LATENCY_NS as BUCKET_NANOS;
/// Upper bucket bounds in seconds. They match the server's, so client and server latencies can be compared.
pub use hypercache_base::latency::LATENCY_SECONDS as BUCKETS;

/// Records latencies from 100 ns to one hour with three significant digits. Longer ones count as one hour.
#[derive(Debug, Clone)]
pub struct Latency(hdrhistogram::Histogram<u64>);

impl Default for Latency {
    fn default() -> Self {
        let histogram = hdrhistogram::Histogram::new_with_bounds(100, 3_600_000_000_000, 3);
        Self(histogram.expect("the bounds are constant and valid"))
    }
}

impl Latency {
    pub fn record(&mut self, latency: Duration, times: u64) {
        self.0.saturating_record_n(nanos(latency), times);
    }

    pub fn add(&mut self, other: &Self) {
        self.0.add(&other.0).expect("both have the same bounds");
    }

    pub fn clear(&mut self) {
        self.0.reset();
    }

    pub fn count(&self) -> u64 {
        self.0.len()
    }

    /// The latency at `quantile` (0 to 1), or zero if the histogram is empty.
    pub fn quantile(&self, quantile: f64) -> Duration {
        Duration::from_nanos(self.0.value_at_quantile(quantile).min(self.0.max()))
    }

    pub fn max(&self) -> Duration {
        Duration::from_nanos(self.0.max())
    }

    pub fn mean(&self) -> Duration {
        Duration::from_secs_f64(self.0.mean() / 1e9)
    }
}

/// Non-cumulative bucket counts for the latency metric.
#[derive(Debug, Clone, Default)]
pub struct Buckets {
    /// One count per bound of [`BUCKETS`], then one for `+Inf`.
    counts: [u64; BUCKETS.len() + 1],
    sum_nanos: u64,
}

impl Buckets {
    pub fn record(&mut self, latency: Duration, times: u64) {
        let nanos = nanos(latency);
        self.counts[BUCKET_NANOS.partition_point(|bound| *bound < nanos)] += times;
        self.sum_nanos = self.sum_nanos.saturating_add(nanos.saturating_mul(times));
    }

    pub fn add(&mut self, other: &Self) {
        for (count, more) in self.counts.iter_mut().zip(other.counts) {
            *count += more;
        }
        self.sum_nanos = self.sum_nanos.saturating_add(other.sum_nanos);
    }

    /// Each bound with its cumulative count.
    pub fn cumulative(&self) -> impl Iterator<Item = (f64, u64)> + '_ {
        BUCKETS.into_iter().zip(self.counts.iter().scan(0, |sum, count| {
            *sum += count;
            Some(*sum)
        }))
    }

    pub fn count(&self) -> u64 {
        self.counts.iter().sum()
    }

    /// In seconds.
    pub fn sum(&self) -> f64 {
        Duration::from_nanos(self.sum_nanos).as_secs_f64()
    }
}

fn nanos(latency: Duration) -> u64 {
    u64::try_from(latency.as_nanos()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bounds_agree() {
        for (seconds, nanos) in BUCKETS.into_iter().zip(BUCKET_NANOS) {
            assert_eq!(Duration::from_secs_f64(seconds), Duration::from_nanos(nanos));
        }
    }

    #[test]
    fn bucket_bounds_are_inclusive() {
        let mut buckets = Buckets::default();
        for latency in [1_000, 1_001, 10_000_000_000, 20_000_000_000] {
            buckets.record(Duration::from_nanos(latency), 1);
        }
        let cumulative: Vec<(f64, u64)> = buckets.cumulative().collect();
        assert_eq!((cumulative[0].1, cumulative[1].1, cumulative[21]), (1, 2, (10.0, 3)));
        assert_eq!(buckets.count(), 4);
        assert!((buckets.sum() - 30.000_002_001).abs() < 1e-9);
    }

    #[test]
    fn quantiles_survive_merging() {
        let (mut left, mut right) = (Latency::default(), Latency::default());
        for millis in 1..=1000 {
            if millis % 2 == 0 { &mut left } else { &mut right }.record(Duration::from_millis(millis), 1);
        }
        left.add(&right);
        assert_eq!(left.count(), 1000);
        let p99 = left.quantile(0.99).as_secs_f64();
        assert!((0.989..0.992).contains(&p99), "{p99}");
        assert!((left.max().as_secs_f64() - 1.0).abs() < 0.001);
        left.clear();
        assert_eq!((left.count(), left.quantile(0.99), left.mean()), (0, Duration::ZERO, Duration::ZERO));
    }
}
