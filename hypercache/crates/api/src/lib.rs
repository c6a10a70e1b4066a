//! The HTTP API: the routes of the crate `http`, and those for operators, health checks, metrics and the console.

pub mod admin;
mod backup;
mod bulk;
pub mod cluster;
mod console;
mod diagnosis;
mod events;
pub mod health;
pub mod hot_keys;
pub mod members;
mod metrics;
mod mrc;
mod mutes;
pub mod openapi;
pub mod recover;
pub mod routes;
mod rules;
#[path = "../../report-text/src/tests/sample.rs"]
#[cfg(test)]
mod sample;
pub mod slow_log;
pub mod stats;
mod stores;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use hypercache_cluster::survey::Responder;
use hypercache_http::HttpState;

use crate::admin::PersistenceStats;
use crate::events::RecentEvents;
use crate::mrc::Curve;
use crate::slow_log::SlowLogs;
use crate::stats::NodeStats;

/// Adds the queries behind the HTTP routes.
pub fn register_surveys(responder: Responder, state: &Arc<HttpState>) -> Responder {
    responder
        .with::<NodeStats>(state)
        .with::<SlowLogs>(state)
        .with::<RecentEvents>(state)
        .with::<PersistenceStats>(state)
        .with::<Curve>(state)
}
