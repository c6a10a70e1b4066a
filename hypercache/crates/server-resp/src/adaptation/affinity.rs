//! Swaps connections between threads, so that those whose packets arrive on the same CPU share a thread. Time is
//! counted in samples.
//!
//! The scheduler moves a thread to the CPU that always wakes it, where its sockets are in the cache. That CPU serves a
//! network card queue or runs a client (`SO_INCOMING_CPU` in `socket(7)`, `Documentation/networking/scaling.rst`).
//! Connections are only swapped one for one, so every thread keeps its share even if all packets arrive on one CPU.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use crate::adaptation::usage::Usage;
use crate::assignments::{CpuReport, Moves};

/// The most swaps per sample. Each costs two threads some tens of microseconds.
const SWAPS_PER_SAMPLE: usize = 32;
/// The burst limit of swaps, and its refill per sample. Clients that keep changing CPUs are not worth following.
const ALLOWANCE: (usize, usize) = (512, 2);
/// The load is uneven if one thread runs for the first share of the time, while another is runnable for less than the
/// second.
const UNEVEN: (f64, f64) = (0.85, 0.6);
/// Swaps are undone after this many consecutive samples with an uneven load.
const STREAK_MAX: u32 = 3;
/// Swapping then pauses for this many samples, or until the load ends.
const PAUSE_SAMPLES: u32 = 600;

/// The decision after a sample.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Decision {
    Leave,
    /// Move these connections, and have all report their incoming CPU again.
    Swap(Moves),
    /// Return all connections to their round-robin threads.
    Undo,
}

#[derive(Debug, Default)]
pub(super) struct Affinity {
    has_swapped: bool,
    /// The used part of `ALLOWANCE`.
    spent: usize,
    streak: u32,
    pause: u32,
}

impl Affinity {
    /// Processes a sample, and the connections' reports since the last one.
    pub(super) fn step(&mut self, usage: Usage, reports: &[CpuReport]) -> Decision {
        self.spent = self.spent.saturating_sub(ALLOWANCE.1);
        self.pause = if usage.is_busy() { self.pause.saturating_sub(1) } else { 0 };
        let is_uneven = usage.most_running >= UNEVEN.0 && usage.least_wanted < UNEVEN.1;
        self.streak = if is_uneven && self.has_swapped { self.streak + 1 } else { 0 };
        if self.streak >= STREAK_MAX {
            self.forget_swaps();
            self.pause = PAUSE_SAMPLES;
            return Decision::Undo;
        }
        if is_uneven || self.pause > 0 || !usage.is_busy() {
            return Decision::Leave;
        }
        let moves = swaps(reports, SWAPS_PER_SAMPLE.min(ALLOWANCE.0 - self.spent));
        self.spent += moves.len() / 2;
        self.has_swapped |= !moves.is_empty();
        Decision::Swap(moves)
    }

    /// Records that all swaps were undone.
    pub(super) fn forget_swaps(&mut self) {
        self.has_swapped = false;
    }
}

/// Finds up to `max` pairs of connections that belong on each other's thread.
fn swaps(reports: &[CpuReport], max: usize) -> Moves {
    let owners = owners(reports);
    let (mut offers, mut moves) = (BTreeMap::<_, Vec<_>>::new(), Moves::new());
    for &CpuReport { connection, thread, cpu } in reports {
        if moves.len() >= 2 * max {
            break;
        }
        let Some(&owner) = owners.get(&cpu).filter(|&&owner| owner != thread) else { continue };
        match offers.get_mut(&(owner, thread)).and_then(Vec::pop) {
            Some(other) => moves.extend([(connection, owner), (other, thread)]),
            None => offers.entry((thread, owner)).or_default().push(connection),
        }
    }
    moves
}

