//! HyperCache: a Redis-compatible cache that explains itself.

pub mod allocator;
mod background;
pub mod cli;
pub mod cluster;
pub mod command;
pub mod config;
pub mod engine;
pub mod http;
pub mod keyspace;
pub mod node;
mod page_cache;
pub mod persistence;
mod prefetch;
pub mod rdb;
pub mod resp;
pub mod script;
pub mod security;
pub mod server;
pub mod store;
pub mod telemetry;
pub mod tls;
pub mod value;
