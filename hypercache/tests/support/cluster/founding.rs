//! Forming a cluster from nodes that have data, and recovering a lost quorum.

pub mod contents;
pub mod quorum;