/// Assigns each CPU to the thread that already has most of its connections, without giving any thread more than its
/// share of CPUs.
fn owners(reports: &[CpuReport]) -> BTreeMap<usize, usize> {
    let mut counts = BTreeMap::<_, usize>::new();
    for report in reports {
        *counts.entry((report.cpu, report.thread)).or_default() += 1;
    }
    let mut owned: BTreeMap<_, usize> = counts.keys().map(|&(_, thread)| (thread, 0)).collect();
    let mut counts = Vec::from_iter(counts);
    let cpus = counts.chunk_by(|((one, _), _), ((other, _), _)| one == other).count();
    let share = cpus.div_ceil(owned.len().max(1));
    counts.sort_by_key(|&(_, count)| Reverse(count));
    let mut owners = BTreeMap::new();
    for ((cpu, thread), _) in counts {
        let owned = owned.entry(thread).or_default();
        if *owned < share && !owners.contains_key(&cpu) {
            owners.insert(cpu, thread);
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

    /// Assigns connections with these CPUs to the threads round-robin.
    fn round_robin(threads: usize, cpus: impl IntoIterator<Item = usize>) -> Vec<CpuReport> {
        let report = |(connection, cpu)| CpuReport { connection, thread: connection % threads, cpu };
        cpus.into_iter().enumerate().map(report).collect()
    }

    /// Swaps until nothing moves.
    fn settle(reports: &mut [CpuReport]) {
        for _ in 0..100 {
            let moves = swaps(reports, SWAPS_PER_SAMPLE);
            if moves.is_empty() {
                return;
            }
            moves.into_iter().for_each(|(connection, thread)| reports[connection].thread = thread);
        }
        panic!("the swaps do not converge: {reports:?}");
    }

    fn moved(decision: Decision) -> usize {
        if let Decision::Swap(moves) = decision { moves.len() } else { 0 }
    }

    #[test]
    fn connections_of_one_cpu_end_up_on_one_thread() {
        for (threads, cpus) in [(2, 2), (2, 8), (4, 4), (16, 16)] {
            let mut reports = round_robin(threads, (0..32 * cpus).map(|connection| connection / 32));
            settle(&mut reports);
            assert!(reports.chunks(32).all(|same| same.iter().all(|one| one.thread == same[0].thread)));
        }
    }

    #[test]
    fn nothing_moves_if_all_packets_arrive_on_one_cpu() {
        assert_eq!(swaps(&round_robin(4, [7; 100]), 100), Moves::new());
    }

    proptest! {
        #[test]
        fn swapping_converges_and_preserves_each_threads_count(
            threads in 1..9usize,
            cpus in prop::collection::vec(0..6usize, 0..200),
        ) {
            let mut reports = round_robin(threads, cpus);
            let had = |reports: &[CpuReport]| {
                Vec::from_iter((0..threads).map(|thread| reports.iter().filter(|one| one.thread == thread).count()))
            };
            let before = had(&reports);
            settle(&mut reports);
            prop_assert_eq!(had(&reports), before);
        }
    }

    #[test]
    fn clients_that_never_settle_cost_few_moves() {
        let (mut affinity, mixed) =
            (Affinity::default(), round_robin(2, (0..1000).map(|connection| connection / 500)));
        let moves = Vec::from_iter((0..50).map(|_| moved(affinity.step(EVEN, &mixed))));
        assert_eq!((moves[0], moves[49]), (2 * SWAPS_PER_SAMPLE, 2 * ALLOWANCE.1));
    }

    #[test]
    fn swaps_that_unbalance_the_load_are_undone_until_it_ends() {
        let (mut affinity, mixed) = (Affinity::default(), round_robin(2, [0, 0, 1, 1]));
        (0..10).for_each(|_| {
            assert_eq!(affinity.step(LOPSIDED, &mixed), Decision::Leave, "no swap caused the imbalance")
        });
        assert_eq!(moved(affinity.step(EVEN, &mixed)), 2);
        (1..STREAK_MAX).for_each(|_| assert_eq!(affinity.step(LOPSIDED, &mixed), Decision::Leave));
        assert_eq!(affinity.step(LOPSIDED, &mixed), Decision::Undo);
        (0..100).for_each(|_| assert_eq!(affinity.step(EVEN, &mixed), Decision::Leave));
        assert_eq!(affinity.step(Usage::default(), &mixed), Decision::Leave);
        assert_eq!(moved(affinity.step(EVEN, &mixed)), 2);
    }
}
