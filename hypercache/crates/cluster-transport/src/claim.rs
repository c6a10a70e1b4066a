//! The evidence by which nodes tell processes apart, when a data directory may have been copied.
//!
//! A copy has the ID of the original, so each process also sends a `Claim`, by gossip and in every handshake.

use serde::{Deserialize, Serialize};

use crate::Endpoint;
use crate::lineage::Lineage;

/// A process's evidence that it is the node whose ID it has.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Claim {
    /// Random for each process.
    pub process: u64,
    /// When the process started, in Unix milliseconds.
    pub started: u64,
    /// Its advertised RPC address.
    pub rpc: Endpoint,
    /// Whether its metadata has another address for it.
    pub is_moved: bool,
    /// None until it has metadata.
    pub lineage: Option<Lineage>,
    pub has_lease: bool,
    /// The metadata version at which it first had a lease at its recorded address, or 0.
    pub established: u64,
}

impl Claim {
    /// The claim of a process that has no metadata yet.
    pub fn new(rpc: Endpoint, started: u64) -> Self {
        Self {
            process: rand::random(),
            started,
            rpc,
            is_moved: false,
            lineage: None,
            has_lease: false,
            established: 0,
        }
    }
}

/// This process's claim, and its judgement of the peers' claims.
pub trait Admission: Send {
    fn claim(&self) -> &Claim;

    /// `expected` is the address at which this node would call the peer.
    fn check(&self, peer: &Claim, expected: Option<&Endpoint>) -> Result<(), String>;
}
