//! The differential tests: replies, events and files, against Redis 7.0, Redis 8.8 and Valkey 9.1. CI runs them.

#![expect(clippy::unwrap_used, reason = "a panic in a helper fails the test that called it")]

#[path = "../support/mod.rs"]
pub mod support;

mod against_redis;
mod against_redis_8;
mod against_valkey;
mod compression;
mod handshakes;
mod import;
mod redis_conf;
mod renamed_commands;
mod scans;
mod search_definitions;
mod streams;
mod zones;
