//! Helpers and checks that several test targets share. Each module serves the test modules of the same name.
//!
//! A target includes this file as a `pub` module, so that the parts which it does not use cause no warning.

pub mod against_redis;
pub mod bulk;
pub mod causes;
pub mod client_rules;
#[cfg(target_os = "linux")]
pub mod client_tables;
pub mod clock;
pub mod cluster;
pub mod command_telemetry;
pub mod compression;
pub mod compression_reports;
pub mod costs;
pub mod counting;
pub mod crashes;
#[cfg(target_os = "linux")]
pub mod culprits;
pub mod databases;
pub mod diagnosis;
pub mod emitted;
#[cfg(target_os = "linux")]
pub mod faults;
pub mod history;
#[cfg(all(target_os = "linux", not(feature = "portable")))]
pub mod huge_pages;
pub mod import;
pub mod invalidation_order;
pub mod key_privacy;
pub mod memory;
pub mod observe;
pub mod otlp;
pub mod point_in_time;
pub mod protected_prefixes;
pub mod queues;
pub mod redis_conf;
pub mod redis_replication;
pub mod remedies;
pub mod renamed_commands;
#[cfg(target_os = "linux")]
pub mod reservations;
pub mod scans;
pub mod scheduled_backups;
pub mod scripts;
pub mod search;
pub mod search_access;
pub mod search_aggregations;
pub mod search_definitions;
pub mod store_compression;
pub mod streams;
pub mod telemetry;
pub mod terminal;
pub mod zones;
