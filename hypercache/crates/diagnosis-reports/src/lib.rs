//! Declares the reports about the workload and its problems, and renders them as lines of text.
//!
//! A report's type gives its JSON, its RESP reply (`resp`) and its OpenAPI schema, in which the comments on its fields
//! are published. The order of the fields is the order in RESP. Times are Unix milliseconds.
//!
//! The methods named `lines` serve the `TEXT` option and the CLI. The first line is the answer, and no line contains a
//! control character.

pub mod client_rules;
pub mod clients;
pub mod comparison;
pub mod coverage;
pub mod filter;
pub mod findings;
pub mod history;
mod names;
mod page;
pub mod prefixes;
pub mod queues;
pub mod resp;
pub mod stores;
mod table;
#[cfg(test)]
mod tests;
pub mod timeline;
pub mod why;
