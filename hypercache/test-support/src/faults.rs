//! The mechanisms behind a cluster's faults.

pub mod cgroup;
pub mod network;
pub mod shim;
pub mod volume;
