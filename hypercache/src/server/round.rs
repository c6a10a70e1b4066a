//! Where many connections of a thread are ready together, they take their steps together: all read, then all run, then all send.
//!
//! A system call leaves little of the program in the processor's caches. Commands that run one right after the other find it there, and their
//! entries can be brought side by side, as those of a pipeline are. A client with many connections is woken once and finds many replies.
//!
//! But a reply waits then for the reads of those who came later, and of all orders that of arrival lets waits differ least (Kingman, "The effect of
//! queue discipline on waiting time variance", 1962). So a thread that finds few at a time answers each at once.

use std::cell::Cell;
use std::cell::RefCell;
use std::future::poll_fn;
use std::task::Poll;

use crate::command::context::Place;
use crate::command::context::ahead;
use crate::store::Registry;

/// Requests and replies of up to so many bytes wait for the others of their round; longer ones are not worth a copy.
pub(super) const COPIED_BYTES_MAX: usize = 16 * 1024;
/// Memory that a thread keeps for them between rounds.
const SPARE_BYTES_MAX: usize = 256 * 1024;
/// Room of a new buffer: most single requests and replies fit.
const BUFFER_BYTES_MIN: usize = 128;
/// From so many arrivals for each look at the sockets on, on average, rounds are worth their while.
const CROWD: u32 = 4;
/// Arrivals of which that average is taken: more than queue up while a thread is held up once.
const ARRIVALS: u32 = 1024;

thread_local! {
    /// Looks of this thread at its sockets, during the arrivals that are being counted.
    static LOOKS: Cell<u32> = const { Cell::new(0) };
}

/// To be called whenever a thread has had nothing left to do, and has looked at its sockets.
pub(super) fn note_look() {
    LOOKS.set(LOOKS.get().saturating_add(1));
}

/// What the connections of a thread have in common between their steps.
#[derive(Default)]
pub(super) struct Round {
    /// How often requests have arrived since it was last decided whether the thread is crowded.
    arrivals: Cell<u32>,
    is_crowded: Cell<bool>,
    /// Where the keys of requests lie that were read and have yet to run; one for each connection at the most.
    expected: RefCell<Vec<Place>>,
    spare: RefCell<Vec<Vec<u8>>>,
    /// Sum of the spare buffers' capacities.
    spare_bytes: Cell<usize>,
}

impl Round {
    /// Counts that a connection has got requests.
    pub(super) fn note_arrival(&self) {
        self.arrivals.update(|arrivals| (arrivals + 1) % ARRIVALS);
        if self.arrivals.get() == 0 {
            self.is_crowded.set(LOOKS.take().saturating_mul(CROWD) <= ARRIVALS);
        }
    }

    /// Whether requests or replies of so many bytes wait for those of other connections.
    pub(super) fn holds(&self, bytes: usize) -> bool {
        self.is_crowded.get() && bytes <= COPIED_BYTES_MAX
    }

    /// An empty buffer for what waits until the next step.
    pub(super) fn buffer(&self) -> Vec<u8> {
        let Some(buffer) = self.spare.borrow_mut().pop() else { return Vec::with_capacity(BUFFER_BYTES_MIN) };
        self.spare_bytes.update(|bytes| bytes - buffer.capacity());
        buffer
    }

    /// Keeps a buffer for the next who needs one, unless it is large or there are enough.
    pub(super) fn give_back(&self, mut buffer: Vec<u8>) {
        let bytes = self.spare_bytes.get() + buffer.capacity();
        if (BUFFER_BYTES_MIN..=COPIED_BYTES_MAX).contains(&buffer.capacity()) && bytes <= SPARE_BYTES_MAX {
            buffer.clear();
            self.spare.borrow_mut().push(buffer);
            self.spare_bytes.set(bytes);
        }
    }

    /// Notes a key that will likely be asked for in this round.
    pub(super) fn expect(&self, place: Place) {
        self.expected.borrow_mut().push(place);
    }

    /// Has the entries of all such keys brought into the processor's caches.
    pub(super) fn look_ahead(&self, registry: &Registry) {
        let mut expected = self.expected.borrow_mut();
        if expected.len() > 1 {
            expected.chunks(ahead::TOGETHER).for_each(|places| ahead::expect(registry, places));
        }
        expected.clear();
    }
}

/// Lets all other connections of the thread that are ready take their step first.
pub(super) async fn give_way() {
    let mut has_waited = false;
    // Unlike `yield_now` this does not look at the sockets meanwhile.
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
    /// Has its thread find so many arrivals at each look, for as long as it takes to decide by that.
    pub(super) fn find(&self, arrivals: u32) {
        for arrival in 0..ARRIVALS {
            if arrival % arrivals == 0 {
                note_look();
            }
            self.note_arrival();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn there_are_rounds_while_many_are_found_at_a_time() {
        let round = Round::default();
        assert!(!round.holds(1));
        for (found, holds) in [(1, false), (CROWD, true), (200, true), (CROWD - 1, false)] {
            round.find(found);
            assert_eq!(round.holds(COPIED_BYTES_MAX), holds, "{found} at a time");
            assert!(!round.holds(COPIED_BYTES_MAX + 1));
        }
    }

    #[test]
    fn one_queue_is_no_crowd() {
        let round = Round::default();
        let queued = 200;
        for arrival in 0..2 * ARRIVALS {
            if arrival >= queued {
                note_look();
            }
            round.note_arrival();
            assert!(!round.holds(1), "after {arrival} arrivals");
        }
    }

    #[test]
    fn a_buffer_is_used_again_without_what_it_held() {
        let round = Round::default();
        let mut buffer = round.buffer();
        buffer.extend_from_slice(&[1; 1000]);
        round.give_back(buffer);
        let again = round.buffer();
        assert!(again.is_empty() && again.capacity() >= 1000);
        assert_eq!(round.spare_bytes.get(), 0);
    }

    #[test]
    fn what_is_kept_is_bounded() {
        let round = Round::default();
        round.give_back(Vec::new());
        round.give_back(Vec::with_capacity(COPIED_BYTES_MAX + 1));
        assert!(round.spare.borrow().is_empty());
        (0..1000).for_each(|_| round.give_back(Vec::with_capacity(1024)));
        assert_eq!(round.spare.borrow().iter().map(Vec::capacity).sum::<usize>(), SPARE_BYTES_MAX);
    }
}
