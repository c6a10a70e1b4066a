//! Whether the stores follow a Redis primary. While they do, only the primary changes, expires or evicts keys.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

const LOADING: u64 = 1 << u32::BITS;

/// The link that may write, and whether its full sync is incomplete. Commands read both with one load.
#[derive(Debug, Default)]
pub struct Following(AtomicU64);

impl Following {
    /// Whether there is a primary.
    #[inline]
    pub fn is_active(&self) -> bool {
        self.0.load(Relaxed) != 0
    }

    /// The number of the link that may write. 0 means that clients may.
    #[inline]
    pub fn link(&self) -> u32 {
        self.0.load(Relaxed) as u32
    }

    /// Whether the stores hold only part of the primary's data.
    pub fn is_loading(&self) -> bool {
        self.0.load(Relaxed) & LOADING != 0
    }

    /// Lets only this link write. `link` is not 0.
    pub fn start(&self, link: u32, is_loading: bool) {
        self.0.store(u64::from(link) | if is_loading { LOADING } else { 0 }, Relaxed);
    }

    /// Lets clients write.
    pub fn stop(&self) {
        self.0.store(0, Relaxed);
    }
}
