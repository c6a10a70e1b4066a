//! Every test that starts a process or opens a socket. `hypercache_test_support` describes the harness and the tiers.

#![expect(clippy::unwrap_used, reason = "a panic in a helper fails the test that called it")]

mod acl;
mod against_redis;
mod against_redis_8;
mod against_valkey;
mod bad_clients;
mod blocking;
mod bulk;
mod catalogue_coverage;
mod causes;
mod client_rules;
#[cfg(target_os = "linux")]
mod client_tables;
mod clock;
mod cluster;
mod cluster_trace;
mod command_telemetry;
mod commands;
mod comparison;
mod compression;
mod compression_reports;
mod config_cli;
mod costs;
mod counting;
mod crashes;
#[cfg(target_os = "linux")]
mod culprits;
mod data_directories;
mod databases;
mod diagnosis;
mod emitted;
mod eviction;
#[cfg(target_os = "linux")]
mod faults;
mod filters;
mod harness;
mod history;
mod hostile;
mod http_transactions;
mod huge_pages;
mod import;
mod incidents;
mod inputs;
mod invalidation_order;
mod key_privacy;
mod lifecycle;
mod limits;
mod memory;
mod observe;
mod otlp;
mod persistence;
mod protected_prefixes;
mod protocol;
mod public_traces;
mod pubsub;
mod queues;
mod redis_conf;
mod redis_replication;
mod redis_rs;
mod released;
mod renamed_commands;
mod repair;
#[cfg(target_os = "linux")]
mod reservations;
mod scans;
mod scheduled_backups;
mod scripts;
mod search;
mod search_access;
mod search_aggregations;
mod search_definitions;
mod security;
mod sessions;
mod spec_config;
mod startup_errors;
mod store_compression;
mod stores;
mod streams;
mod telemetry;
mod telemetry_export;
mod telemetry_support;
mod terminal;
mod text_files;
mod text_replies;
mod three_nodes;
mod top;
mod tracking;
mod transactions;
mod upgrade;
mod version;
mod why;
mod with_tools;
mod zones;

use hypercache_fixtures::certificates;
