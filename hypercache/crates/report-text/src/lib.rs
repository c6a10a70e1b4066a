//! Renders reports as short lines of text, for the `TEXT` option of the commands and for the CLI.
//!
//! The input is a report's JSON, as the HTTP API returns it, so the ACL rules have already been applied. The report may
//! come from an older node, so any field can be missing. The first line is the answer. No line contains a control
//! character. `now` is the current time in Unix milliseconds.

mod client_rules;
mod clients;
mod comparison;
mod findings;
pub mod format;
mod page;
mod prefixes;
mod queues;
mod table;
#[cfg(test)]
mod tests;
mod timeline;
mod why;

pub use client_rules::rules;
pub use clients::clients;
pub use comparison::{comparison, describe_flow};
pub use findings::{describe_change, findings, kind_and_culprit};
pub use prefixes::prefixes;
pub use queues::queues;
pub use timeline::timeline;
pub use why::why;
