//! Assigns connections to I/O threads: round-robin, unless that thread is inactive or the connection was swapped.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};

use hypercache_session::io_threads::IoThreads;
use parking_lot::Mutex;
use tokio::sync::Notify;

/// The most connections that report their incoming CPU after a revision. Each report costs a system call.
const REPORTS_MAX: usize = 1024;

/// The target thread of each connection to move, by connection number.
pub(super) type Moves = BTreeMap<usize, usize>;

/// The assignment plan. After each batch, a connection consults the plan if the plan has been revised.
#[derive(Debug)]
pub struct Assignments {
    /// The number of active threads changes only while `plan` is locked. The active threads have the lowest numbers.
    threads: Arc<IoThreads>,
    /// Changes only while `plan` is locked.
    revision: AtomicU64,
    reports_wanted: AtomicUsize,
    plan: Mutex<Plan>,
    /// Notified when an assignment is made or renewed.
    consulted: Notify,
}

#[derive(Debug, Default)]
struct Plan {
    /// The last revision that undid all swaps.
    reset: u64,
    moves: Moves,
    reports: Vec<CpuReport>,
}

/// A connection's entry in the plan.
#[derive(Debug, Clone, Copy)]
pub(super) struct Assignment {
    pub thread: usize,
    /// The number of connections accepted before this connection.
    number: usize,
    revision: u64,
}

/// An active connection's report of its thread and incoming CPU.
#[derive(Debug, Clone, Copy)]
pub(super) struct CpuReport {
    /// The connection's number.
    pub connection: usize,
    pub thread: usize,
    /// The CPU on which its last packet arrived.
    pub cpu: usize,
}

impl Assignments {
    /// There must be at least one thread.
    pub fn new(threads: Arc<IoThreads>) -> Self {
        Self {
            threads,
            revision: 0.into(),
            reports_wanted: 0.into(),
            plan: Mutex::default(),
            consulted: Notify::new(),
        }
    }

    /// The assignment of the connection with this number.
    pub(super) fn assign(&self, number: usize) -> Assignment {
        let _plan = self.plan.lock();
        self.consulted.notify_waiters();
        Assignment { thread: self.round_robin(number), number, revision: self.revision.load(Relaxed) }
    }

    /// An active thread retains its own connections. The inactive threads' connections are spread over the active
    /// threads.
    fn round_robin(&self, number: usize) -> usize {
        let (total, active) = (self.threads.total(), self.threads.active());
        let (thread, row) = (number % total, number / total);
        if thread < active { thread } else { (thread + row) % active }
    }

    /// Whether an assignment must be renewed.
    #[inline]
    pub(super) fn is_revised(&self, assignment: &Assignment) -> bool {
        self.revision.load(Relaxed) != assignment.revision
    }

    /// Updates an assignment, and returns whether its thread changed. `cpu` returns the connection's incoming CPU.
    pub(super) fn renew(&self, assignment: &mut Assignment, cpu: impl FnOnce() -> Option<usize>) -> bool {
        let wanted = self.reports_wanted.try_update(Relaxed, Relaxed, |left| left.checked_sub(1));
        let cpu = wanted.ok().and_then(|_| cpu());
        let mut plan = self.plan.lock();
        let own = if assignment.revision < plan.reset {
            self.round_robin(assignment.number)
        } else {
            assignment.thread
        };
        let thread = plan.moves.remove(&assignment.number).unwrap_or(own);
        let moves = thread != assignment.thread;
        if moves {
            self.threads.count_move();
        }
        plan.reports.extend(cpu.map(|cpu| CpuReport { connection: assignment.number, thread, cpu }));
        (assignment.thread, assignment.revision) = (thread, self.revision.load(Relaxed));
        drop(plan);
        self.consulted.notify_waiters();
        moves
    }

    /// Waits until a client connects or completes a batch.
    pub(super) async fn next_activity(&self) {
        let consulted = self.consulted.notified();
        self.revise(Moves::new());
        consulted.await;
    }

    /// The number of active threads.
    pub fn active(&self) -> usize {
        self.threads.active()
    }

    /// Sets the number of active threads, and undoes all swaps.
    pub(super) fn set_active(&self, threads: usize) {
        let mut plan = self.plan.lock();
        self.threads.set_active(threads.clamp(1, self.threads.total()));
        *plan = Plan { reset: self.revision.fetch_add(1, Relaxed) + 1, ..Plan::default() };
    }

    /// Moves these connections, unless they stay idle until the next revision. Also asks the connections to report
    /// their incoming CPU.
    pub(super) fn revise(&self, moves: Moves) {
        let mut plan = self.plan.lock();
        plan.moves = moves;
        plan.reports.clear();
        self.reports_wanted.store(REPORTS_MAX, Relaxed);
        self.revision.fetch_add(1, Relaxed);
    }

    /// The reports since the last revision, at most one per connection.
    pub(super) fn take_reports(&self) -> Vec<CpuReport> {
        std::mem::take(&mut self.plan.lock().reports)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn active_threads_keep_their_connections_and_share_the_rest() {
        let assignments = Assignments::new(Arc::new(IoThreads::new(6)));
        for active in 1..=6 {
            assignments.set_active(active);
            let mut served = vec![0; active];
            for accepted in 0..360 {
                let thread = assignments.assign(accepted).thread;
                assert!(accepted % 6 >= active || thread == accepted % 6);
                served[thread] += 1;
            }
            assert_eq!(served, vec![360 / active; active]);
        }
    }

    #[test]
    fn a_swap_lasts_until_a_reset_even_if_the_reset_is_seen_late() {
        let assignments = Assignments::new(Arc::new(IoThreads::new(2)));
        let mut assignment = assignments.assign(0);
        let mut after = |moves: Moves| {
            assignments.revise(moves);
            assert!(assignments.is_revised(&assignment));
            let moves = assignments.renew(&mut assignment, || None);
            assert!(!assignments.is_revised(&assignment));
            (moves, assignment.thread)
        };
        assert_eq!(after([(0, 1)].into()), (true, 1));
        assert_eq!(after(Moves::new()), (false, 1));
        assignments.set_active(2);
        assert_eq!(after(Moves::new()), (true, 0));
        assert_eq!(assignments.threads.moved_connections(), 2);
    }

    #[test]
    fn a_batch_or_a_new_connection_ends_the_wait_for_activity() {
        let assignments = Assignments::new(Arc::new(IoThreads::new(2)));
        let mut context = std::task::Context::from_waker(std::task::Waker::noop());
        for connects in [false, true] {
            let (mut assignment, mut activity) =
                (assignments.assign(0), std::pin::pin!(assignments.next_activity()));
            assert!(activity.as_mut().poll(&mut context).is_pending() && assignments.is_revised(&assignment));
            if connects {
                assignments.assign(1);
            } else {
                assignments.renew(&mut assignment, || None);
            }
            assert!(activity.poll(&mut context).is_ready());
        }
    }

    #[test]
    fn the_number_of_cpu_reports_is_bounded() {
        let (assignments, mut asked) = (Assignments::new(Arc::new(IoThreads::new(2))), 0);
        assignments.revise(Moves::new());
        for number in 0..2 * REPORTS_MAX {
            assignments.renew(&mut assignments.assign(number), || {
                asked += 1;
                Some(0)
            });
        }
        assert_eq!((asked, assignments.take_reports().len()), (REPORTS_MAX, REPORTS_MAX));
    }
}
