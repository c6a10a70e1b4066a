//! HyperCache: a Redis-compatible cache that explains itself.

pub mod cli;
pub mod cluster;
pub mod command;
pub mod engine;
pub mod http;
pub mod node;
pub mod script;
pub mod security;
pub mod server;

pub use hypercache_config as config;
pub use hypercache_data::keyspace;
use hypercache_data::prefetch;
pub use hypercache_data::rdb;
pub use hypercache_data::value;
pub use hypercache_persistence as persistence;
pub use hypercache_protocol::resp;
pub use hypercache_store as store;
pub use hypercache_system::allocator;
use hypercache_system::background;
pub use hypercache_telemetry as telemetry;
pub use hypercache_tls as tls;
