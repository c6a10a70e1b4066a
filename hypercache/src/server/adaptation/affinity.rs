//! Which connections trade threads, so that those whose packets arrive on one processor share one. It has no clock: time counts in looks.
//!
//! A thread that is always woken from one processor is drawn there by the scheduler, and finds its sockets in the cache. That processor serves a
//! queue of the network card, or runs a client (`SO_INCOMING_CPU` in `socket(7)`, `Documentation/networking/scaling.rst`). Connections only ever
//! trade, one for one: where all packets arrive on the same processor, all threads keep their share.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use crate::server::adaptation::usage::Usage;
use crate::server::seating::Moves;
use crate::server::seating::Sighting;

/// Most trades of one look; each takes two threads some tens of microseconds.
const TRADES_AT_ONCE: usize = 32;
/// Most trades in a row, and how many each look adds: clients that keep changing processors are not worth following.
const ALLOWANCE: (usize, usize) = (512, 2);
/// Work is uneven where one thread runs for this share of the time, and another wants less than that share.
const UNEVEN: (f64, f64) = (0.85, 0.6);
/// Looks in a row that find it so before the trades are undone.
const DOUBTS_MAX: u32 = 3;
/// Looks without trades after that, unless the load ends.
const PAUSE_LOOKS: u32 = 600;

/// What is to be done after a look.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Leave,
    /// These connections move, and all tell anew where their packets arrive.
    Trade(Moves),
    /// All go back to the threads that they were given in turn.
    Undo,
}

/// What is remembered between looks.
#[derive(Debug, Default)]
pub(super) struct Affinity {
    has_traded: bool,
    /// Of the allowance.
    spent: usize,
    doubts: u32,
    pause: u32,
}

impl Affinity {
    /// Takes a look into account, with what connections have told since the last.
    pub(super) fn step(&mut self, usage: Usage, sightings: &[Sighting]) -> Verdict {
        self.spent = self.spent.saturating_sub(ALLOWANCE.1);
        self.pause = if usage.is_busy() { self.pause.saturating_sub(1) } else { 0 };
        let is_uneven = usage.most_running >= UNEVEN.0 && usage.least_wanted < UNEVEN.1;
        self.doubts = if is_uneven && self.has_traded { self.doubts + 1 } else { 0 };
        if self.doubts >= DOUBTS_MAX {
            self.forget_trades();
            self.pause = PAUSE_LOOKS;
            return Verdict::Undo;
        }
        if is_uneven || self.pause > 0 || !usage.is_busy() {
            return Verdict::Leave;
        }
        let moves = trades(sightings, TRADES_AT_ONCE.min(ALLOWANCE.0 - self.spent));
        self.spent += moves.len() / 2;
        self.has_traded |= !moves.is_empty();
        Verdict::Trade(moves)
    }

    /// Notes that all connections go back.
    pub(super) fn forget_trades(&mut self) {
        self.has_traded = false;
    }
}

/// At most so many pairs of connections, each of which belongs on the other's thread.
fn trades(sightings: &[Sighting], most: usize) -> Moves {
    let owners = owners(sightings);
    let (mut offers, mut moves) = (BTreeMap::<_, Vec<_>>::new(), Moves::new());
    for &Sighting { seat, thread, processor } in sightings {
        if moves.len() >= 2 * most {
            break;
        }
        let Some(&owner) = owners.get(&processor).filter(|&&owner| owner != thread) else { continue };
        match offers.get_mut(&(owner, thread)).and_then(Vec::pop) {
            Some(other) => moves.extend([(seat, owner), (other, thread)]),
            None => offers.entry((thread, owner)).or_default().push(seat),
        }
    }
    moves
}

