//! What a node reports about the value compression of a store.

use hypercache_config::ValueCompression;
use hypercache_store::Store;
use serde::{Deserialize, Serialize};

use crate::Document;
use crate::document::Field;

/// The figures include replicas.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(super) struct Compression {
    /// Whether the setting is `no`.
    pub is_off: bool,
    pub saved_bytes: u64,
    pub estimated_saved_bytes: u64,
    pub cpu_seconds: f64,
}

impl Compression {
    pub(super) fn of(store: &Store) -> Self {
        let stats = store.compression_stats();
        Self {
            is_off: store.rules().value_compression == ValueCompression::No,
            saved_bytes: stats.saved_bytes(),
            estimated_saved_bytes: stats.estimated_saved_bytes,
            cpu_seconds: stats.operations().iter().map(|(.., seconds)| seconds).sum(),
        }
    }

    /// The memory that compression will free before the store is full.
    pub(super) fn pending_bytes(&self) -> f64 {
        if self.is_off { 0.0 } else { self.estimated_saved_bytes as f64 }
    }

    /// Adds another node's figures.
    pub(super) fn merge(&mut self, other: &Self) {
        self.saved_bytes += other.saved_bytes;
        self.estimated_saved_bytes += other.estimated_saved_bytes;
        self.cpu_seconds += other.cpu_seconds;
    }

    pub(super) fn document(&self, store: &str) -> Document {
        Document(vec![
            ("store", Field::Text(store.to_owned())),
            ("saved_bytes", Field::Count(self.saved_bytes)),
            ("estimated_saved_bytes", Field::Count(self.estimated_saved_bytes)),
            ("cpu_seconds", Field::decimal(self.cpu_seconds, 6)),
        ])
    }
}
