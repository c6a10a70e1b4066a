//! Passes each command to what runs it: the engine, a transaction, a script, or a handler.
//!
//! The handlers of the commands that applications send with their requests are here: `connection`, `client`, `pubsub` and
//! `transaction`. Everything rarer is in the crate `admin`, behind the trait [`Admin`].

mod admin;
pub mod client;
pub mod connection;
mod dispatcher;
mod handler;
pub mod modules;
mod prepared;
pub mod pubsub;
pub mod read_only;
mod sentinel_port;
mod services;
pub mod transaction;

pub use admin::Admin;
pub use dispatcher::Dispatch;
pub use handler::{Handler, Outcome, ok};
pub use prepared::Prepared;
pub use sentinel_port::SentinelPort;
pub use services::Services;
