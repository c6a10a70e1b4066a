//! Running totals over all clients, so that `INFO` visits none of them.

use std::sync::atomic::Ordering::Relaxed;

use hypercache_command::args::float;
use hypercache_command::context::wait::Unserved;
use hypercache_command::spec::{Flags, NodeCommand, Run, Timeout};

use crate::Client;
use crate::limits::ClientPool;
use crate::parked::Parked;

/// A total over the registered clients that are not being closed.
#[derive(Debug, Clone, Copy)]
pub enum Tally {
    Connected,
    Subscribers,
    Watchers,
    WatchedKeys,
    /// The clients in a blocking command, in `WAIT` or in `WAITAOF`.
    Blocked,
    /// Those of them that have a timeout.
    Timeouts,
    /// The clients in a `WAIT` or `WAITAOF` that runs on this node.
    Waits,
    /// Those in one that has been forwarded.
    ForwardedWaits,
}

pub(crate) const TALLIES: usize = Tally::ForwardedWaits as usize + 1;

impl ClientPool {
    pub fn tally(&self, tally: Tally) -> usize {
        self.tallies[tally as usize].load(Relaxed) as usize
    }
}

impl Client {
    /// Sets this client's share of some totals.
    pub(crate) fn set_shares(&self, new: &[(Tally, usize)]) {
        let Some(shares) = &mut *self.shares.lock() else { return };
        for (at, share) in new.iter().map(|&(tally, share)| (tally as usize, share as u32)) {
            if shares[at] != share {
                let before = std::mem::replace(&mut shares[at], share);
                self.pool.tallies[at].fetch_add(share.wrapping_sub(before), Relaxed);
            }
        }
    }

    /// Takes the client out of all totals for good.
    pub(crate) fn end_shares(&self) {
        let shares = self.shares.lock().take().into_iter().flatten();
        for (total, share) in self.pool.tallies.iter().zip(shares).filter(|(_, share)| *share > 0) {
            total.fetch_sub(share, Relaxed);
        }
    }

    /// Counts the start or the end of a request's wait.
    #[inline]
    pub(crate) fn count_wait(&self, parked: &Parked, begins: bool) {
        let spec = parked.command.spec;
        let is_wait = matches!(spec.run, Run::Node(NodeCommand::Wait | NodeCommand::WaitAof));
        if is_wait || spec.flags.has(Flags::BLOCKING) {
            let is_here = matches!(parked.unserved, Some(Unserved::Zero | Unserved::TwoZeros));
            self.set_shares(&[
                (Tally::Blocked, begins.into()),
                (Tally::Timeouts, (begins && has_timeout(parked)).into()),
                (Tally::Waits, (begins && is_here).into()),
                (Tally::ForwardedWaits, (begins && is_wait && parked.unserved.is_none()).into()),
            ]);
        }
    }
}

/// It reads the arguments, because the deadline of a forwarded command is known only to the leader.
fn has_timeout(parked: &Parked) -> bool {
    let args = parked.args.view();
    // `WAIT` and `WAITAOF` wait for no key, and end with their timeout.
    let timeout =
        parked.command.spec.timeout.unwrap_or(Timeout::Last).position(args).and_then(|at| args.get(at));
    timeout.is_some_and(|timeout| float(timeout).is_ok_and(|timeout| timeout > 0.0))
}
