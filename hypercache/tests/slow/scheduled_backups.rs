//! Scheduled backups of a standalone node to a directory. `cluster::transfer` has those of clusters, and buckets.

mod copies;
