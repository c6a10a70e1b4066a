//! `WHY`.

use hypercache_base::human::{bytes, count, span, when};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::names::{join, name, or_empty, prefixed, unless_default};
use crate::page::Page;

const LINES_MAX: usize = 8;
/// Of a longer key, only this many bytes at each end are read.
const KEY_END_BYTES: usize = 256;

/// The fields from `type` to `hits` are null unless the key exists.
#[derive(Serialize, Deserialize, ToSchema)]
pub struct Life {
    /// `present`, `deleted`, `expired`, `evicted` or `never_seen`.
    pub state: String,
    #[serde(rename = "type")]
    pub kind: Option<String>,
    pub encoding: Option<String>,
    pub size_bytes: Option<u64>,
    pub ttl_ms: Option<u64>,
    pub age_seconds: Option<u64>,
    pub idle_seconds: Option<u64>,
    pub hits: Option<u16>,
    pub written_at: Option<u64>,
    pub written_by: Option<Author>,
    pub left_at: Option<u64>,
    pub policy: String,
    pub limit_bytes: u64,
    pub flushed: Option<Flush>,
    /// The newest first.
    pub events: Vec<Event>,
    /// The size without compression, if the value is compressed.
    pub uncompressed_bytes: Option<u64>,
}

#[derive(Serialize, Deserialize, ToSchema)]
pub struct Author {
    /// `resp`, `http`, `script`, `bulk` or `replication`.
    pub via: String,
    /// The id of the bulk job.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub job: Option<String>,
    pub trace_id: Option<String>,
    /// Only an unrestricted user sees it.
    #[serde(flatten)]
    pub identity: Option<Identity>,
}

#[derive(Serialize, Deserialize, ToSchema)]
pub struct Identity {
    pub client: u64,
    pub name: Option<String>,
    pub address: String,
    pub user: Option<String>,
}

#[derive(Serialize, Deserialize, ToSchema)]
pub struct Flush {
    pub at: u64,
    pub by: Option<Author>,
}

#[derive(Serialize, Deserialize, ToSchema)]
pub struct Event {
    /// `created`, `overwritten`, `changed`, `ttl_changed`, `deleted`, `expired` or `evicted`.
    pub event: String,
    pub at: u64,
    pub by: Option<Author>,
    pub size_bytes: u64,
    /// For a removal, the TTL that the key had left.
    pub ttl_ms: Option<u64>,
    /// Only a removal has it.
    #[serde(flatten)]
    pub usage: Option<Usage>,
}

#[derive(Serialize, Deserialize, ToSchema)]
pub struct Usage {
    pub age_seconds: u64,
    pub idle_seconds: u64,
    pub hits: u16,
}

impl Life {
    /// Returns at most eight lines.
    pub fn lines(&self, key: &[u8], now: u64) -> Vec<String> {
        let ends = key.split_at_checked(KEY_END_BYTES).map_or_else(
            || key.to_vec(),
            |(start, rest)| [start, &rest[rest.len().saturating_sub(KEY_END_BYTES)..]].concat(),
        );
        let key = format!("\"{}\"", name(ends));
        let mut page = Page::default();
        let mut history = &self.events[..];
        match (self.state.as_str(), history, &self.flushed) {
            ("present", ..) => self.present(&mut page, &key, now),
            ("never_seen", ..) => self.never_seen(&mut page, &key, now),
            (_, [removal, earlier @ ..], _) if removal.is_removal() => {
                self.removed(&mut page, &key, removal, now);
                history = earlier;
            }
            (_, [newest, ..], Some(flush)) if flush.at >= newest.at => {
                page.line(&format!("{key} was deleted {}, when the store was flushed.", when(flush.at, now)));
                field(&mut page, "Client:", &client(flush.by.as_ref()));
                add_trace(&mut page, flush.by.as_ref());
            }
            (state, ..) => {
                page.line(&format!("{key} {}.", fate(state)));
                self.add_limit(&mut page, state);
                page.line("The store's key journal has no record of the time or the client.");
            }
        }
        add_history(&mut page, history, now);
        page.0
    }

    fn present(&self, page: &mut Page, key: &str, now: u64) {
        let ttl = self.ttl_ms.map_or("has no TTL".to_owned(), |ttl| format!("expires in {}", span(ttl)));
        page.line(&format!("{key} exists and {ttl}."));
        let storage = match self.uncompressed_bytes {
            Some(plain) => format!("compressed from {}", bytes(plain as f64)),
            None => format!("{} encoding", or_empty(&self.encoding)),
        };
        let size = bytes(self.size_bytes.unwrap_or(0) as f64);
        field(page, "Value:", &format!("{}, {size} in memory, {storage}", or_empty(&self.kind)));
        if let (Some(age_seconds), Some(idle_seconds), Some(hits)) =
            (self.age_seconds, self.idle_seconds, self.hits)
        {
            field(page, "Reads:", &reads(&Usage { age_seconds, idle_seconds, hits }));
        }
        add_trace(page, self.written_by.as_ref());
        if let Some(at) = self.written_at.filter(|_| !self.events.iter().any(Event::is_write)) {
            field(
                page,
                "Written:",
                &format!("{}; the key journal has no record of the client", when(at, now)),
            );
        }
    }

    fn never_seen(&self, page: &mut Page, key: &str, now: u64) {
        page.line(&format!("{key} does not exist, and this store has no record of it."));
        page.line("It was never written here, or was removed too long ago or before a restart.");
        if let Some(Flush { at, by }) = &self.flushed {
            let by = prefixed(" by ", &client(by.as_ref()));
            page.line(&format!("The store was flushed {}{by}.", when(*at, now)));
        }
    }

