//! What every other crate may need: the memory policy and budget, text files, quoting, and the formatting of
//! numbers, tables and charts.
//!
//! The server and the load generator share this crate.

pub mod backoff;
pub mod budget;
pub mod chart;
pub mod epoch;
pub mod human;
pub mod latency;
pub mod memory_policy;
mod named_enum;
pub mod quoting;
pub mod size_class;
pub mod table;
pub mod text_file;
