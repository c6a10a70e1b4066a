//! Leases. A node serves its partitions only while it holds a lease from the Raft leader.
//!
//! These rules ensure that two nodes never serve a partition at the same time:
//!
//! - A node measures its lease on its own monotonic clock, from when it sent the request. It uses the lease only once
//!   it has the map under which the lease was granted. A client request is checked against the time it was received.
//! - A lease ends at most `length` after the last moment at which a quorum is known to have followed the Raft leader.
//!   Voters elect no other leader for that leader's `cluster.election_timeout`, which is longer (`raft::vote_guard`),
//!   so all leases expire before a successor is elected. A leadership transfer is the exception: the successor is
//!   elected immediately, and waits out that period itself.
//! - The Raft leader marks a node down only after its leases have expired, and grants it none from before the proposal
//!   until the outcome is known. The change carries the leader's term, and is refused if another leader has taken over.
//! - A stopping node ends its lease for good, even one from an earlier leader, and then releases it. The leader of
//!   the term that the release names need not wait: no later process of that node can have a lease from an earlier
//!   term.
//! - While a node holds a lease, no other node takes over its partitions, unless the node has stopped serving them and
//!   requested a handover.
//!
//! Clock rates may differ by 5%. A machine whose clock stops while it is suspended must not be in a cluster.

pub mod grantor;
pub mod holder;

use std::time::Duration;

use hypercache_config as config;
use serde::{Deserialize, Serialize};

/// The lease timing of a cluster.
#[derive(Debug, Clone, Copy)]
pub struct Terms {
    /// The longest lease.
    pub length: Duration,
    /// The longest interval between renewals. A Raft heartbeat in the last third of the interval triggers an early
    /// renewal.
    pub renewal: Duration,
    /// How long a node has to request its first lease from a new grantor.
    pub grace: Duration,
}

impl Terms {
    pub fn of(config: &config::Cluster) -> Self {
        let timeout = config.election_timeout;
        Self { length: timeout * 9 / 10, renewal: timeout / 4, grace: timeout / 2 }
    }
}

/// A lease request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaseRequest {
    /// Increases with each start of the node.
    pub process: u64,
    /// The node is stopping and releases its lease.
    pub gives_back: bool,
    /// The latest Raft term that the node knows, if it releases its lease.
    pub term: Option<u64>,
}

/// A lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant {
    /// The lease's duration, measured from when the request was sent.
    pub nanos: u64,
    /// The version of the map under which it was granted.
    pub map: u64,
}
