//! Leaves the reads after a pipeline's last forwarded write to this node's replica.
//!
//! Those reads must follow the write, so they are forwarded with it unless they wait for its reply. The replica then has
//! the write, and serves them for a fraction of the CPU time. A read that it cannot serve costs another round trip.

use std::task::Context;

use hypercache_client::Session;
use hypercache_command::Command;
use hypercache_command::spec::{Flags, ReadKind};
use hypercache_command::table::table;
use hypercache_protocol::resp::request::KeysAhead;
use tokio::io::{AsyncRead, AsyncWrite};

use crate::Shared;
use crate::connection::{Connection, Progress};

/// Fewer reads do not pay for a second batch.
const READS_MIN: usize = 3;
/// After consecutive failures, a connection skips up to two to this power of its pipelines, less one.
const BACKOFF_POWER_MAX: u8 = 6;

#[derive(Debug, Default)]
pub(super) struct TrailingReads {
    /// The pending input consists of such reads.
    pub(super) are_due: bool,
    /// The consecutive attempts in which a read was forwarded after all.
    failures: u8,
    /// The pipelines that are forwarded whole before the next attempt.
    skips: u8,
}

impl TrailingReads {
    /// Whether the batch ends after `command`, which was forwarded, because `rest` is postponed.
    #[inline(never)]
    pub(super) fn follow(
        &mut self,
        command: &Command,
        rest: &[u8],
        shared: &Shared,
        session: &Session,
    ) -> bool {
        command.spec.flags.has(Flags::WRITE)
            && session.client.tracking.mode().is_none()
            && shared.router.as_ref().is_some_and(|router| router.follows_unsharded(session.store))
            && self.postpone(rest)
    }

    /// Decides whether the requests in `rest` wait for the replies to the forwarded commands before them.
    fn postpone(&mut self, rest: &[u8]) -> bool {
        if !are_all_reads(rest) {
            return false;
        }
        self.are_due = self.skips == 0;
        self.skips = self.skips.saturating_sub(1);
        self.are_due
    }

    /// Records whether the replica has served all postponed reads.
    fn note_outcome(&mut self, were_served: bool) {
        if were_served {
            self.failures = 0;
        } else {
            self.skips = (1 << self.failures) - 1;
            self.failures = BACKOFF_POWER_MAX.min(self.failures + 1);
        }
    }
}

/// Whether the input consists of at least `READS_MIN` complete requests of the kinds that a replica serves.
fn are_all_reads(input: &[u8]) -> bool {
    let (mut names, mut count) = (KeysAhead::new(input, 0), 0);
    let is_read = |command: &Command| matches!(command.read_kind, ReadKind::Access | ReadKind::Inspection);
    while !names.is_at_end() {
        if !names.next().flatten().and_then(|name| table().find(name)).is_some_and(is_read) {
            return false;
        }
        count += 1;
    }
    count >= READS_MIN
}

impl<S: AsyncRead + AsyncWrite + Unpin> Connection<S> {
    /// Runs the postponed reads, if any, so that all replies leave in one write. `next` is what `gather` has returned.
    pub(super) fn run_trailing_reads(&mut self, cx: &mut Context<'_>, next: Progress) -> Progress {
        if !std::mem::take(&mut self.trailing_reads.are_due) || next != Progress::Run {
            return next;
        }
        let progress = self.run_pending(cx, 0);
        self.trailing_reads.note_outcome(progress != Progress::Gathering);
        progress
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GET: &str = "*2\r\n$3\r\nget\r\n$1\r\nk\r\n";

    #[test]
    fn only_enough_complete_reads_are_postponed() {
        let reads = GET.repeat(READS_MIN);
        for (rest, expected) in [
            (reads.clone(), true),
            (format!("{reads}*2\r\n$6\r\nEXISTS\r\n$1\r\nk\r\n"), true),
            (GET.repeat(READS_MIN - 1), false),
            (format!("{reads}*2\r\n$3\r\nDEL\r\n$1\r\nk\r\n"), false),
            (format!("{reads}*2\r\n$5\r\nTOUCH\r\n$1\r\nk\r\n"), false),
            (format!("{reads}GET k\r\n"), false),
            (format!("{reads}*2\r\n"), false),
        ] {
            assert_eq!(TrailingReads::default().postpone(rest.as_bytes()), expected, "{rest:?}");
        }
    }

    #[test]
    fn failures_back_off_until_an_attempt_succeeds() {
        let (mut trailing, reads) = (TrailingReads::default(), GET.repeat(READS_MIN));
        let mut skips_after = |were_served| {
            trailing.note_outcome(were_served);
            (0..100).take_while(|_| !trailing.postpone(reads.as_bytes())).count()
        };
        assert_eq!([false; 8].map(&mut skips_after), [0, 1, 3, 7, 15, 31, 63, 63]);
        assert_eq!([true, false, false].map(skips_after), [0, 0, 1]);
    }
}
