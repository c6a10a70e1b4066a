//! The classification of error replies.

use hypercache_telemetry::Fault;

/// Why a command has failed. Clients do not receive it. The numbers are part of the node protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum Cause {
    /// The request was invalid or not allowed.
    Client = 1,
    /// A search query was invalid.
    Query = 2,
    UnknownSubcommand = 3,
    /// The client's address has failed to authenticate too often.
    LockedOut = 4,
    /// A script has called a command that its user may not run.
    DeniedInScript = 5,
    /// A required key does not exist.
    NoSuchKey = 6,
    /// The reply exceeds the size limit.
    ReplyTooLong = 7,
    /// The existing stores do not allow this change of a store.
    Conflict = 8,
    /// A library or a function of this name exists.
    DuplicateFunction = 9,
    /// The keys of one request have different leaders.
    CrossSlot = 10,
    /// A valid request could not be served.
    Server = 11,
    /// The thread is shedding load.
    Overloaded = 12,
    /// The request needs more memory than this node or a replica has free.
    LargeRequest = 13,
    /// The store is at its memory limit and may not evict.
    StoreFull = 14,
    /// The command has run, but the WAL could not be written.
    WalFailure = 15,
    /// A JSON document would be nested too deeply.
    TooDeep = 16,
    /// A temporary client rule refuses the command.
    DeniedByRule = 17,
}

impl Cause {
    const OF_CLIENT: [Self; 12] = [
        Self::Client,
        Self::Query,
        Self::UnknownSubcommand,
        Self::LockedOut,
        Self::DeniedInScript,
        Self::NoSuchKey,
        Self::ReplyTooLong,
        Self::Conflict,
        Self::DuplicateFunction,
        Self::CrossSlot,
        Self::TooDeep,
        Self::DeniedByRule,
    ];
    const OF_SERVER: [Self; 5] =
        [Self::Server, Self::Overloaded, Self::LargeRequest, Self::StoreFull, Self::WalFailure];

    /// The cause with this number, if this build knows it.
    pub fn from_number(number: u64) -> Option<Self> {
        Self::OF_CLIENT.into_iter().chain(Self::OF_SERVER).find(|cause| *cause as u64 == number)
    }

    /// The default for an error code.
    #[inline(always)]
    pub(super) const fn of_prefix(prefix: &str) -> Self {
        match prefix.as_bytes() {
            b"BUSY" | b"CLUSTERDOWN" | b"LOADING" | b"MASTERDOWN" | b"MISCONF" | b"NOREPLICAS" | b"OOM"
            | b"READONLY" | b"TRYAGAIN" => Self::Server,
            _ => Self::Client,
        }
    }

    /// Which side is responsible.
    pub fn fault(self) -> Fault {
        if Self::OF_SERVER.contains(&self) { Fault::Server } else { Fault::Client }
    }
}
