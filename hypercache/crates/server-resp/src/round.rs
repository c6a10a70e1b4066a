//! Batches the steps of a thread's connections into rounds when many are ready: all read, then all run, then all send.
//!
//! A system call evicts much of the program from the CPU caches. Commands that run back to back find the program
//! cached, and their entries can be prefetched together, as in a pipeline. A client with many connections is also woken
//! once for many replies.
//!
//! However, a reply then waits for the reads of later arrivals, and first come, first served minimizes the variance of
//! waiting times (Kingman, "The effect of queue discipline on waiting time variance", 1962). So a thread with few ready
//! connections answers each connection immediately.

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::task::Poll;

use hypercache_command::context::{Place, ahead};
use hypercache_store::Registry;

/// Requests and replies up to this size wait for their round. Larger requests and replies are not worth copying.
pub(super) const COPIED_BYTES_MAX: usize = 8 * 1024;
/// A larger buffer is not reused.
const BUFFER_BYTES_MAX: usize = 16 * 1024;
/// The total size of the buffers that a thread retains between rounds.
const SPARE_BYTES_MAX: usize = 256 * 1024;
/// The capacity of a new buffer. Most single requests and replies fit.
const BUFFER_BYTES_MIN: usize = 128;
/// Rounds pay off if a socket poll yields at least this many arrivals on average.
const CROWD: u32 = 4;
/// The arrivals per poll are averaged over this many arrivals. One stall of the thread queues up fewer than that.
const ARRIVALS: u32 = 1024;

thread_local! {
    /// This thread's socket polls in the current averaging period of `ARRIVALS` arrivals.
    static POLLS: Cell<u32> = const { Cell::new(0) };
}

/// Call this function whenever the thread has run out of work and polled its sockets.
pub(super) fn note_poll() {
    POLLS.set(POLLS.get().saturating_add(1));
}

/// The round state that a thread's connections share.
#[derive(Default)]
pub(super) struct Round {
    /// The arrivals since `is_crowded` was last updated.
    arrivals: Cell<u32>,
    is_crowded: Cell<bool>,
    /// The keys of the requests that were read but have not run, at most one per connection.
    expected: RefCell<Vec<Place>>,
    spare: RefCell<Vec<Vec<u8>>>,
    /// Sum of the spare buffers' capacities.
    spare_bytes: Cell<usize>,
}

impl Round {
    /// Counts a read that returned requests.
    pub(super) fn note_arrival(&self) {
        self.arrivals.update(|arrivals| (arrivals + 1) % ARRIVALS);
        if self.arrivals.get() == 0 {
            self.is_crowded.set(POLLS.take().saturating_mul(CROWD) <= ARRIVALS);
        }
    }

    /// Whether a request or reply of this size waits for the round.
    pub(super) fn holds(&self, bytes: usize) -> bool {
        self.is_crowded.get() && bytes <= COPIED_BYTES_MAX
    }

    /// An empty buffer for data that waits for the next step.
    pub(super) fn buffer(&self) -> Vec<u8> {
        let Some(buffer) = self.spare.borrow_mut().pop() else { return Vec::with_capacity(BUFFER_BYTES_MIN) };
        self.spare_bytes.update(|bytes| bytes - buffer.capacity());
        buffer
    }

    /// Returns a buffer to the pool, unless it is too large or the pool is full.
    pub(super) fn give_back(&self, mut buffer: Vec<u8>) {
        let bytes = self.spare_bytes.get() + buffer.capacity();
        if (BUFFER_BYTES_MIN..=BUFFER_BYTES_MAX).contains(&buffer.capacity()) && bytes <= SPARE_BYTES_MAX {
            buffer.clear();
            self.spare.borrow_mut().push(buffer);
            self.spare_bytes.set(bytes);
        }
    }

    /// Records a key that this round is likely to access.
    pub(super) fn expect(&self, place: Place) {
        self.expected.borrow_mut().push(place);
    }

    /// Prefetches the entries of the expected keys.
    pub(super) fn look_ahead(&self, registry: &Registry) {
        let mut expected = self.expected.borrow_mut();
        if expected.len() > 1 {
            expected.chunks(ahead::TOGETHER).for_each(|places| ahead::expect(registry, places));
        }
        expected.clear();
    }
}

/// Lets the thread's other ready connections take their step first.
pub(super) async fn yield_to_round() {
    let mut has_waited = false;
    // Unlike `yield_now`, this does not poll the sockets.
    poll_fn(|cx| {
        if std::mem::replace(&mut has_waited, true) {
            return Poll::Ready(());
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

#[cfg(test)]
impl Round {
    /// Simulates `arrivals` per poll for one whole averaging period.
    pub(super) fn find(&self, arrivals: u32) {
        for arrival in 0..ARRIVALS {
            if arrival % arrivals == 0 {
                note_poll();
            }
            self.note_arrival();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rounds_are_used_while_polls_find_many_arrivals() {
        let round = Round::default();
        assert!(!round.holds(1));
        for (found, holds) in [(1, false), (CROWD, true), (200, true), (CROWD - 1, false)] {
            round.find(found);
            assert_eq!(round.holds(COPIED_BYTES_MAX), holds, "{found} at a time");
            assert!(!round.holds(COPIED_BYTES_MAX + 1));
        }
    }

    #[test]
    fn a_single_backlog_does_not_enable_rounds() {
        let round = Round::default();
        let queued = 200;
        for arrival in 0..2 * ARRIVALS {
            if arrival >= queued {
                note_poll();
            }
            round.note_arrival();
            assert!(!round.holds(1), "after {arrival} arrivals");
        }
    }

    #[test]
    fn a_reused_buffer_is_empty() {
        let round = Round::default();
        let mut buffer = round.buffer();
        buffer.extend_from_slice(&[1; 1000]);
        round.give_back(buffer);
        let again = round.buffer();
        assert!(again.is_empty() && again.capacity() >= 1000);
        assert_eq!(round.spare_bytes.get(), 0);
    }

    #[test]
    fn the_buffer_pool_is_bounded() {
        let round = Round::default();
        round.give_back(Vec::new());
        round.give_back(Vec::with_capacity(BUFFER_BYTES_MAX + 1));
        assert!(round.spare.borrow().is_empty());
        (0..1000).for_each(|_| round.give_back(Vec::with_capacity(1024)));
        assert_eq!(round.spare.borrow().iter().map(Vec::capacity).sum::<usize>(), SPARE_BYTES_MAX);
    }
}
