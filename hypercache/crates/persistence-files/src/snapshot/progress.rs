//! The progress of taking or loading a snapshot.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};

use hypercache_data::keyspace::capture::Control;

/// Other threads can read it, and cancel the work through it.
#[derive(Debug, Default)]
pub struct Progress {
    keys: AtomicU64,
    waiting: AtomicU64,
    bytes: AtomicU64,
    cancelled: AtomicBool,
    /// Shared by the snapshots that are taken together.
    pub(super) control: Arc<Control>,
}

impl Progress {
    pub(super) fn under(control: Arc<Control>) -> Self {
        Self { control, ..Self::default() }
    }

    /// The keys written or loaded so far.
    pub fn keys(&self) -> u64 {
        self.keys.load(Relaxed)
    }

    /// The file bytes written or read so far.
    pub fn bytes(&self) -> u64 {
        self.bytes.load(Relaxed)
    }

    /// The captured bytes that are not written yet.
    pub fn waiting_bytes(&self) -> u64 {
        self.waiting.load(Relaxed)
    }

    /// Makes the work end soon with a `Cancelled` error.
    pub fn cancel(&self) {
        self.cancelled.store(true, Relaxed);
    }

    pub(super) fn is_cancelled(&self) -> bool {
        self.cancelled.load(Relaxed) || self.control.cancellation().is_some()
    }

    pub(super) fn add_keys(&self, keys: u64) {
        self.keys.fetch_add(keys, Relaxed);
    }

    pub(super) fn set_bytes(&self, bytes: u64) {
        self.bytes.store(bytes, Relaxed);
    }

    pub(super) fn queue(&self, bytes: usize) {
        self.waiting.fetch_add(bytes as u64, Relaxed);
        self.control.note_buffered(bytes as u64);
    }

    pub(super) fn unqueue(&self, bytes: usize) {
        self.waiting.fetch_sub(bytes as u64, Relaxed);
    }
}