/// By processor, the thread that has most of its connections already, among those that do not have their share of processors yet.
fn owners(sightings: &[Sighting]) -> BTreeMap<usize, usize> {
    let mut counts = BTreeMap::<_, usize>::new();
    for sighting in sightings {
        *counts.entry((sighting.processor, sighting.thread)).or_default() += 1;
    }
    let mut owned: BTreeMap<_, usize> = counts.keys().map(|&(_, thread)| (thread, 0)).collect();
    let mut counts = Vec::from_iter(counts);
    let processors = counts.chunk_by(|((one, _), _), ((other, _), _)| one == other).count();
    let share = processors.div_ceil(owned.len().max(1));
    counts.sort_by_key(|&(_, count)| Reverse(count));
    let mut owners = BTreeMap::new();
    for ((processor, thread), _) in counts {
        let owned = owned.entry(thread).or_default();
        if *owned < share && !owners.contains_key(&processor) {
            owners.insert(processor, thread);
            *owned += 1;
        }
    }
    owners
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const EVEN: Usage =
        Usage { running: 1.8, waiting: 0.0, idle: None, most_running: 0.9, least_wanted: 0.9 };
    const LOPSIDED: Usage = Usage { running: 1.1, most_running: 1.0, least_wanted: 0.1, ..EVEN };

    /// Connections of these processors, given to so many threads in turn.
    fn in_turn(threads: usize, processors: impl IntoIterator<Item = usize>) -> Vec<Sighting> {
        let sighting = |(seat, processor)| Sighting { seat, thread: seat % threads, processor };
        processors.into_iter().enumerate().map(sighting).collect()
    }

    /// Trades until nothing moves.
    fn settle(sightings: &mut [Sighting]) {
        for _ in 0..100 {
            let moves = trades(sightings, TRADES_AT_ONCE);
            if moves.is_empty() {
                return;
            }
            moves.into_iter().for_each(|(seat, thread)| sightings[seat].thread = thread);
        }
        panic!("they keep moving: {sightings:?}");
    }

    fn moved(verdict: Verdict) -> usize {
        if let Verdict::Trade(moves) = verdict { moves.len() } else { 0 }
    }

    #[test]
    fn connections_of_a_processor_come_together() {
        for (threads, processors) in [(2, 2), (2, 8), (4, 4), (16, 16)] {
            let mut sightings = in_turn(threads, (0..32 * processors).map(|seat| seat / 32));
            settle(&mut sightings);
            assert!(sightings.chunks(32).all(|same| same.iter().all(|one| one.thread == same[0].thread)));
        }
    }

    #[test]
    fn nothing_moves_where_all_packets_arrive_on_one_processor() {
        assert_eq!(trades(&in_turn(4, [7; 100]), 100), Moves::new());
    }

    proptest! {
        #[test]
        fn trading_ends_and_leaves_each_thread_as_many_as_it_had(
            threads in 1..9usize,
            processors in prop::collection::vec(0..6usize, 0..200),
        ) {
            let mut sightings = in_turn(threads, processors);
            let had = |sightings: &[Sighting]| {
                Vec::from_iter((0..threads).map(|thread| sightings.iter().filter(|one| one.thread == thread).count()))
            };
            let before = had(&sightings);
            settle(&mut sightings);
            prop_assert_eq!(had(&sightings), before);
        }
    }

    #[test]
    fn clients_that_never_settle_cost_few_moves() {
        let (mut affinity, mixed) = (Affinity::default(), in_turn(2, (0..1000).map(|seat| seat / 500)));
        let moves = Vec::from_iter((0..50).map(|_| moved(affinity.step(EVEN, &mixed))));
        assert_eq!((moves[0], moves[49]), (2 * TRADES_AT_ONCE, 2 * ALLOWANCE.1));
    }

    #[test]
    fn trades_that_leave_one_thread_all_work_are_undone_until_that_load_ends() {
        let (mut affinity, mixed) = (Affinity::default(), in_turn(2, [0, 0, 1, 1]));
        (0..10).for_each(|_| assert_eq!(affinity.step(LOPSIDED, &mixed), Verdict::Leave, "not by trades"));
        assert_eq!(moved(affinity.step(EVEN, &mixed)), 2);
        (1..DOUBTS_MAX).for_each(|_| assert_eq!(affinity.step(LOPSIDED, &mixed), Verdict::Leave));
        assert_eq!(affinity.step(LOPSIDED, &mixed), Verdict::Undo);
        (0..100).for_each(|_| assert_eq!(affinity.step(EVEN, &mixed), Verdict::Leave));
        assert_eq!(affinity.step(Usage::default(), &mixed), Verdict::Leave);
        assert_eq!(moved(affinity.step(EVEN, &mixed)), 2);
    }
}
