//! The state that a capture shares with the threads that hurry it, cancel it and account for its memory.

use std::fmt::Debug;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, OnceLock, Weak};

use parking_lot::Mutex;

/// The cancellation reason of a capture that would keep too many flushed keys alive.
const FLUSH: &str = "flush";
/// The cancellation reason of a capture that keeps too much memory alive.
pub const MEMORY: &str = "memory";

/// A capture that keeps this many bytes of flushed keys alive is hurried.
const HURRYING_BYTES: u64 = 4 << 20;
/// The process is measured each time that this many bytes have entered a capture's buffers.
const MEASURING_BYTES: u64 = 1 << 20;

/// How much memory a capture may use. Fast writers and flushes cannot wait for the next periodic reading, so the capture
/// also measures the process itself.
#[derive(Debug, Clone, Copy)]
pub struct MemoryLimit {
    /// The size of the process above which the capture gives way.
    pub process_bytes_max: u64,
    /// The capture may always keep this much memory alive.
    pub retained_bytes_min: u64,
    /// The size of the process at the latest periodic reading.
    pub reading_bytes: u64,
    /// Measures the process.
    pub measure: fn() -> Option<u64>,
}

impl MemoryLimit {
    fn process_bytes(&self) -> u64 {
        (self.measure)().unwrap_or(0).max(self.reading_bytes)
    }

    fn allows_flushed(&self, bytes: u64) -> bool {
        bytes <= self.retained_bytes_min || self.process_bytes() + bytes <= self.process_bytes_max
    }

    /// A process that is above the limit but grows slowly is left to the periodic reading, which first frees unused pages.
    fn is_outgrown(&self) -> bool {
        self.process_bytes() > self.process_bytes_max.max(self.reading_bytes + self.retained_bytes_min / 2)
    }
}

/// Captured entries that are not written or sent yet.
pub trait Buffer: Debug + Send + Sync {
    /// Their size.
    fn bytes(&self) -> u64;

    /// Frees them. Called only after the capture was cancelled.
    fn discard(&self);
}

/// Controls the capture of any number of shards.
#[derive(Debug, Default)]
pub struct Control {
    is_hurried: AtomicBool,
    cancellation: OnceLock<&'static str>,
    /// The size of the shards that have left their store and are not captured completely.
    flushed_bytes: AtomicU64,
    /// All bytes that have entered the buffers, including those that have left again.
    buffered_bytes: AtomicU64,
    limit: Mutex<Option<MemoryLimit>>,
    buffers: Mutex<Vec<Weak<dyn Buffer>>>,
}

impl Control {
    /// Asks the capture to end as soon as it can.
    pub fn hurry(&self) {
        self.is_hurried.store(true, Relaxed);
    }

    /// Whether the capture should stop pacing itself.
    pub fn is_hurried(&self) -> bool {
        self.is_hurried.load(Relaxed)
    }

    /// Cancels the capture: its shards hand over nothing more and accept another capture. The first reason counts.
    pub fn cancel(&self, reason: &'static str) {
        self.cancellation.get_or_init(|| reason);
    }

