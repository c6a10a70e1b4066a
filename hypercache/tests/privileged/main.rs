//! Tests that need root, for memory cgroups and small file systems.

#![expect(clippy::unwrap_used, reason = "a panic in a helper fails the test that called it")]

#[path = "../support/mod.rs"]
pub mod support;

#[cfg(target_os = "linux")]
mod crashes;
#[cfg(target_os = "linux")]
mod faults;
#[cfg(target_os = "linux")]
mod import;
#[cfg(target_os = "linux")]
mod memory;
mod redis_conf;
#[cfg(target_os = "linux")]
mod scheduled_backups;
