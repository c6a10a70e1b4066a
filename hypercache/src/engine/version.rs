//! What the node calls itself.

/// Our own version.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");
