//! Backup, restore, import and export between clusters and standalone nodes.

mod against_redis;
