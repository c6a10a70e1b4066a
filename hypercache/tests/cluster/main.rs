//! Clusters whose nodes run as separate processes.

#![expect(clippy::unwrap_used, reason = "a panic in a helper fails the test that called it")]

#[path = "../support/mod.rs"]
pub mod support;

mod basics;
mod budgets;
mod bulk;
#[cfg(target_os = "linux")]
mod bulk_work;
mod client_rules;
#[cfg(target_os = "linux")]
mod clocks;
mod compression;
mod compression_reports;
mod copies;
mod counting;
#[cfg(target_os = "linux")]
mod culprits;
mod databases;
mod emitted;
#[cfg(target_os = "linux")]
mod faults;
mod founding;
mod history;
mod identity;
mod invalidation_order;
mod isolation;
mod key_privacy;
mod life_cycle;
mod members;
mod memory;
mod migration;
#[cfg(target_os = "linux")]
mod next_step;
mod outdated;
#[cfg(target_os = "linux")]
mod pipelines;
mod planted_faults;
mod protected_prefixes;
mod queues;
#[cfg(target_os = "linux")]
mod reachability;
mod recovery;
mod recovery_of_stores;
mod redis_replication;
mod refusals;
mod released;
mod remedies;
mod renamed_commands;
#[cfg(target_os = "linux")]
mod replica_reads;
#[cfg(target_os = "linux")]
mod reservations;
mod restarts;
mod roles;
#[cfg(target_os = "linux")]
mod routine;
mod scans;
mod scripts;
mod search;
mod search_access;
mod search_aggregations;
mod search_definitions;
mod sentinel;
mod settings;
mod store_compression;
mod subscribers;
mod text_replies;
mod transfer;
mod unsharded;
#[cfg(target_os = "linux")]
mod unstable_leaders;
mod users;
mod version;
mod views;
#[cfg(target_os = "linux")]
mod wait_aof;
mod zones;
