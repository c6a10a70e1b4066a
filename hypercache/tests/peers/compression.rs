//! Value compression together with limits, restarts, replication and backups.

mod against_redis;
