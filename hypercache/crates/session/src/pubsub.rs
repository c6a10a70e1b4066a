//! Messages that clients receive without asking: Pub/Sub, keyspace notifications and client-side caching invalidations.

pub mod audience;
pub mod broker;
pub mod journal;
pub mod mirror;
pub mod missed;
pub mod notifications;
mod prefixes;
pub mod relay;
pub mod tracking;

pub use broker::Broker;
pub use notifications::Notifier;
