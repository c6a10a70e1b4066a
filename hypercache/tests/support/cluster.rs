//! For the tests of clusters.

pub mod founding;
pub mod migration;
#[cfg(target_os = "linux")]
pub mod reachability;
#[cfg(target_os = "linux")]
pub mod routine;
pub mod sentinel;
pub mod settings;
pub mod transfer;
pub mod unsharded;
pub mod users;
