//! The number and use of the I/O threads. `server-resp` updates these values; `INFO` and the metrics report them.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};

/// Statistics of the I/O threads.
#[derive(Debug)]
pub struct IoThreads {
    total: usize,
    active: AtomicUsize,
    moved_connections: AtomicU64,
}

impl IoThreads {
    pub fn new(total: usize) -> Self {
        Self { total, active: total.into(), moved_connections: 0.into() }
    }

    /// The number of threads, including idle ones.
    pub fn total(&self) -> usize {
        self.total
    }

    /// The number of threads that serve connections.
    pub fn active(&self) -> usize {
        self.active.load(Relaxed)
    }

    pub fn set_active(&self, active: usize) {
        self.active.store(active, Relaxed);
    }

    /// How many times a connection has moved to another thread.
    pub fn moved_connections(&self) -> u64 {
        self.moved_connections.load(Relaxed)
    }

    pub fn count_move(&self) {
        self.moved_connections.fetch_add(1, Relaxed);
    }
}
