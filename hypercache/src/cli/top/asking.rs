//! Asks a node again and again, on a thread of its own, so that keys work while an answer is awaited.

use std::sync::mpsc::Receiver;
use std::sync::mpsc::RecvTimeoutError;
use std::sync::mpsc::Sender;
use std::time::Duration;
use std::time::Instant;

use percent_encoding::NON_ALPHANUMERIC;
use percent_encoding::utf8_percent_encode;
use serde_json::Value;

use super::readings::Stats;
use crate::cli::cluster::Connection;

/// Rounds between two questions for what changes slowly.
const SLOW_ROUNDS: u32 = 5;

/// Hot keys and slow commands that are asked for.
const LISTED: u32 = 20;

/// Whom to ask for what.
#[derive(Debug, Clone)]
pub struct Order {
    /// The node.
    pub connection: Connection,
    /// The only node to show; none shows the cluster.
    pub node: Option<String>,
    /// Whose hot keys.
    pub store: String,
    /// What makes a key hot: `count` or `bytes`.
    pub hot_by: &'static str,
    /// Whether nothing is asked.
    pub paused: bool,
}

/// An answer, or why there is none.
#[derive(Debug)]
pub enum News {
    /// `/stats`.
    Stats(Result<Box<Stats>, String>),
    /// `/health`, whatever its status.
    Health(Value),
    /// `/api/hotkeys`.
    HotKeys(Result<Value, String>),
    /// `/api/slowlog`.
    Slow(Result<Value, String>),
    /// `/api/diagnose`.
    Diagnosis(Result<Value, String>),
    /// `/api/prefixes`.
    Prefixes(Result<Value, String>),
    /// `/api/clients`.
    Clients(Result<Value, String>),
    /// `/api/cluster`.
    Cluster(Result<Value, String>),
}

impl Order {
    /// Requests a path, which has a query string, for the selected nodes.
    fn get(&self, path: &str) -> Result<Value, String> {
        let filter =
            self.node.as_ref().map(|node| format!("&node={}", utf8_percent_encode(node, NON_ALPHANUMERIC)));
        self.connection.ask("GET", &format!("{path}{}", filter.unwrap_or_default()))
    }

    /// Asks for the figures that change all the time.
    pub fn stats(&self) -> News {
        let stats = self.get("/stats?scope=cluster").and_then(|answer| {
            serde_json::from_value(answer)
                .map_err(|error| format!("unexpected response from /stats: {error}"))
        });
        News::Stats(stats)
    }

    /// Asks for the rest, one after the other, until `tell` wants no more.
    pub fn rest(&self, mut tell: impl FnMut(News) -> bool) {
        let Self { connection, store, hot_by, .. } = self;
        let store = utf8_percent_encode(store, NON_ALPHANUMERIC);
        let hot_keys = format!("/api/hotkeys?store={store}&by={hot_by}&count={LISTED}");
        if let Ok((_, health)) = connection.fetch("GET", "/health")
            && !tell(News::Health(health))
        {
            return;
        }
        let _all_told = tell(News::HotKeys(self.get(&hot_keys)))
            && tell(News::Slow(self.get(&format!("/api/slowlog?count={LISTED}"))))
            && tell(News::Diagnosis(self.get("/api/diagnose?")))
            && tell(News::Prefixes(self.get(&format!("/api/prefixes?count={LISTED}"))))
            && tell(News::Clients(self.get(&format!("/api/clients?count={LISTED}"))))
            && tell(News::Cluster(connection.ask("GET", "/api/cluster")));
    }
}

/// Asks as ordered, in rounds of this length, until there are no more orders; a new one is followed at once.
pub fn ask_again(mut order: Order, interval: Duration, orders: &Receiver<Order>, news: &Sender<News>) {
    let mut round = 0;
    loop {
        let began = Instant::now();
        if !order.paused {
            if news.send(order.stats()).is_err() {
                return;
            }
            if round % SLOW_ROUNDS == 0 {
                order.rest(|told| news.send(told).is_ok());
            }
            round += 1;
        }
        match orders.recv_timeout(interval.saturating_sub(began.elapsed())) {
            Ok(next) => (order, round) = (next, 0),
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return,
        }
    }
}
