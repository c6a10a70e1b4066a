//! The WAL record and the replication entries that must be acknowledged before a reply is sent.

use hypercache_command::Command;
use hypercache_command::spec::Flags;
use hypercache_config::{Fsync, PlacementGroup};
use hypercache_persistence_files::log::Sequence;
use hypercache_store::streams::Awaited;
use smallvec::SmallVec;

/// The positions that a reply waits for.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PendingCommit {
    /// The last WAL record to wait for, and the strongest fsync policy that applies.
    pub logged: Option<(Sequence, Fsync)>,
    /// The last entry that replicas must acknowledge, for each partition.
    pub replicated: SmallVec<Awaited, 1>,
    /// The group of the last store whose unsynced writes a command may have read.
    pub read_from: Option<PlacementGroup>,
    /// Whether the reply counts subscribers on other nodes, which the published message may not have reached yet.
    pub has_messages: bool,
    /// Whether the reply confirms a `FLUSHALL`, which stores without a WAL have to save first.
    pub has_flush: bool,
}

impl PendingCommit {
    #[inline]
    pub fn is_nothing(&self) -> bool {
        self.logged.is_none() && self.replicated.is_empty() && !(self.has_messages | self.has_flush)
    }

    /// What the reply to this flush waits for.
    pub fn of_flush(command: &Command) -> Self {
        Self { has_flush: command.spec.flags.has(Flags::EVERY_STORE), ..Self::default() }
    }

    pub fn add_logged(&mut self, sequence: Sequence, fsync: Fsync) {
        let (last, strongest) = self.logged.unwrap_or((0, Fsync::Never));
        self.logged = Some((last.max(sequence), strongest.stronger(fsync)));
    }

    pub fn add_replicated(&mut self, awaited: Awaited) {
        let same = |known: &&mut Awaited| (known.partition, known.term) == (awaited.partition, awaited.term);
        match self.replicated.iter_mut().find(same) {
            Some(known) => known.index = known.index.max(awaited.index),
            None => self.replicated.push(awaited),
        }
    }

    /// Merges `other` into `self`.
    pub fn add(&mut self, other: Self) {
        if let Some((sequence, fsync)) = other.logged {
            self.add_logged(sequence, fsync);
            self.read_from = other.read_from.or(self.read_from);
        }
        self.has_messages |= other.has_messages;
        self.has_flush |= other.has_flush;
        other.replicated.into_iter().for_each(|awaited| self.add_replicated(awaited));
    }
}

#[cfg(test)]
mod tests {
    use hypercache_store::streams::Partition;

    use super::*;

    #[test]
    fn merging_retains_the_latest_positions() {
        let awaited = |number, term, index| Awaited {
            partition: Partition { group: PlacementGroup::sharded(2), number },
            term,
            index,
        };
        let mut due = PendingCommit::default();
        assert!(due.is_nothing());
        due.add_logged(7, Fsync::Never);
        due.add_logged(5, Fsync::Always);
        due.add_replicated(awaited(1, 1, 9));
        due.add_replicated(awaited(1, 1, 4));
        let mut other = PendingCommit::default();
        other.add_replicated(awaited(2, 1, 1));
        other.add_replicated(awaited(1, 2, 10));
        due.add(other);
        assert_eq!(due.logged, Some((7, Fsync::Always)));
        assert_eq!(due.replicated[..], [awaited(1, 1, 9), awaited(2, 1, 1), awaited(1, 2, 10)]);
    }
}
