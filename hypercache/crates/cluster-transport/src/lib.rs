//! The node-to-node protocol: identities, handshakes, frames and calls. Replicated and forwarded commands pass through it.

mod address;
pub mod claim;
pub mod host;
pub mod identity;
pub mod lineage;
mod names;
pub mod network;
pub mod peers;
pub mod refusal;
pub mod secret;
pub mod wire;

pub use address::{Endpoint, NodeId};
pub use peers::Peers;
