//! Value compression together with limits, restarts, replication and backups.

mod damage;
mod fitting;
#[cfg(target_os = "linux")]
mod process;