    fn removed(&self, page: &mut Page, key: &str, removal: &Event, now: u64) {
        let reason = match removal.event.as_str() {
            "evicted" => " to free memory".to_owned(),
            "expired" if removal.ttl_ms.is_none() => " with its last field".to_owned(),
            "expired" => String::new(),
            _ => removal.origin(),
        };
        page.line(&format!("{key} {} {}{reason}.", fate(&removal.event), when(removal.at, now)));
        self.add_limit(page, &removal.event);
        let left =
            removal.ttl_ms.filter(|ttl| *ttl > 0).map(|ttl| format!(", {} of its TTL left", span(ttl)));
        let size = bytes(removal.size_bytes as f64);
        field(page, "Value:", &format!("{size} in memory{}", left.unwrap_or_default()));
        field(page, "Reads:", &removal.usage.as_ref().map(reads).unwrap_or_default());
        add_trace(page, removal.by.as_ref());
    }

    /// Adds the policy and the limit, if the key was evicted.
    fn add_limit(&self, page: &mut Page, state: &str) {
        let limit = match self.limit_bytes {
            _ if state != "evicted" => return,
            0 => "; the node's memory limit applies".to_owned(),
            limit => format!(", memory limit {}", bytes(limit as f64)),
        };
        field(page, "Store:", &format!("eviction policy {}{limit}", self.policy));
    }
}

impl Event {
    fn is_removal(&self) -> bool {
        ["deleted", "expired", "evicted"].contains(&self.event.as_str())
    }

    fn is_write(&self) -> bool {
        ["created", "overwritten", "changed"].contains(&self.event.as_str())
    }

    /// The client, and how its command arrived unless it was sent over RESP.
    fn origin(&self) -> String {
        let via = match self.by.as_ref().map(|by| (by.via.as_str(), or_empty(&by.job))) {
            Some(("http", _)) => " over HTTP".to_owned(),
            Some(("replication", _)) => {
                let primary = self.by.as_ref().and_then(|by| by.identity.as_ref());
                return format!(" (copied from {})", primary.map_or("the primary", |it| &it.address));
            }
            Some(("script", _)) => " in a script".to_owned(),
            Some(("bulk", job)) => format!(" in bulk job {}", name(job)),
            _ => String::new(),
        };
        prefixed(" by ", &client(self.by.as_ref())) + &via
    }

    /// What tells its client from others. The port does not, because a client may reconnect.
    fn sender(&self) -> Option<(&str, Option<[&str; 3]>)> {
        let by = self.by.as_ref()?;
        let identity = by.identity.as_ref().map(|Identity { name, address, user, .. }| {
            [address.rsplit_once(':').unwrap_or_default().0, or_empty(name), or_empty(user)]
        });
        Some((&by.via, identity))
    }
}

fn field(page: &mut Page, label: &str, text: &str) {
    if !text.is_empty() {
        page.line(&format!("{label:<9}{text}"));
    }
}

fn add_trace(page: &mut Page, by: Option<&Author>) {
    field(page, "Trace:", by.map_or("", |by| or_empty(&by.trace_id)));
}

fn fate(state: &str) -> String {
    if state == "expired" { state.to_owned() } else { format!("was {state}") }
}

/// The reads of the current or last value.
fn reads(&Usage { age_seconds, idle_seconds, hits }: &Usage) -> String {
    let mut text = match hits {
        0 => "none".to_owned(),
        // The count saturates.
        u16::MAX => format!("over {}", count(hits.into())),
        _ => count(hits.into()),
    };
    if age_seconds > 0 {
        text += &format!(" in {}", span(age_seconds.saturating_mul(1000)));
    }
    if hits > 0 && idle_seconds > 0 {
        text += &format!(", idle for the last {}", span(idle_seconds.saturating_mul(1000)));
    }
    text
}

/// The client behind an event. It is empty if the client is unknown, or hidden from a restricted user.
fn client(by: Option<&Author>) -> String {
    let Some(identity) = by.and_then(|by| by.identity.as_ref()) else { return String::new() };
    let client = join([name(or_empty(&identity.name)), identity.address.clone()], " at ");
    let user = unless_default(or_empty(&identity.user));
    if user.is_empty() { client } else { format!("{client} (user {user})") }
}

/// Fills the remaining lines with the newest events, and always includes the last write. A client's repeated events share
/// a line.
fn add_history(page: &mut Page, events: &[Event], now: u64) {
    let runs: Vec<_> = events.chunk_by(|a, b| a.event == b.event && a.sender() == b.sender()).collect();
    let room = LINES_MAX - page.0.len();
    let mut shown: Vec<_> = runs.iter().copied().take(room).collect();
    if let Some(write) = runs.iter().position(|run| run[0].is_write()).filter(|write| *write >= room) {
        shown[room - 1] = runs[write];
    }
    let times: Vec<_> = shown.iter().map(|run| when(run[0].at, now)).collect();
    let width = times.iter().map(String::len).max().unwrap_or_default();
    for (at, (run, time)) in shown.iter().zip(times).enumerate() {
        field(page, if at == 0 { "History:" } else { "" }, &format!("{time:<width$}  {}", describe(run)));
    }
}

/// The newest of a run of equal events.
fn describe(run: &[Event]) -> String {
    let event = &run[0];
    let (what, ttl) = match (event.event.as_str(), event.ttl_ms.map(span)) {
        ("ttl_changed", Some(ttl)) => (format!("TTL set to {ttl}"), None),
        ("ttl_changed", None) => ("TTL removed".to_owned(), None),
        ("changed", _) => ("modified".to_owned(), None),
        (word, ttl) => (word.to_owned(), ttl.filter(|_| event.is_write())),
    };
    let repeats = if run.len() > 1 { format!(" {} times", run.len()) } else { String::new() };
    what + &repeats + &event.origin() + &prefixed(", TTL ", &ttl.unwrap_or_default())
}
