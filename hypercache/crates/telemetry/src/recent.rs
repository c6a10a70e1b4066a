//! The latest lines of the node and audit streams, kept for whoever asks the node itself.

use crate::line::Stream;
use bytes::Bytes;
use parking_lot::Mutex;
use std::collections::VecDeque;

/// Lines that are kept of each kind.
const LINES_MAX: usize = 256;
/// Bytes that are kept of each kind; a line that is longer is in the log only.
const BYTES_MAX: usize = 256 << 10;

/// What was told after some moment.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RecentLines {
    /// The lines as the log has them, the oldest first.
    pub lines: Vec<Bytes>,
    /// The number of the latest line, of whichever stream; later ones have higher numbers.
    pub last: u64,
}

/// The lines of both streams, in one order. Warnings and errors of the node, the rest of it and the audit stream each have room of their
/// own, so that a flood of one drives out nothing of the others.
#[derive(Debug, Default)]
pub(super) struct Recent {
    kept: Mutex<Kept>,
}

#[derive(Debug, Default)]
struct Kept {
    last: u64,
    node: Ring,
    warnings: Ring,
    audit: Ring,
}

#[derive(Debug, Default)]
struct Ring {
    lines: VecDeque<(u64, Bytes)>,
    bytes: usize,
}

impl Recent {
    /// Keeps a line, which may be a warning or worse; those of commands are too many.
    pub(super) fn push(&self, stream: Stream, warns: bool, line: &Bytes) {
        let mut kept = self.kept.lock();
        let Kept { last, node, warnings, audit } = &mut *kept;
        let ring = match (stream, warns) {
            (Stream::Node, false) => node,
            (Stream::Node, true) => warnings,
            (Stream::Audit, _) => audit,
            (Stream::Command, _) => return,
        };
        *last += 1;
        ring.push(*last, line.clone());
    }

    /// The lines after this number, those of the audit stream only where they are wanted. After a number that is yet to come, all:
    /// whoever has it has it from before the start.
    pub(super) fn after(&self, number: u64, audit: bool) -> RecentLines {
        let kept = self.kept.lock();
        let number = if number > kept.last { 0 } else { number };
        let rings = [Some(&kept.node), Some(&kept.warnings), audit.then_some(&kept.audit)];
        let lines = rings.into_iter().flatten().flat_map(|ring| &ring.lines);
        let mut found: Vec<_> = lines.filter(|(at, _)| *at > number).cloned().collect();
        found.sort_unstable_by_key(|(at, _)| *at);
        RecentLines { lines: found.into_iter().map(|(_, line)| line).collect(), last: kept.last }
    }

    /// Bytes of the lines.
    pub(super) fn held_bytes(&self) -> usize {
        let kept = self.kept.lock();
        kept.node.bytes + kept.warnings.bytes + kept.audit.bytes
    }
}

impl Ring {
    fn push(&mut self, number: u64, line: Bytes) {
        if line.len() > BYTES_MAX {
            return;
        }
        self.bytes += line.len();
        self.lines.push_back((number, line));
        while self.lines.len() > LINES_MAX || self.bytes > BYTES_MAX {
            let Some((_, gone)) = self.lines.pop_front() else { return };
            self.bytes -= gone.len();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn texts(found: &RecentLines) -> Vec<&str> {
        found.lines.iter().map(|line| std::str::from_utf8(line).unwrap()).collect()
    }

    #[test]
    fn lines_come_in_their_order_and_once() {
        let recent = Recent::default();
        for (stream, line) in
            [(Stream::Node, "a"), (Stream::Audit, "b"), (Stream::Command, "c"), (Stream::Node, "d")]
        {
            recent.push(stream, line == "d", &line.into());
        }
        let all = recent.after(0, true);
        assert_eq!((texts(&all), all.last), (vec!["a", "b", "d"], 3));
        assert_eq!(texts(&recent.after(0, false)), ["a", "d"]);
        assert_eq!(texts(&recent.after(1, true)), ["b", "d"]);
        assert_eq!(texts(&recent.after(3, true)), [""; 0]);
        assert_eq!(texts(&recent.after(4, true)), ["a", "b", "d"], "the node has started anew");
    }

    #[test]
    fn a_flood_drives_out_its_own_kind_only() {
        let recent = Recent::default();
        recent.push(Stream::Node, true, &"warning".into());
        recent.push(Stream::Audit, false, &"login".into());
        (0..1000).for_each(|_| recent.push(Stream::Node, false, &"x".into()));
        let all = recent.after(0, true);
        assert_eq!(
            (all.lines.len(), &texts(&all)[..3], all.last),
            (2 + LINES_MAX, &["warning", "login", "x"][..], 1002)
        );
    }

    #[test]
    fn long_lines_do_not_take_more_than_their_room() {
        let recent = Recent::default();
        recent.push(Stream::Node, false, &"short".into());
        recent.push(Stream::Node, false, &vec![b'x'; BYTES_MAX + 1].into());
        assert_eq!(texts(&recent.after(0, false)), ["short"]);
        (0..10).for_each(|_| recent.push(Stream::Node, false, &vec![b'x'; BYTES_MAX / 4].into()));
        assert_eq!((recent.after(0, false).lines.len(), recent.held_bytes()), (4, BYTES_MAX));
    }
}