    /// Why the capture was cancelled, if it was.
    pub fn cancellation(&self) -> Option<&'static str> {
        self.cancellation.get().copied()
    }

    /// Sets the limit beyond which a flush or a write cancels the capture.
    pub fn set_limit(&self, limit: Option<MemoryLimit>) {
        *self.limit.lock() = limit;
    }

    fn limit(&self) -> Option<MemoryLimit> {
        *self.limit.lock()
    }

    /// Counts a shard that has left its store. The flush decides here, before the shard's entries are copied to a buffer.
    pub fn add_flushed(&self, bytes: u64) {
        let flushed = self.flushed_bytes.fetch_add(bytes, Relaxed) + bytes;
        if self.limit().is_some_and(|limit| !limit.allows_flushed(flushed)) {
            self.cancel(FLUSH);
        } else if flushed >= HURRYING_BYTES {
            self.hurry();
        }
    }

    /// Reverses `add_flushed` when the capture no longer needs the shard.
    pub fn remove_flushed(&self, bytes: u64) {
        self.flushed_bytes.fetch_sub(bytes, Relaxed);
    }

    /// Counts a buffer for as long as it exists.
    pub fn add_buffer(&self, buffer: Weak<dyn Buffer>) {
        self.buffers.lock().push(buffer);
    }

    /// Notes bytes that have entered a buffer, and cancels the capture if its buffers take the process over the limit.
    pub fn note_buffered(&self, bytes: u64) {
        let is_due =
            self.buffered_bytes.fetch_add(bytes, Relaxed) % MEASURING_BYTES + bytes >= MEASURING_BYTES;
        let is_exceeded =
            |limit: MemoryLimit| limit.is_outgrown() && self.retained_bytes() > limit.retained_bytes_min;
        if is_due && self.limit().is_some_and(is_exceeded) {
            self.cancel(MEMORY);
        }
    }

    /// The memory that would be free without this capture.
    pub fn retained_bytes(&self) -> u64 {
        self.flushed_bytes.load(Relaxed) + self.buffers().iter().map(|buffer| buffer.bytes()).sum::<u64>()
    }

    /// Frees the buffers of a cancelled capture, whose own thread may be blocked on a disk or a socket.
    pub fn release(&self) {
        if self.cancellation().is_some() {
            self.buffers().iter().for_each(|buffer| buffer.discard());
        }
    }

    fn buffers(&self) -> Vec<Arc<dyn Buffer>> {
        self.buffers.lock().iter().filter_map(Weak::upgrade).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    const MB: u64 = 1 << 20;

    thread_local!(static PROCESS_BYTES: Cell<u64> = const { Cell::new(0) });

    impl Buffer for AtomicU64 {
        fn bytes(&self) -> u64 {
            self.load(Relaxed)
        }

        fn discard(&self) {
            self.store(0, Relaxed);
        }
    }

    /// A capture that gives way at 800 MB, and gets no further reading.
    fn capture(reading_mb: u64, process_mb: u64) -> Control {
        PROCESS_BYTES.set(process_mb * MB);
        let control = Control::default();
        control.set_limit(Some(MemoryLimit {
            process_bytes_max: 800 * MB,
            retained_bytes_min: 30 * MB,
            reading_bytes: reading_mb * MB,
            measure: || Some(PROCESS_BYTES.get()),
        }));
        control
    }

    /// The megabytes in the buffer when the capture is cancelled. Each chunk adds `growth` bytes to the process.
    fn cancelled_at(control: &Control, growth: u64) -> Option<u64> {
        let buffer = Arc::new(AtomicU64::new(0));
        control.add_buffer(Arc::<AtomicU64>::downgrade(&buffer));
        let cancels = |_: &u32| {
            PROCESS_BYTES.set(PROCESS_BYTES.get() + growth);
            buffer.fetch_add(MB / 16, Relaxed);
            control.note_buffered(MB / 16);
            control.cancellation() == Some(MEMORY)
        };
        (0..16_000).find(cancels).map(|_| buffer.bytes() / MB)
    }

    #[test]
    fn overwrites_do_not_outrun_a_late_reading() {
        assert_eq!(cancelled_at(&capture(600, 600), MB / 16), Some(201));
        assert_eq!(
            cancelled_at(&capture(100, 700), MB / 16),
            Some(101),
            "the reading is older than the data"
        );
        assert_eq!(cancelled_at(&capture(900, 900), MB / 16), Some(31), "a small capture always runs");
        assert_eq!(cancelled_at(&capture(900, 900), 0), None, "frozen values share their memory");
    }

    #[test]
    fn a_flush_does_not_trust_a_late_reading() {
        for (flushed_mb, expected) in [(100, None), (101, Some(FLUSH))] {
            let control = capture(100, 700);
            control.add_flushed(flushed_mb * MB);
            assert_eq!(control.cancellation(), expected);
        }
    }
}
