//! What operators call: the commands about the node, the HTTP routes with the console (`api`), and `bulk_jobs`.
//!
//! Each file of commands declares its table entries next to their handlers, so a new command changes one file. A new file
//! is also listed in `COMMANDS`. `handler` defines the handler signature and the entry constructors, and `state`
//! defines what handlers can reach.

pub mod acl;
mod administration;
pub mod api;
mod background;
pub mod budgets;
pub mod bulk;
pub mod bulk_jobs;
pub mod certificates;
pub mod client;
pub mod cluster;
pub mod command;
pub mod command_log;
pub mod config;
mod databases;
pub mod debug;
mod delete_documents;
pub mod diagnosis;
#[cfg(test)]
pub mod fixture;
mod handler;
mod help;
pub mod hot_keys;
mod index_permit;
pub mod indexes;
pub mod info;
pub mod latency;
pub mod lolwut;
pub mod memory;
pub mod migrate;
pub mod module;
pub mod monitor;
mod mutes;
pub mod persistence;
pub mod rdb_file;
pub mod redis_replication;
pub mod replication;
mod role;
mod rules;
mod search;
pub mod sentinel;
pub mod server;
pub mod shared_state;
pub mod slow_log;
pub mod source_sentinel;
mod state;
pub mod statistics;
pub mod store;
mod survey;
#[cfg(test)]
mod tests;
mod top_keys;
mod wrapped;

pub use handler::{Context, Handler, Outcome};
use hypercache_command_dispatch::{connection, pubsub, transaction};
pub use state::NodeState;
pub use statistics::Statistics;

/// The table entries of each file.
const COMMANDS: &[&[hypercache_command::Spec]] = &[
    acl::COMMANDS,
    bulk::COMMANDS,
    cluster::COMMANDS,
    client::COMMANDS,
    connection::COMMANDS,
    debug::COMMANDS,
    memory::COMMANDS,
    module::COMMANDS,
    command_log::COMMANDS,
    hot_keys::COMMANDS,
    diagnosis::COMMANDS,
    rules::COMMANDS,
    latency::COMMANDS,
    monitor::COMMANDS,
    slow_log::COMMANDS,
    persistence::COMMANDS,
    pubsub::COMMANDS,
    replication::COMMANDS,
    redis_replication::COMMANDS,
    migrate::COMMANDS,
    command::COMMANDS,
    config::COMMANDS,
    info::COMMANDS,
    lolwut::COMMANDS,
    sentinel::COMMANDS,
    server::COMMANDS,
    indexes::COMMANDS,
    store::COMMANDS,
    transaction::COMMANDS,
];

inventory::submit!(hypercache_command::table::Extension(COMMANDS));
