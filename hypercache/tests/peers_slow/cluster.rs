//! Comparisons that go through a cluster.

mod transfer;
mod unsharded;
