//! The features that need to see every command. They share a byte, so a command checks all of them with one load.

use std::sync::atomic::AtomicU8;
use std::sync::atomic::Ordering::Relaxed;

#[derive(Debug, Clone, Copy)]
pub(super) enum Observer {
    HotKeys = 1,
    Slots = 2,
}

#[derive(Debug, Default)]
pub(super) struct Observers(AtomicU8);

impl Observers {
    #[inline]
    pub(super) fn any(&self) -> bool {
        self.0.load(Relaxed) != 0
    }

    #[inline]
    pub(super) fn has(&self, observer: Observer) -> bool {
        self.0.load(Relaxed) & observer as u8 != 0
    }

    pub(super) fn set(&self, observer: Observer, is_on: bool) {
        if is_on {
            self.0.fetch_or(observer as u8, Relaxed);
        } else {
            self.0.fetch_and(!(observer as u8), Relaxed);
        }
    }
}
