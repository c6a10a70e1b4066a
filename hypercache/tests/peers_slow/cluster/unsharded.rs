//! The placement and recovery of unsharded stores.

mod against_redis;
mod against_redis_8;
mod against_valkey;
