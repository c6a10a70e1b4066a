//! Tests that need another program, such as `curl` or `redis-cli`, or an address other than loopback.

#![expect(clippy::unwrap_used, reason = "a panic in a helper fails the test that called it")]

#[path = "../support/mod.rs"]
pub mod support;

mod backup;
#[cfg(target_os = "linux")]
mod redis_image;
mod rolling_restart;
mod security;
mod spec_http;
mod telemetry;
mod telemetry_export;
mod tls;
