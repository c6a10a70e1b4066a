//! The figures that are computed from the statistics.

use crate::compression::Stats;

impl Stats {
    /// The uncompressed size of the compressed keys, divided by their memory with the dictionaries.
    pub fn ratio(&self) -> Option<f64> {
        (self.bytes > 0).then(|| self.plain_bytes as f64 / (self.bytes + self.dictionary_bytes) as f64)
    }

    /// The name, count and seconds of each kind of operation.
    pub fn operations(&self) -> [(&'static str, u64, f64); 3] {
        [
            ("compress", self.compressions, self.compression_ns),
            ("decompress", self.decompressions, self.decompression_ns),
            ("train", self.trainings, self.training_ns),
        ]
        .map(|(name, count, ns)| (name, count, ns as f64 / 1e9))
    }
}
