//! Sends the same commands to a node and to a real server, and compares the replies.
//!
//! The tests in this module use Redis 7.0. `against_redis_8` and `against_valkey` run the same comparisons with the
//! other peers. Redis 8.8 is the reference, and `differences` lists where a peer replies differently.

pub mod encodings;
