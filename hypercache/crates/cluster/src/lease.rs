//! Leases: a node answers for its keys only while it holds one, and whoever leads the group that agrees grants them.
//!
//! Never two nodes answer for a partition at the same time:
//!
//! - A node counts its lease from when it has sent the request, by its own monotonic clock, and only once it has the map by which the lease
//!   was granted. A request counts for the time at which it was received.
//! - The leader grants a lease up to `length` after the moment since when, as it knows from their answers, most voters have had no other leader.
//!   Voters elect no other one before they have heard nothing for its `cluster.election_timeout`, which is longer (`cluster::raft::vote_guard`). So
//!   all that it has granted is over once another one leads. Only where the leader itself asks for another one they elect that at once, which then
//!   waits as long.
//! - The leader declares a node down only when all that it has granted to it is over, and grants it nothing from before it asks for that until
//!   it knows what came of it. The change names the term in which it leads: if another one has taken over, it is refused.
//! - While a node holds a lease nobody else comes to lead what it leads, unless it has asked for that itself and has ceased to answer before.
//!
//! Clocks may run at speeds that differ by a twentieth. A machine whose clock stands still while it sleeps must not be in a cluster.

pub mod grantor;
pub mod holder;

use std::time::Duration;

use hypercache_config as config;
use serde::Deserialize;
use serde::Serialize;

/// Times that hold for leases in one cluster.
#[derive(Debug, Clone, Copy)]
pub struct Terms {
    /// The longest lease.
    pub length: Duration,
    /// Time between two requests of a node.
    pub renewal: Duration,
    /// How long a node may take to ask somebody who has begun to grant leases for its first one.
    pub grace: Duration,
}

impl Terms {
    /// Those of a configuration.
    pub fn of(config: &config::Cluster) -> Self {
        let silence = config.election_timeout;
        Self { length: silence * 9 / 10, renewal: silence / 5, grace: silence / 2 }
    }
}

/// What a node asks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ask {
    /// Goes up at each start of the node.
    pub process: u64,
    /// Whether it gives back what it has, because it ends.
    pub gives_back: bool,
}

/// A lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant {
    /// How long it lasts from when the request was sent.
    pub nanos: u64,
    /// The version of the map by which it was granted.
    pub map: u64,
}
