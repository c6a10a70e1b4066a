//! Backup, restore, import and export between clusters and standalone nodes.

mod failures;
mod large;
#[cfg(target_os = "linux")]
mod merge;
mod offline;
mod one_store;
mod redis_8;
mod room;
mod scheduled;
