//! The command table and the data commands.
//!
//! Every command has one table entry next to its handler, in `families` or in `admin`: name, arity, flags,
//! keys and documentation. Validation, ACLs, routing, metrics, `COMMAND` and `docs/reference/commands.md` all
//! read that entry.
//!
//! Data handlers are synchronous and deterministic: they get the time and random numbers from their context.
//! A client, WAL replay and a replica run the same function.

pub mod args;
mod call;
pub mod context;
pub mod error;
pub mod families;
pub mod key_usage;
pub mod names;
pub mod propagate;
#[cfg(test)]
pub(crate) mod properties;
pub mod sampling;
pub mod script_cache;
pub mod search;
pub mod spec;
pub mod syntax;
pub mod table;
#[cfg(test)]
pub mod test_bench;
#[cfg(test)]
pub mod test_commands;
#[cfg(test)]
mod test_model;
pub mod translate;

pub use call::{Call, Execution, Flow};
pub use context::Context;
pub use error::ReplyError;
pub use names::Names;
pub use spec::Spec;
pub use table::Command;

/// A handler's result: either it has written its reply, or it returns an error to send instead.
pub type Outcome = Result<(), ReplyError>;
