//! Wakes the task that sends entries to one replica.

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::AcqRel;

use tokio::sync::Notify;

/// A sender that waits for an answer checks for new entries when it arrives, so writers wake only an idle sender.
#[derive(Debug, Default)]
pub struct SenderSignal {
    notify: Notify,
    /// Every access is a swap, so a writer either sees the flag set or its entries are visible to the sender's next
    /// check.
    is_idle: AtomicBool,
}

impl SenderSignal {
    /// Wakes the sender.
    pub fn wake(&self) {
        self.notify.notify_one();
    }

    /// Wakes the sender, unless it will check for new entries anyway.
    pub fn wake_if_idle(&self) {
        if self.is_idle.swap(false, AcqRel) {
            self.wake();
        }
    }

    /// The sender sets this before it checks for new entries, and clears it if a message is in flight afterwards.
    pub fn set_idle(&self, is_idle: bool) {
        self.is_idle.swap(is_idle, AcqRel);
    }

    /// Waits until the sender is woken.
    pub async fn woken(&self) {
        self.notify.notified().await;
    }
}
