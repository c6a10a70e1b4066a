//! HyperCache: a Redis-compatible cache that explains itself.

pub mod accounting;
pub mod admin;
pub mod backup;
pub mod cli;
pub mod client;
mod clock;
pub mod command;
mod command_list;
pub mod diagnostics;
pub mod durability;
pub mod engine;
pub mod http;
pub mod migration;
pub mod node;
pub mod pubsub;
pub mod recovery;
pub mod replication;
pub mod routing;
pub mod script;
pub mod security;
pub mod server;
pub mod survey;

pub use hypercache_cluster as cluster;
pub use hypercache_config as config;
pub use hypercache_data::keyspace;
use hypercache_data::prefetch;
pub use hypercache_data::rdb;
pub use hypercache_data::value;
pub use hypercache_persistence as persistence;
pub use hypercache_protocol::budget;
pub use hypercache_protocol::resp;
pub use hypercache_store as store;
pub use hypercache_system::allocator;
use hypercache_system::background;
pub use hypercache_telemetry as telemetry;
pub use hypercache_tls as tls;
