//! Lets this node's replica serve the reads at the end of a pipeline, after the leader has answered the commands before them.
//!
//! If the replica cannot serve one of them after all, the pipeline takes a second round trip. The connection then backs off,
//! and forwards such reads with the commands before them.

use hypercache_client::Session;
use hypercache_command::Command;
use hypercache_command::spec::ReadKind;
use hypercache_command::table::Recent;
use hypercache_protocol::resp::request::Parser;

use crate::Shared;

#[derive(Debug, Default)]
pub(super) struct TrailingReads {
    /// Reads wait for the leader's answer, or are running after it.
    pub are_held: bool,
    /// The offset in the batch's input up to which no read is held.
    checked: usize,
    /// How many more pipelines forward their reads.
    skipped: u8,
    /// What `skipped` was set to. It grows if more than about a third of the attempts fail.
    back_off: u8,
}

impl TrailingReads {
    /// Records whether the replica has served all the held reads.
    pub fn end(&mut self, were_served: bool) {
        self.are_held = false;
        if were_served {
            self.back_off -= self.back_off.div_ceil(4);
        } else {
            self.back_off = self.back_off.saturating_mul(2).saturating_add(2);
            self.skipped = self.back_off;
        }
    }

    /// Ends a batch that has forwarded commands.
    pub fn end_batch(&mut self) {
        self.checked = 0;
        self.skipped = self.skipped.saturating_sub(1);
    }

    /// Whether the batch ends before `command`, which follows forwarded commands, because only reads are left in `input`.
    #[inline(never)]
    pub fn hold(
        &mut self,
        command: &Command,
        (parser, input): (&Parser, &[u8]),
        session: &Session,
        shared: &Shared,
    ) -> bool {
        let offset = input.len() - parser.unread(input);
        if !suits_replica(command)
            || self.are_held
            || self.skipped > 0
            || offset <= self.checked
            || session.transaction.is_some()
        {
            return false;
        }
        self.checked = input.len();
        if !shared.settings.replica_reads()
            || !shared.router.as_ref().is_some_and(|router| router.expects_to_serve_reads(session))
        {
            return false;
        }
        let (mut parser, mut recent, rest) =
            (Parser::default(), Recent::of(shared.names.clone()), &input[offset..]);
        let limits = shared.settings.request_limits(session.user.is_some());
        while parser.advance(rest, &limits) == Ok(true) {
            if !suits_replica(recent.resolve(parser.args(rest))) {
                self.checked -= parser.unread(rest);
                return false;
            }
        }
        self.are_held = true;
        true
    }
}

fn suits_replica(command: &Command) -> bool {
    matches!(command.read_kind, ReadKind::Access | ReadKind::Inspection)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// How many of 10,000 pipelines hold their reads, if one in `period` attempts fails.
    fn attempts(period: u32) -> u32 {
        let (mut reads, mut attempts) = (TrailingReads::default(), 0);
        for _ in 0..10_000 {
            let holds = reads.skipped == 0;
            reads.end_batch();
            if holds {
                attempts += 1;
                reads.end(attempts % period != 0);
            }
        }
        attempts
    }

    #[test]
    fn only_frequent_failures_stop_the_attempts() {
        assert!(attempts(1) < 50 && attempts(2) < 100);
        assert!(attempts(10) > 8000);
    }
}
