//! The RESP protocol, the strings and numbers that it carries, the hash slots of keys, and the memory policy.
//!
//! The server and the load generator share this crate. It does no I/O.

pub mod backoff;
pub mod budget;
pub mod chart;
pub mod epoch;
pub mod latency;
pub mod memory_policy;
mod named_enum;
pub mod number;
pub mod quoting;
pub mod resp;
pub mod size_class;
pub mod slot;
pub mod string;
pub mod table;
