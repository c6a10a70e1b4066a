//! Forwards commands to the node that leads their keys, and runs the commands that other nodes forward.
//!
//! The sending node collects a batch's commands in an `outbox` and encodes them with `protocol`. The `handler` on the
//! leader runs them. A client that watches keys or blocks there has a `remote_session`, which the leader holds in
//! `hosted_sessions`.

mod answer;
pub(super) mod command;
pub(super) mod failure;
pub mod handler;
mod hosted_sessions;
pub(super) mod links;
pub mod memory;
mod origin;
pub mod outbox;
mod ownership;
pub mod protocol;
pub mod remote_session;
mod report;
