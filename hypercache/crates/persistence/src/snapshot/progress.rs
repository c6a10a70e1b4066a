//! How far a snapshot is that is being taken or loaded.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use hypercache_data::keyspace::capture::Control;

/// To be read by other threads, which can also give it up.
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

    /// Keys that are written or loaded.
    pub fn keys(&self) -> u64 {
        self.keys.load(Relaxed)
    }

    /// Bytes of the file that are written or read.
    pub fn bytes(&self) -> u64 {
        self.bytes.load(Relaxed)
    }

    /// Bytes in memory that wait to be written.
    pub fn waiting_bytes(&self) -> u64 {
        self.waiting.load(Relaxed)
    }

    /// Gives it up: it ends soon, with an error that says so.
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
    }

    pub(super) fn unqueue(&self, bytes: usize) {
        self.waiting.fetch_sub(bytes as u64, Relaxed);
    }
}
