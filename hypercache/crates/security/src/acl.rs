//! Access control lists, with the rules of Redis 7.2 and the database rules of Valkey 9.1.

pub(super) mod absent;
pub mod access;
pub mod account;
mod budgets;
pub mod categories;
pub mod configured;
pub mod fault;
pub mod file;
mod flushing;
mod indexes;
pub mod log;
pub mod password;
mod pattern_index;
pub mod selector;
pub mod stores;
pub mod users;

pub use access::Denial;
pub use account::Account;
pub use fault::Fault;
pub use selector::Selector;
pub use stores::Scope;
pub use users::{User, Users};

#[cfg(test)]
mod model;
