//! The HTTP API: the data routes of `server-http`, and those for operators, health checks, metrics and the console.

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
#[path = "../../diagnosis-reports/src/tests/sample.rs"]
#[cfg(test)]
mod sample;
pub mod slow_log;
pub mod stats;
mod stores;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use hypercache_cluster::survey::Responder;
use hypercache_server_http::HttpState;

use crate::api::admin::PersistenceStats;
use crate::api::events::RecentEvents;
use crate::api::mrc::Curve;
use crate::api::slow_log::SlowLogs;
use crate::api::stats::NodeStats;

/// Adds the queries behind the HTTP routes.
pub fn register_surveys(responder: Responder, state: &Arc<HttpState>) -> Responder {
    responder
        .with::<NodeStats>(state)
        .with::<SlowLogs>(state)
        .with::<RecentEvents>(state)
        .with::<PersistenceStats>(state)
        .with::<Curve>(state)
}
