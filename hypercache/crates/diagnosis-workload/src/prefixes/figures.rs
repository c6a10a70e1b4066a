//! What is counted for a pattern.

use std::ops::{Index, IndexMut};

/// The time constant of recent rates, in seconds. Seven eighths of a rate come from the last two of these periods.
const SMOOTHING_SECONDS: f64 = 10.0;

/// One number about a pattern. Nodes exchange figures by index, so new ones go at the end.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Figure {
    /// Stored keys.
    Keys,
    /// The memory of the keys, with their share of the hash tables.
    Memory,
    /// Stored keys that never expire.
    KeysWithoutTtl,
    /// The memory of the keys without a TTL.
    MemoryWithoutTtl,
    /// Stored keys that were not read since they were written.
    UnreadKeys,
    /// Accesses by read-only commands.
    Reads,
    /// Accesses by write commands.
    Writes,
    /// The writes whose reply says nothing about the key's value.
    BlindWrites,
    /// Lookups that found their key.
    Hits,
    /// Lookups of keys that are not known to have existed.
    MissesNeverSeen,
    /// Lookups of deleted keys.
    MissesDeleted,
    /// Lookups of expired keys.
    MissesExpired,
    /// Lookups of evicted keys.
    MissesEvicted,
    /// Evicted keys.
    Evictions,
    /// Bytes of requests and replies.
    Bytes,
    /// Execution time in seconds.
    Cpu,
    /// Reads of a string, a hash or a document.
    Gets,
    /// Tests for a key or a member, like `EXISTS`.
    Checks,
    /// Writes of a string, a hash or a document.
    Puts,
    /// Writes of a key that must not exist, like `SET NX`.
    Claims,
    /// Increments.
    Counts,
    /// Appends to a list or a stream.
    Pushes,
    /// Commands that consume elements, like `BRPOP` and `XREADGROUP`.
    Pops,
    /// Additions to a set or a sorted set.
    Adds,
    /// Removals of chosen elements.
    Removals,
    /// Removals of a range of elements.
    Trims,
    /// Deletions of the key.
    Deletes,
    /// Commands that only set the TTL.
    Expires,
    /// Accesses from scripts.
    Scripted,
    /// The bytes of the values in `Puts` and `Claims`.
    ValueBytes,
    /// Writes that left their key without a TTL.
    WritesWithoutTtl,
    /// The `WritesWithoutTtl` in a store that does not evict keys without a TTL.
    PermanentWrites,
    /// Commands with a TTL.
    RelativeTtls,
    /// The sum of the natural logarithms of the `RelativeTtls`, in milliseconds.
    TtlLogarithms,
    /// Commands with an expiry time.
    AbsoluteTtls,
    /// Expiry times that are decades ago.
    TtlsInThePast,
    /// TTLs that are a Unix time, and expiry times in the wrong unit.
    TtlsOfUnixTime,
    /// TTLs in seconds that look like milliseconds.
    TtlsTooLong,
    /// TTLs in milliseconds that look like seconds.
    TtlsTooShort,
    /// The memory that the compression of the stored keys saves.
    SavedMemory,
    /// What compression would save, in a store that does not compress.
    SavableMemory,
    /// Expired keys.
    Expirations,
}

impl Figure {
    pub const COUNT: usize = Self::Expirations as usize + 1;
    /// The implausible TTLs.
    pub const ODD_TTLS: [Self; 4] =
        [Self::TtlsInThePast, Self::TtlsOfUnixTime, Self::TtlsTooLong, Self::TtlsTooShort];
    /// The misses, in the order of the telemetry's miss reasons.
    pub const MISSES: [Self; 4] =
        [Self::MissesNeverSeen, Self::MissesDeleted, Self::MissesExpired, Self::MissesEvicted];

    /// The indexes of the figures that only grow.
    pub(super) fn counters() -> impl Iterator<Item = usize> {
        (Self::Reads as usize..Self::SavedMemory as usize).chain([Self::Expirations as usize])
    }

