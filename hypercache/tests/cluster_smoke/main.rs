//! The tests of real clusters that CI runs: one or two for each thing that the in-process cluster lacks, such as Raft,
//! gossip and files. Keep them near twenty, and put others in `tests/cluster`.

#![expect(clippy::unwrap_used, reason = "a panic in a helper fails the test that called it")]

#[path = "../support/mod.rs"]
pub mod support;

mod failover;
#[cfg(target_os = "linux")]
mod faults;
mod founding;
mod http_transactions;
mod members;
mod redis_rs;
mod sentinel;
mod split_commands;
mod stops;
mod tips;
mod tls;
mod traces;
mod transfer;
mod unsharded;
mod users;
