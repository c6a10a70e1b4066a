//! Which stores follow a Redis primary: all of them, or one. Only the primary changes, expires or evicts their keys.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

const LOADING: u64 = 1 << u32::BITS;
/// The bits from here on have 0 for all stores, or the index of the one store plus 1.
const STORE_SHIFT: u32 = u32::BITS + 1;

/// The link that may write, its stores, and whether its full sync is incomplete. Commands read all that with one load.
#[derive(Debug, Default)]
pub struct Following(AtomicU64);

impl Following {
    /// Whether the store with this index follows.
    #[inline]
    pub fn covers(&self, store: usize) -> bool {
        let bits = self.0.load(Relaxed);
        bits != 0 && [0, store as u64 + 1].contains(&(bits >> STORE_SHIFT))
    }

    /// Whether the whole node is a replica.
    pub fn covers_all(&self) -> bool {
        (1..1 << STORE_SHIFT).contains(&self.0.load(Relaxed))
    }

    /// The index of the store that follows, if the others do not.
    #[inline]
    pub fn only(&self) -> Option<usize> {
        ((self.0.load(Relaxed) >> STORE_SHIFT) as usize).checked_sub(1)
    }

    /// The number of the link that may write. 0 means that clients may.
    #[inline]
    pub fn link(&self) -> u32 {
        self.0.load(Relaxed) as u32
    }

    /// Whether any store holds only part of the primary's data.
    pub fn is_loading(&self) -> bool {
        self.0.load(Relaxed) & LOADING != 0
    }

    /// As `is_loading`, for the store with this index.
    pub fn loads(&self, store: usize) -> bool {
        self.is_loading() && self.covers(store)
    }

    /// Lets only this link write to one store, or to all. `link` is not 0.
    pub fn start(&self, link: u32, only: Option<usize>, is_loading: bool) {
        let store = only.map_or(0, |index| index as u64 + 1) << STORE_SHIFT;
        self.0.store(u64::from(link) | store | if is_loading { LOADING } else { 0 }, Relaxed);
    }

    /// Lets clients write.
    pub fn stop(&self) {
        self.0.store(0, Relaxed);
    }
}
