//! Whether a failed command has run. Retries depend on this, and never on an error's text, which a script can choose.

/// Why a command has not run. It has had no effect, so it can be sent again. The numbers are part of the node protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum NotRun {
    /// This node does not lead the command's keys, or not yet.
    LeaderChanging = 1,
    /// The command was blocked when this node stopped leading its keys.
    Unblocked = 2,
    /// The node is loading its data.
    Loading = 3,
    /// A partition that the command needs has no leader, or this node has no lease.
    NoLeader = 4,
    /// The command has not reached the leader.
    Unreachable = 5,
    /// The client no longer waits for the command.
    Withdrawn = 6,
    /// The command must wait for something that ends by itself, such as a pause or an earlier part of its batch.
    Delayed = 7,
}

impl NotRun {
    const ALL: [Self; 7] = [
        Self::LeaderChanging,
        Self::Unblocked,
        Self::Loading,
        Self::NoLeader,
        Self::Unreachable,
        Self::Withdrawn,
        Self::Delayed,
    ];

    /// The reason with this number, if this build knows it.
    pub fn from_number(number: u64) -> Option<Self> {
        Self::ALL.into_iter().find(|reason| *reason as u64 == number)
    }
}

/// Why a command has not run on a thread that serves other clients too. It runs later, and its client gets no error.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Postponed {
    /// It may take long.
    Long,
    /// It would have to wait long for a lock.
    Locked,
}

/// What an error means for another attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    /// The error is the command's result.
    Final,
    NotRun(NotRun),
    Postponed(Postponed),
    /// The command may or may not have run, or its write may be lost.
    Unknown,
}
