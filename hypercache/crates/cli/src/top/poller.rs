//! Polls a node on a separate thread, so that the keyboard works while a request is pending.

use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender};
use std::time::{Duration, Instant};

use hypercache_admin::api::cluster::ClusterStatus;
use hypercache_admin::api::health::Health;
use hypercache_admin::api::hot_keys::HotKeys;
use hypercache_admin::api::slow_log::SlowCommands;
use hypercache_admin::api::stats::report::Stats;
use hypercache_diagnosis_reports::clients::Clients;
use hypercache_diagnosis_reports::coverage::Coverage;
use hypercache_diagnosis_reports::findings::Diagnosis;
use hypercache_diagnosis_reports::prefixes::Prefixes;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::de::DeserializeOwned;

use crate::cluster::Connection;
use crate::json::Reply;

/// Data that changes slowly is fetched once per this many rounds.
const SLOW_ROUNDS: u32 = 5;

/// The number of rows requested for each list.
const LISTED: u32 = 20;

/// What to poll.
#[derive(Debug, Clone)]
pub struct PollSettings {
    pub connection: Connection,
    /// The only node to show; none shows the cluster.
    pub node: Option<String>,
    /// The store whose hot keys are shown.
    pub store: String,
    /// How hot keys are ranked: `count` or `bytes`.
    pub hot_by: &'static str,
    pub paused: bool,
}

/// The result of one request.
pub enum Update {
    Stats(Result<Box<Stats>, String>),
    /// `/health`, whatever its status.
    Health(Box<Health>),
    HotKeys(Result<(HotKeys, Coverage), String>),
    Slow(Result<(SlowCommands, Coverage), String>),
    Diagnosis(Result<Diagnosis, String>),
    Prefixes(Result<Prefixes, String>),
    Clients(Result<Clients, String>),
    Cluster(Option<Box<ClusterStatus>>),
}

impl PollSettings {
    /// Requests a path, which has a query string, for the selected nodes.
    fn get(&self, path: &str) -> Result<Reply, String> {
        let filter =
            self.node.as_ref().map(|node| format!("&node={}", utf8_percent_encode(node, NON_ALPHANUMERIC)));
        self.connection.ask("GET", &format!("{path}{}", filter.unwrap_or_default()))
    }

    fn report<T: DeserializeOwned>(&self, path: &str) -> Result<T, String> {
        self.get(path)?.read()
    }

    fn covered<T: DeserializeOwned>(&self, path: &str) -> Result<(T, Coverage), String> {
        self.get(path).and_then(|reply| Ok((reply.read()?, reply.read()?)))
    }

    /// Fetches `/stats`, which is polled in every round.
    pub fn stats(&self) -> Update {
        Update::Stats(self.report("/stats?scope=cluster"))
    }

    /// Fetches the other data sequentially, until `emit` returns false.
    pub fn details(&self, mut emit: impl FnMut(Update) -> bool) {
        let Self { connection, store, hot_by, .. } = self;
        let store = utf8_percent_encode(store, NON_ALPHANUMERIC);
        let hot_keys = format!("/api/hotkeys?store={store}&by={hot_by}&count={LISTED}");
        if let Ok(health) = connection.fetch("GET", "/health").and_then(|(_, reply)| reply.read())
            && !emit(Update::Health(health))
        {
            return;
        }
        let _all_sent = emit(Update::HotKeys(self.covered(&hot_keys)))
            && emit(Update::Slow(self.covered(&format!("/api/slowlog?count={LISTED}"))))
            && emit(Update::Diagnosis(self.report("/api/diagnose?")))
            && emit(Update::Prefixes(self.report(&format!("/api/prefixes?count={LISTED}"))))
            && emit(Update::Clients(self.report(&format!("/api/clients?count={LISTED}"))))
            && emit(Update::Cluster(connection.status().ok().map(Box::new)));
    }
}

/// Polls every `interval` until the settings channel closes. New settings take effect immediately.
pub fn poll(
    mut settings: PollSettings,
    interval: Duration,
    settings_tx: &Receiver<PollSettings>,
    updates: &Sender<Update>,
) {
    let mut round = 0;
    loop {
        let began = Instant::now();
        if !settings.paused {
            if updates.send(settings.stats()).is_err() {
                return;
            }
            if round % SLOW_ROUNDS == 0 {
                settings.details(|update| updates.send(update).is_ok());
            }
            round += 1;
        }
        match settings_tx.recv_timeout(interval.saturating_sub(began.elapsed())) {
            Ok(next) => (settings, round) = (next, 0),
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return,
        }
    }
}
