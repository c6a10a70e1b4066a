//! Full nodes at the sizes of the compose file. They need root and a release build, and must run one at a time.

#![expect(clippy::unwrap_used, reason = "a panic in a helper fails the test that called it")]

#[path = "../support/mod.rs"]
pub mod support;

#[cfg(target_os = "linux")]
mod deployment;
#[cfg(target_os = "linux")]
mod growth;
#[cfg(target_os = "linux")]
mod memory;
#[cfg(target_os = "linux")]
mod routine;
#[cfg(target_os = "linux")]
mod scaling;
#[cfg(target_os = "linux")]
mod writes;
