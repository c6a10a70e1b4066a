//! The HTTP API: the routes of the crate `http`, and those for operators, health checks, metrics and the console.

mod admin;
mod backup;
mod bulk;
mod cluster;
mod console;
mod diagnosis;
mod events;
mod health;
mod history;
mod hot_keys;
mod members;
mod metrics;
mod mrc;
mod mutes;
pub mod openapi;
mod queues;
mod recover;
pub mod routes;
mod rules;
mod slow_log;
mod stats;
mod stores;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use hypercache_cluster::survey::Responder;
use hypercache_http::HttpState;

use crate::admin::PersistenceStats;
use crate::events::RecentEvents;
use crate::mrc::Curve;
use crate::slow_log::SlowCommands;
use crate::stats::NodeStats;

/// Adds the queries behind the HTTP routes.
pub fn register_surveys(responder: Responder, state: &Arc<HttpState>) -> Responder {
    responder
        .with::<NodeStats>(state)
        .with::<SlowCommands>(state)
        .with::<RecentEvents>(state)
        .with::<PersistenceStats>(state)
        .with::<Curve>(state)
}
