//! Statistics of the workload, by key, pattern, queue and client. `diagnosis` turns them into reports and findings.
//!
//! Commands update them, so they are sampled and bounded. They know neither stores nor sessions, which own them.

pub mod activity;
pub mod conflicts;
pub mod failures;
pub mod names;
pub mod prediction;
pub mod prefixes;
pub mod queues;
pub mod stampedes;
pub mod traffic;
pub mod usage;
pub mod users;
