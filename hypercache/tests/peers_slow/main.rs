//! Replication, migration and the long comparisons with Redis 7.0, Redis 8.8 and Valkey 9.1.

#![expect(clippy::unwrap_used, reason = "a panic in a helper fails the test that called it")]

#[path = "../support/mod.rs"]
pub mod support;

mod against_redis;
mod against_redis_8;
mod against_valkey;
mod cluster;
mod import;
mod redis_replication;
