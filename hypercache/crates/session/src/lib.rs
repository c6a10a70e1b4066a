//! Client state: what the node knows about a connection or an HTTP request.
//!
//! A `Session` belongs to the thread that serves the client. Its `Client` is the part that other threads may see, and
//! `Clients` lists them all. Higher crates that attach their own state to a session use a `Slot`.

mod attribution;
pub mod caller;
pub mod deferred;
pub mod hold;
pub mod identity;
pub mod io_threads;
pub mod limits;
pub mod mailbox;
pub mod memory;
pub mod meter;
pub mod monitors;
pub mod overload;
mod pace;
pub mod parked;
pub mod pause;
pub mod pending_commit;
pub mod pubsub;
mod registry;
pub mod rules;
pub mod session;
pub mod settings;
pub mod shard_cleanup;
mod slot;
mod state;
pub mod tally;
pub mod timing;
pub mod topics;
pub mod tracking_mode;
pub mod transaction;
pub mod watch;

// The tests need the admin commands in the table.
#[cfg(test)]
use hypercache_admin as _;
pub use limits::CloseReason;
pub use registry::{Clients, Registration};
pub use session::Session;
pub use slot::Slot;
pub use state::{Activity, Client, Labels, ReplyPath};
