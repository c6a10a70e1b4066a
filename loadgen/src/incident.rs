//! Scenarios that plant incidents among healthy traffic: one in `scenario`, and a series in `tour`.
//!
//! `services` defines the simulated applications, `traffic` generates their commands, and `connection` sends them.

pub mod connection;
mod names;
pub mod scenario;
pub mod services;
pub mod setup;
pub mod tour;
mod traffic;

use std::fmt;

use serde::Serialize;

/// A problem that `DIAGNOSE` detects.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Incident {
    ExpensiveClient,
    MemoryGrowth,
    MissingTtl,
    PoorHitRatio,
    UnreadKeys,
    HotKey,
    BigValue,
    Stampede,
    NeedsMemory,
    SlowDisk,
    SlowReplica,
    ConnectionChurn,
}

/// The name of the scenario that has the background traffic and no incident.
pub const HEALTHY: &str = "healthy";

/// A scenario's name is this prefix followed by the kind of the finding.
const PREFIX: &str = "incident-";

/// Each scenario's name, incident and description.
pub const ALL: &[(&str, Option<Incident>, &str)] = &[
    (HEALTHY, None, "the background traffic of the incident scenarios, with no incident"),
    ("incident-expensive-client", Some(Incident::ExpensiveClient), "a client repeatedly sorts a long list"),
    ("incident-memory-growth", Some(Incident::MemoryGrowth), "large values with a long TTL accumulate"),
    ("incident-missing-ttl", Some(Incident::MissingTtl), "a client adds keys without a TTL"),
    ("incident-poor-hit-ratio", Some(Incident::PoorHitRatio), "most lookups use a key that is never reused"),
    ("incident-unread-keys", Some(Incident::UnreadKeys), "a client refreshes keys that are never read"),
    ("incident-hot-key", Some(Incident::HotKey), "one key gets most of the reads"),
    ("incident-big-value", Some(Incident::BigValue), "one value is far larger than the others"),
    ("incident-stampede", Some(Incident::Stampede), "many connections recompute a key whenever it expires"),
    ("incident-needs-memory", Some(Incident::NeedsMemory), "a store is too small for its working set"),
    ("incident-slow-disk", Some(Incident::SlowDisk), "steady writes; stall a node's disk during the run"),
    ("incident-slow-replica", Some(Incident::SlowReplica), "steady writes; stall a replica during the run"),
    ("incident-connection-churn", Some(Incident::ConnectionChurn), "a client reconnects for every request"),
];

/// What a culprit's name refers to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum CulpritType {
    Client,
    Pattern,
    Key,
    Store,
    Node,
}

/// The incident that a run plants, in the terms of `DIAGNOSE`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Planted {
    /// The kind of the expected finding.
    pub kind: &'static str,
    pub culprit_type: CulpritType,
    /// The culprit. `None` for a node, because the user chooses which one to stall.
    pub culprit: Option<String>,
    /// The store that the offending service uses.
    pub store: String,
    /// The client name of that service.
    pub client: String,
    /// The pattern of its keys.
    pub pattern: String,
}

impl fmt::Display for Planted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { kind, store, client, pattern, .. } = self;
        let culprit = self.culprit.as_deref().unwrap_or("the node that you stall");
        write!(
            f,
            "planted {kind}: the culprit is {culprit} (store {store}, client {client}, pattern {pattern})"
        )
    }
}
