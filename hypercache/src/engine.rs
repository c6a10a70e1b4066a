//! The `engine` crate.

pub use hypercache_client as client;
pub use hypercache_client::{Session, identity, parked};
pub use hypercache_command::{Call, Flow};
pub use hypercache_engine::*;
