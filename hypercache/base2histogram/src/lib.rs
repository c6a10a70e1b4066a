//! Replaces `base2histogram` 0.2 with the part that openraft uses, through `[patch]` in the workspace's manifest.
//!
//! The first histogram of versions 0.2.3 and 0.2.4 builds the lookup tables for all 16 precisions, which take 26 MB in
//! every cluster node. openraft always records its histograms, although only its `runtime-stats` feature can read them.
//! Remove this crate when a later version builds only the table that is needed.

use std::fmt;
use std::marker::PhantomData;

/// One bucket for each number of significant bits.
const BUCKETS: usize = u64::BITS as usize + 1;

/// Counts values by their power of two.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Histogram<T = ()> {
    counts: Box<[u64; BUCKETS]>,
    metadata: PhantomData<T>,
}

impl<T> Histogram<T> {
    pub fn new() -> Self {
        Self { counts: Box::new([0; BUCKETS]), metadata: PhantomData }
    }

    pub fn record(&mut self, value: u64) {
        self.record_n(value, 1);
    }

    pub fn record_n(&mut self, value: u64, count: u64) {
        self.counts[(u64::BITS - value.leading_zeros()) as usize] += count;
    }

    pub fn percentile_stats(&self) -> PercentileStats {
        let samples: u64 = self.counts.iter().sum();
        let at = |permille: u64| {
            let (rank, mut seen) = ((samples * permille).div_ceil(1000), 0);
            let bits = self.counts.iter().position(|count| {
                seen += count;
                seen >= rank
            });
            bits.and_then(|bits| bits.checked_sub(1)).map_or(0, |highest| 1 << highest)
        };
        PercentileStats { samples, p50: at(500), p90: at(900), p99: at(990), p99_9: at(999) }
    }
}

/// Each percentile is rounded down to a power of two.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PercentileStats {
    pub samples: u64,
    pub p50: u64,
    pub p90: u64,
    pub p99: u64,
    pub p99_9: u64,
}

impl fmt::Display for PercentileStats {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, formatter)
    }
}

/// Named histograms. Only openraft's `runtime-stats` feature would draw them.
#[derive(Debug)]
pub struct AsciiChart(pub Vec<(&'static str, Histogram)>);

impl AsciiChart {
    pub fn new() -> Self {
        Self(Vec::new())
    }

    pub fn add(mut self, name: &'static str, histogram: Histogram) -> Self {
        self.0.push((name, histogram));
        self
    }
}
