//! Tracks which changes clients are interested in. It fits in one word, so that a write needs one test if there is no
//! interest.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::SeqCst;

use crate::events::selection::CLASSES;
use crate::events::{EventClass, Selection};

/// The unit of the count of clients that use `WATCH`.
const WATCHER: u64 = 1 << 21;
/// The unit of the count of clients that use `CLIENT TRACKING`.
const TRACKER: u64 = 1 << 42;
const WATCHERS: u64 = TRACKER - WATCHER;
const SELECTED: u64 = WATCHER - 1;

/// The interests of all clients. The low 21 bits hold the selected events, the next 21 count watchers, and the rest
/// count trackers. The number of clients always fits in 21 bits.
#[derive(Debug, Default)]
pub struct Interests(AtomicU64);

/// A reading of `Interests`.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct Interest(u64);

impl Interests {
    /// Under a shard's lock, the result includes every client that has started to watch one of its keys.
    #[inline]
    pub fn now(&self) -> Interest {
        Interest(self.0.load(SeqCst))
    }

    /// Changes which events are published.
    pub fn select(&self, selection: Selection) {
        let change = |word: u64| Some(word & !SELECTED | selection.bits());
        // The closure always returns `Some`, so this cannot fail.
        let _before = self.0.try_update(SeqCst, SeqCst, change);
    }

    /// Call this before the client watches its first key.
    pub fn add_watcher(&self) {
        self.0.fetch_add(WATCHER, SeqCst);
    }

    pub fn remove_watcher(&self) {
        self.0.fetch_sub(WATCHER, SeqCst);
    }

    /// Call this before the client's first tracked read.
    pub fn add_tracker(&self) {
        self.0.fetch_add(TRACKER, SeqCst);
    }

    pub fn remove_tracker(&self) {
        self.0.fetch_sub(TRACKER, SeqCst);
    }
}

impl Interest {
    /// Whether no events are published and no client watches or tracks keys.
    #[inline]
    pub fn is_none(self) -> bool {
        self.0 <= u64::from(CLASSES)
    }

    /// Which events are published.
    pub fn selection(self) -> Selection {
        Selection::from_bits(self.0 & SELECTED)
    }

    /// Whether events of this class are published.
    pub fn publishes(self, class: EventClass) -> bool {
        self.selection().published_classes() & 1 << class as u64 != 0
    }

    /// Whether hash events are published with the names of their fields.
    #[inline]
    pub fn publishes_fields(self) -> bool {
        self.selection().has_subkeys() && self.publishes(EventClass::Hash)
    }

    /// Whether any client watches keys.
    pub fn watches(self) -> bool {
        self.0 & WATCHERS != 0
    }

    /// Whether any client tracks keys.
    pub fn tracks(self) -> bool {
        self.0 >= TRACKER
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn interests_are_counted_independently() {
        let interests = Interests::default();
        assert!(interests.now().is_none());
        interests.add_watcher();
        interests.add_watcher();
        interests.add_tracker();
        interests.select(Selection::parse(b"Kx").unwrap());
        let now = interests.now();
        assert!(now.watches() && now.tracks() && now.publishes(EventClass::Expired));
        assert!(!now.publishes(EventClass::Generic));
        interests.remove_watcher();
        interests.remove_tracker();
        assert!(interests.now().watches() && !interests.now().tracks());
        interests.remove_watcher();
        assert!(!interests.now().watches() && !interests.now().is_none());
        interests.select(Selection::parse(b"A").unwrap());
        assert!(interests.now().is_none(), "classes without a channel publish nothing");
    }
}
