//! Wakes the tasks that wait for replicas, with one system call per thread.

use std::sync::Arc;

use parking_lot::Mutex;
use smallvec::SmallVec;
use tokio::runtime::{Handle, Id};
use tokio::sync::futures::OwnedNotified;
use tokio::sync::{Notify, oneshot};

/// Like `Notify::notify_waiters`, which writes to an eventfd for every task that it wakes on another thread. This wakes
/// one relay task in each runtime, and that task wakes the others.
#[derive(Debug, Default)]
pub struct Broadcast {
    relays: Mutex<SmallVec<Relay, 2>>,
}

#[derive(Debug)]
struct Relay {
    runtime: Id,
    waiters: Arc<Notify>,
    /// Dropping it wakes the relay task.
    _release: oneshot::Sender<()>,
}

impl Broadcast {
    /// Completes after the next `notify_waiters`, even if it is first polled later. Call it on a runtime.
    pub fn notified(&self) -> OwnedNotified {
        let (runtime, mut relays) = (Handle::current(), self.relays.lock());
        if let Some(relay) = relays.iter().find(|relay| relay.runtime == runtime.id()) {
            return Arc::clone(&relay.waiters).notified_owned();
        }
        let (waiters, (release, released)) = (Arc::new(Notify::new()), oneshot::channel());
        let notified = Arc::clone(&waiters).notified_owned();
        relays.push(Relay { runtime: runtime.id(), waiters: Arc::clone(&waiters), _release: release });
        drop(relays);
        runtime.spawn(async move {
            released.await.unwrap_or_default();
            waiters.notify_waiters();
        });
        notified
    }

    pub fn notify_waiters(&self) {
        let relays = std::mem::take(&mut *self.relays.lock());
        drop(relays);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;

    use futures_util::FutureExt;
    use futures_util::future::join_all;

    use super::*;

    #[test]
    fn every_waiter_on_every_thread_is_woken_by_the_next_notification_only() {
        let (broadcast, barrier) = (Broadcast::default(), Barrier::new(4));
        let wait = async || {
            for _ in 0..100 {
                // The first one has started the relay. It is never polled, or is dropped.
                let (_unpolled, dropped) = (broadcast.notified(), broadcast.notified());
                drop(dropped);
                let mut waiters = join_all([broadcast.notified(), broadcast.notified()]);
                tokio::task::yield_now().await;
                assert!((&mut waiters).now_or_never().is_none());
                barrier.wait();
                waiters.await;
            }
        };
        std::thread::scope(|scope| {
            for _ in 0..3 {
                scope.spawn(|| {
                    tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(wait())
                });
            }
            for _ in 0..100 {
                barrier.wait();
                assert_eq!(broadcast.relays.lock().len(), 3);
                broadcast.notify_waiters();
            }
        });
    }
}