    /// The indexes of the figures that come from the census.
    pub(super) fn stored() -> impl Iterator<Item = usize> {
        (0..Self::Reads as usize).chain([Self::SavedMemory as usize, Self::SavableMemory as usize])
    }
}

/// A Horvitz-Thompson estimate of a sum.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct Estimate {
    pub value: f64,
    /// The estimated variance of the value; 0 if every event was counted.
    pub variance: f64,
}

impl Estimate {
    /// Adds an amount that was sampled with probability `1 / weight`, together with `group - 1` others.
    #[inline]
    pub fn add(&mut self, amount: f64, weight: f64, group: usize) {
        self.value += amount * weight;
        self.variance += amount * amount * weight * (weight - 1.0) * group as f64;
    }

    /// Adds an independent estimate.
    pub fn merge(&mut self, other: Self) {
        self.value += other.value;
        self.variance += other.variance;
    }

    /// Half the width of the 95 % confidence interval.
    pub fn margin(self) -> f64 {
        1.96 * self.variance.sqrt()
    }

    /// The margin as a share of the value.
    pub fn relative_error(self) -> f64 {
        if self.value > 0.0 { self.margin() / self.value } else { 0.0 }
    }
}

/// A `T` for each figure.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct ByFigure<T>(pub [T; Figure::COUNT]);

impl<T: Copy + Default> Default for ByFigure<T> {
    fn default() -> Self {
        Self([T::default(); Figure::COUNT])
    }
}

/// The figures of a pattern.
pub type Figures = ByFigure<Estimate>;
/// The recent growth of each figure per second; 0 for the figures of the census.
pub type Rates = ByFigure<f64>;

impl Figures {
    /// Adds the figures of other keys.
    pub fn merge(&mut self, other: &Self) {
        self.0.iter_mut().zip(other.0).for_each(|(sum, more)| sum.merge(more));
    }

    /// The misses for all reasons.
    pub fn misses(&self) -> Estimate {
        self.sum(&Figure::MISSES)
    }

    /// Hits and misses.
    pub fn lookups(&self) -> Estimate {
        let mut sum = self.misses();
        sum.merge(self[Figure::Hits]);
        sum
    }

    /// The memory that the stored keys would take without compression.
    pub fn uncompressed_memory(&self) -> Estimate {
        self.sum(&[Figure::Memory, Figure::SavedMemory])
    }

    pub fn sum(&self, figures: &[Figure]) -> Estimate {
        let mut sum = Estimate::default();
        figures.iter().for_each(|figure| sum.merge(self[*figure]));
        sum
    }
}

impl Rates {
    /// Adds the rates of other keys.
    pub fn merge(&mut self, other: &Self) {
        self.0.iter_mut().zip(other.0).for_each(|(sum, more)| *sum += more);
    }

    /// Reads and writes.
    pub fn accesses(&self) -> f64 {
        self[Figure::Reads] + self[Figure::Writes]
    }

    /// The misses for all reasons.
    pub fn misses(&self) -> f64 {
        Figure::MISSES.into_iter().map(|figure| self[figure]).sum()
    }

    /// Hits and misses.
    pub fn lookups(&self) -> f64 {
        self[Figure::Hits] + self.misses()
    }
}

impl<T> Index<Figure> for ByFigure<T> {
    type Output = T;

    #[inline]
    fn index(&self, figure: Figure) -> &T {
        &self.0[figure as usize]
    }
}

impl<T> IndexMut<Figure> for ByFigure<T> {
    #[inline]
    fn index_mut(&mut self, figure: Figure) -> &mut T {
        &mut self.0[figure as usize]
    }
}

/// The moving average of a rate, after `amount` was counted in the last `seconds`, which must be positive.
pub fn smooth(rate: f64, amount: f64, seconds: f64) -> f64 {
    let rate = rate + (amount / seconds - rate) * (1.0 - (-seconds / SMOOTHING_SECONDS).exp());
    if rate < 1e-9 { 0.0 } else { rate }
}
