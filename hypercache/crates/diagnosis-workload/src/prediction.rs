//! Predicts a store's hit ratio at other memory limits, from its miss-ratio curve.

use hypercache_base::named_enum;
use hypercache_data::keyspace::Keyspace;
use hypercache_data::keyspace::miss_ratio::Curve;

/// The sizes to predict: each has a label, and a value in halves of the current size.
pub const SIZES: [(&str, u64); 4] = [("0.5", 1), ("1", 2), ("2", 4), ("4", 8)];
/// The curve covers sizes up to this multiple of the current one.
pub const HORIZON: u64 = 8;

named_enum! {
    /// What counts as a store's current size.
    pub enum Basis as word {
        /// Its own limit.
        StoreLimit = "store_limit",
        /// The node's limit, minus what the other stores use.
        NodeLimit = "node_limit",
        /// The memory that it uses, if there is no limit.
        UsedBytes = "used_bytes",
    }
}

#[derive(Debug, Clone, PartialEq)]
pub struct Prediction {
    pub curve: Curve,
    pub basis: Basis,
    /// The current size.
    pub bytes: u64,
    /// The share of the store's memory that entries use. Hash tables use the rest.
    entries: f64,
}

impl Prediction {
    /// Returns `None` if keys are not sampled.
    pub fn of(keyspace: &Keyspace, (basis, bytes): (Basis, u64)) -> Option<Self> {
        let curve = keyspace.curve()?;
        let census = keyspace.census();
        let entries = if census.bytes == 0 { 1.0 } else { census.bytes as f64 / census.total_bytes() as f64 };
        Some(Self { curve, basis, bytes, entries })
    }

    /// The hit ratio at `halves / 2` times the current size, or `None` if there were no lookups.
    pub fn hit_ratio(&self, halves: u64) -> Option<f64> {
        let bytes = self.bytes.saturating_mul(halves) / 2;
        let bytes = (bytes as f64 * self.entries) as u64;
        self.curve.miss_ratio(bytes).map(|misses| 1.0 - misses)
    }

    /// The curve as sizes in bytes with the miss ratio of each, ascending.
    pub fn points(&self) -> impl ExactSizeIterator<Item = (u64, f64)> {
        let points = self.curve.points().into_iter();
        points.map(|(bytes, misses)| ((bytes as f64 / self.entries) as u64, misses))
    }
}
