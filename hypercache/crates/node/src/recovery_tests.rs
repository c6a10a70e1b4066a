//! Tests of recovery and replay that run their commands on a whole node.

mod refusals;
mod replay;
mod startup;
mod wal_telemetry;
