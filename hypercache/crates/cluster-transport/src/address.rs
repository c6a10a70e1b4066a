//! How nodes name and reach each other.

use std::fmt;
use std::fmt::Display;

use serde::{Deserialize, Serialize};

/// A node's ID, chosen at random for a new data directory. A node that loses its directory gets a new ID, so it cannot
/// vote twice or be mistaken for the node that made earlier promises.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, derive_more::Display,
)]
pub struct NodeId(pub u32);

/// An advertised address.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Endpoint {
    /// An IP address or a host name.
    pub host: String,
    pub port: u16,
}

impl Display for Endpoint {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.host.contains(':') {
            write!(out, "[{}]:{}", self.host, self.port)
        } else {
            write!(out, "{}:{}", self.host, self.port)
        }
    }
}
