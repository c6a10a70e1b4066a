//! What a Sentinel that monitors this node has seen and requested on its connection.

use std::time::Instant;

use hypercache_config::ServerAddress;

/// The content of `Session::sentinel`.
#[derive(Default)]
pub struct SentinelState {
    /// The primary that the Sentinel has last asked for.
    pub ordered: Option<ServerAddress>,
    /// Whether its last command failed.
    pub has_failed: bool,
    pub expectation: Expectation,
}

/// Whether a reconfiguration is expected.
#[derive(Default)]
pub enum Expectation {
    /// The Sentinel has not seen the link work.
    #[default]
    Unknown,
    /// It has, and the link still works.
    No,
    /// The link to this primary has failed at this time.
    Since(ServerAddress, Instant),
    /// The reconfiguration has come, or is overdue.
    Over,
}
