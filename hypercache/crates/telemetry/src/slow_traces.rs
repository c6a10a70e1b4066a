//! Which traces the latest slow commands are part of: that is decided when the slow log has them already.

use crate::commands::CommandRecord;
use crate::own::Reason;
use parking_lot::Mutex;
use std::collections::VecDeque;

/// Commands that are remembered.
const COMMANDS_MAX: usize = 1024;

/// What tells a command from others: the number of its connection, and how many nanoseconds it was executed for.
type Mark = (u64, u64);

/// The commands, the latest last, each with its trace.
#[derive(Debug, Default)]
pub(super) struct SlowTraces {
    kept: Mutex<VecDeque<(Mark, u128)>>,
}

impl SlowTraces {
    /// Notes the trace that a command's span is in, if the command was slow.
    pub(super) fn note(&self, record: &CommandRecord, trace_id: u128) {
        if record.keep.reason == Reason::Slow {
            self.push((record.peer.id, record.execution_ns), trace_id);
        }
    }

    fn push(&self, mark: Mark, trace_id: u128) {
        let mut kept = self.kept.lock();
        if kept.len() == COMMANDS_MAX {
            kept.pop_front();
        }
        kept.push_back((mark, trace_id));
    }

    /// The trace of the latest command with these marks.
    pub(super) fn of(&self, client_id: u64, execution_ns: u64) -> Option<u128> {
        let kept = self.kept.lock();
        kept.iter().rev().find(|(mark, _)| *mark == (client_id, execution_ns)).map(|(_, trace_id)| *trace_id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_latest_commands_are_found_by_their_marks() {
        let traces = SlowTraces::default();
        for at in 0..COMMANDS_MAX as u64 + 1 {
            traces.push((at % 2, at / 2), at.into());
        }
        assert_eq!((traces.of(0, 0), traces.of(1, 0), traces.of(1, 7)), (None, Some(1), Some(15)));
        traces.push((1, 7), 99);
        assert_eq!(traces.of(1, 7), Some(99));
    }
}
