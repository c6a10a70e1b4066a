//! The real binary as its users meet it: processes, sockets, signals, files.

#![expect(clippy::unwrap_used, reason = "an expectation that fails here ends the test that relied on it")]

#[expect(dead_code, reason = "the tests of telemetry alone use the rest")]
#[path = "../telemetry_support/mod.rs"]
mod telemetry_support;

mod acl;
mod against_redis;
mod against_redis_8;
mod against_valkey;
mod backup;
mod blocking;
mod client;
mod clock;
mod cluster;
mod commands;
mod costs;
mod counting;
mod databases;
mod emitted;
mod everything;
mod eviction;
mod filters;
mod guard;
mod hostile;
mod huge_pages;
mod import;
mod insight;
mod lifecycle;
mod limits;
mod memory;
mod observe;
mod otlp;
mod persistence;
mod process;
mod protocol;
mod pubsub;
mod redis_replication;
mod released;
mod repair;
mod reservations;
mod scripts;
mod sessions;
mod stores;
mod strangers;
mod telemetry;
mod tls;
mod told;
mod tracking;
mod transactions;
mod version;
mod why;

use hypercache::tls::fixture as certificates;
