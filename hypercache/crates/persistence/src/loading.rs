//! Tracks the progress of loading data at startup.

use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicBool, AtomicU64};

#[derive(Debug, Default)]
pub struct Loading {
    active: AtomicBool,
    started: AtomicU64,
    total: AtomicU64,
    loaded: AtomicU64,
    records: AtomicU64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Progress {
    /// The start as a Unix time in seconds.
    pub started_unix: u64,
    /// The size of all known files.
    pub total_bytes: u64,
    pub loaded_bytes: u64,
    /// The keys and WAL records loaded so far.
    pub records: u64,
}

impl Progress {
    pub fn percent(&self) -> f64 {
        if self.total_bytes == 0 {
            return 0.0;
        }
        (self.loaded_bytes as f64 / self.total_bytes as f64 * 100.0).min(100.0)
    }

    /// The estimated seconds left, at least 1. `now` is a Unix time in seconds.
    pub fn eta_seconds(&self, now: u64) -> u64 {
        let elapsed = u128::from(now.saturating_sub(self.started_unix));
        let left = u128::from(self.total_bytes.saturating_sub(self.loaded_bytes));
        let eta = elapsed * left / u128::from(self.loaded_bytes.max(1));
        u64::try_from(eta).unwrap_or(u64::MAX).max(1)
    }
}

impl Loading {
    /// Starts loading `total_bytes`, at a Unix time in seconds.
    pub fn begin(&self, started_unix: u64, total_bytes: u64) {
        self.started.store(started_unix, Relaxed);
        self.total.store(total_bytes, Relaxed);
        self.loaded.store(0, Relaxed);
        self.records.store(0, Relaxed);
        self.active.store(true, Release);
    }

    /// Adds to the bytes and records loaded.
    pub fn advance(&self, bytes: u64, records: u64) {
        self.loaded.fetch_add(bytes, Relaxed);
        self.records.fetch_add(records, Relaxed);
    }

    pub fn end(&self) {
        self.active.store(false, Release);
    }

    /// Whether data is being loaded. A thread that sees false also sees all loaded data.
    #[inline]
    pub fn is_active(&self) -> bool {
        self.active.load(Acquire)
    }

    /// The progress, or none if nothing is being loaded.
    pub fn progress(&self) -> Option<Progress> {
        self.is_active().then(|| Progress {
            started_unix: self.started.load(Relaxed),
            total_bytes: self.total.load(Relaxed),
            loaded_bytes: self.loaded.load(Relaxed),
            records: self.records.load(Relaxed),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_is_reported_until_loading_ends() {
        let loading = Loading::default();
        assert_eq!(loading.progress(), None);
        loading.begin(1000, 400);
        loading.advance(100, 3);
        let progress = loading.progress().unwrap();
        assert_eq!((progress.loaded_bytes, progress.records, progress.eta_seconds(1010)), (100, 3, 30));
        assert!((progress.percent() - 25.0).abs() < 1e-9);
        loading.end();
        assert!(!loading.is_active());
    }

    #[test]
    fn an_unknown_total_does_not_divide_by_zero() {
        let loading = Loading::default();
        loading.begin(u64::MAX, 0);
        let progress = loading.progress().unwrap();
        assert!(progress.percent().abs() < 1e-9);
        assert_eq!(progress.eta_seconds(0), 1);
    }
}
