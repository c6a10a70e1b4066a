//! Which I/O thread serves a connection: the one whose turn it was, another while that rests, or one that it has traded for.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use parking_lot::Mutex;

use crate::admin::io_threads::IoThreads;

/// Connections that tell where their packets arrive after a revision, which costs each a system call.
const SIGHTINGS_MAX: usize = 1024;

/// By the numbers of seats, the threads that they go to.
pub(super) type Moves = BTreeMap<usize, usize>;

/// The plan of who serves whom. A connection looks at it when it has answered requests and the plan was revised.
#[derive(Debug)]
pub struct Seating {
    /// Its active count changes only while `plan` is locked. The active threads are those with the lowest numbers.
    threads: Arc<IoThreads>,
    /// Changes only while `plan` is locked.
    revision: AtomicU64,
    sightings_wanted: AtomicUsize,
    plan: Mutex<Plan>,
}

#[derive(Debug, Default)]
struct Plan {
    /// The last revision that has undone all trades.
    reset: u64,
    moves: Moves,
    sightings: Vec<Sighting>,
}

/// A connection's place in the plan.
#[derive(Debug, Clone, Copy)]
pub(super) struct Seat {
    /// The number of the thread that is to serve it.
    pub thread: usize,
    /// How many connections were accepted before.
    number: usize,
    revision: u64,
}

/// What a connection that is in use has told.
#[derive(Debug, Clone, Copy)]
pub(super) struct Sighting {
    /// The number of its seat.
    pub seat: usize,
    pub thread: usize,
    /// Where its last packet has arrived.
    pub processor: usize,
}

impl Seating {
    /// A plan for at least one thread.
    pub fn new(threads: Arc<IoThreads>) -> Self {
        Self { threads, revision: 0.into(), sightings_wanted: 0.into(), plan: Mutex::default() }
    }

    /// The seat of a connection before which so many were accepted.
    pub(super) fn seat(&self, number: usize) -> Seat {
        let _plan = self.plan.lock();
        Seat { thread: self.in_turn(number), number, revision: self.revision.load(Relaxed) }
    }

    /// Threads that serve keep their own, and share those of the others.
    fn in_turn(&self, number: usize) -> usize {
        let (total, active) = (self.threads.total(), self.threads.active());
        let (thread, row) = (number % total, number / total);
        if thread < active { thread } else { (thread + row) % active }
    }

    /// Whether a seat has to be renewed.
    #[inline]
    pub(super) fn is_revised(&self, seat: &Seat) -> bool {
        self.revision.load(Relaxed) != seat.revision
    }

    /// Brings a seat up to date; whether it has another thread then. `processor` tells where its packets arrive.
    pub(super) fn renew(&self, seat: &mut Seat, processor: impl FnOnce() -> Option<usize>) -> bool {
        let wanted = self.sightings_wanted.fetch_update(Relaxed, Relaxed, |left| left.checked_sub(1));
        let processor = wanted.ok().and_then(|_| processor());
        let mut plan = self.plan.lock();
        let own = if seat.revision < plan.reset { self.in_turn(seat.number) } else { seat.thread };
        let thread = plan.moves.remove(&seat.number).unwrap_or(own);
        let moves = thread != seat.thread;
        if moves {
            self.threads.count_move();
        }
        plan.sightings.extend(processor.map(|processor| Sighting { seat: seat.number, thread, processor }));
        (seat.thread, seat.revision) = (thread, self.revision.load(Relaxed));
        moves
    }

    /// How many threads serve.
    pub fn active(&self) -> usize {
        self.threads.active()
    }

    /// Has so many threads serve, and undoes all trades.
    pub(super) fn set_active(&self, threads: usize) {
        let mut plan = self.plan.lock();
        self.threads.set_active(threads.clamp(1, self.threads.total()));
        *plan = Plan { reset: self.revision.fetch_add(1, Relaxed) + 1, ..Plan::default() };
    }

    /// Has these connections move, unless they are silent until the next revision, and asks all where their packets arrive.
    pub(super) fn revise(&self, moves: Moves) {
        let mut plan = self.plan.lock();
        plan.moves = moves;
        plan.sightings.clear();
        self.sightings_wanted.store(SIGHTINGS_MAX, Relaxed);
        self.revision.fetch_add(1, Relaxed);
    }

    /// What connections have told since the last revision, each at most once.
    pub(super) fn take_sightings(&self) -> Vec<Sighting> {
        std::mem::take(&mut self.plan.lock().sightings)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn threads_that_serve_keep_their_connections_and_share_the_others() {
        let seating = Seating::new(Arc::new(IoThreads::new(6)));
        for active in 1..=6 {
            seating.set_active(active);
            let mut served = vec![0; active];
            for accepted in 0..360 {
                let thread = seating.seat(accepted).thread;
                assert!(accepted % 6 >= active || thread == accepted % 6);
                served[thread] += 1;
            }
            assert_eq!(served, vec![360 / active; active]);
        }
    }

    #[test]
    fn a_trade_lasts_until_it_is_undone_however_late_that_is_seen() {
        let seating = Seating::new(Arc::new(IoThreads::new(2)));
        let mut seat = seating.seat(0);
        let mut after = |moves: Moves| {
            seating.revise(moves);
            assert!(seating.is_revised(&seat));
            let moves = seating.renew(&mut seat, || None);
            assert!(!seating.is_revised(&seat));
            (moves, seat.thread)
        };
        assert_eq!(after([(0, 1)].into()), (true, 1));
        assert_eq!(after(Moves::new()), (false, 1));
        seating.set_active(2);
        assert_eq!(after(Moves::new()), (true, 0));
        assert_eq!(seating.threads.moved_connections(), 2);
    }

    #[test]
    fn only_so_many_are_asked_where_their_packets_arrive() {
        let (seating, mut asked) = (Seating::new(Arc::new(IoThreads::new(2))), 0);
        seating.revise(Moves::new());
        for number in 0..2 * SIGHTINGS_MAX {
            seating.renew(&mut seating.seat(number), || {
                asked += 1;
                Some(0)
            });
        }
        assert_eq!((asked, seating.take_sightings().len()), (SIGHTINGS_MAX, SIGHTINGS_MAX));
    }
}
