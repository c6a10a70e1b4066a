//! Names the statistics, so that every reply has the same fields.

use crate::compression::Stats;

/// The value of a field.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Figure {
    Count(u64),
    Seconds(f64),
    /// None if nothing is compressed.
    Ratio(Option<f64>),
}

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

    /// The fields of `INFO`, `STORE INFO` and `/stats`.
    pub fn figures(&self) -> [(&'static str, Figure); 17] {
        let [compress, decompress, train] = self.operations().map(|(.., seconds)| Figure::Seconds(seconds));
        [
            ("active", Figure::Count(self.is_active.into())),
            ("keys", Figure::Count(self.keys)),
            ("bytes", Figure::Count(self.bytes)),
            ("uncompressed_bytes", Figure::Count(self.plain_bytes)),
            ("saved_bytes", Figure::Count(self.saved_bytes())),
            ("ratio", Figure::Ratio(self.ratio())),
            ("estimated_saved_bytes", Figure::Count(self.estimated_saved_bytes)),
            ("dictionaries", Figure::Count(self.dictionaries)),
            ("dictionary_bytes", Figure::Count(self.dictionary_bytes)),
            ("queued_keys", Figure::Count(self.backlog)),
            ("compressions", Figure::Count(self.compressions)),
            ("decompressions", Figure::Count(self.decompressions)),
            ("trainings", Figure::Count(self.trainings)),
            ("compress_cpu_seconds", compress),
            ("decompress_cpu_seconds", decompress),
            ("train_cpu_seconds", train),
            ("damaged_reads", Figure::Count(self.damaged)),
        ]
    }
}
