//! `QUEUES`.

use hypercache_base::human::{ago, count, counted, rate, span};
use hypercache_base::table::Align;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::coverage::MissingNode;
use crate::names::{in_store, name, or_empty};
use crate::page::Page;
use crate::table::Table;

/// A backlog counts as steady while its two rates differ by less than this share.
const STEADY: f64 = 0.05;

#[derive(Serialize, Deserialize, ToSchema)]
pub struct Queues {
    pub queues: Vec<Queue>,
}

/// One queue.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct Queue {
    pub store: String,
    /// Escaped if it is not printable.
    pub key: String,
    /// Its `queue` label in the metrics.
    pub label: Option<String>,
    /// `list`, `zset` or `stream`.
    #[serde(rename = "type")]
    pub kind: String,
    /// `work`, `delay`, `retry`, `processing` or `failed`.
    pub role: String,
    /// The entries that the key holds.
    pub depth: u64,
    /// The entries that wait for a consumer: the due ones of a delay queue, or the largest lag of a stream's groups.
    pub backlog: u64,
    pub in_per_second: f64,
    /// For a stream, the rate of its busiest group.
    pub out_per_second: f64,
    pub seconds_since_consumed: Option<f64>,
    /// The address of the client, and its name if it has one.
    pub last_consumer: Option<String>,
    /// Connections that are blocked on the key, or have tried to consume in the last 15 seconds.
    pub consumers: u64,
    /// The consumer groups of a stream.
    pub groups: Vec<Group>,
}

/// A consumer group.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct Group {
    pub name: String,
    /// The entries that it has not read.
    pub lag: u64,
    /// The entries that it has read and not acknowledged.
    pub pending: u64,
    pub oldest_pending_seconds: Option<f64>,
    /// Its consumers, including idle ones.
    pub consumers: u64,
    pub seconds_since_consumed: Option<f64>,
    /// A lower bound of the entries that were trimmed before it read them.
    pub lost: u64,
    /// The highest delivery count among its first 256 pending entries.
    pub max_deliveries: u64,
}

impl Queues {
    pub fn lines(&self, missing: &[MissingNode]) -> Vec<String> {
        let rows = &self.queues;
        let mut page = Page::answering(&answer(rows), missing);
        if let Some(first) = rows.first().filter(|first| first.backlog > 0) {
            page.wrap("", &consumers(first));
        }
        let mut table = Table::of(rows)
            .names("QUEUE", |row| &row.key)
            .names_unless_default("STORE", |row| &row.store)
            .names("ROLE", |row| &row.role)
            .figures("BACKLOG", |row| row.backlog as f64, count);
        if rows.iter().any(|row| row.depth != row.backlog) {
            table = table.figures("DEPTH", |row| row.depth as f64, count);
        }
        let table = table
            .figures("IN/S", |row| row.in_per_second, rate)
            .figures("OUT/S", |row| row.out_per_second, rate)
            .figures("CONSUMERS", |row| row.consumers as f64, count)
            .column("CONSUMED", Align::Left, |row| last_consumed(row.seconds_since_consumed));
        page.section(table.lines());
        page.section(groups(rows));
        page.0
    }
}

fn answer(rows: &[Queue]) -> String {
    let Some(first) = rows.first() else { return "No queues found.".to_owned() };
    let queue = name(&first.key) + &in_store(&first.store);
    let entries = counted(first.backlog as f64, "entry", "entries");
    match (rows.len(), first.backlog) {
        (1, 0) => format!("{queue} has no backlog."),
        (queues, 0) => format!("None of these {queues} queues has a backlog."),
        (1, _) => format!("{queue} has a backlog of {entries}{}.", trend(first)),
        _ => format!("{queue} has the largest backlog: {entries}{}.", trend(first)),
    }
}

/// Whether the backlog is growing or shrinking, and how fast. Empty if it is steady. Also empty for a delay queue or a
/// stream with several groups, because the rates do not show the trend of the due entries or of the slowest group.
fn trend(queue: &Queue) -> String {
    let growth = queue.in_per_second - queue.out_per_second;
    let is_steady = growth.abs() <= STEADY * queue.in_per_second.max(queue.out_per_second);
    if queue.role != "work" || queue.groups.len() > 1 || is_steady {
        return String::new();
    }
    format!(", {} by {} per second", if growth > 0.0 { "growing" } else { "shrinking" }, rate(growth.abs()))
}

/// Names the last consumer of a queue that has none.
fn consumers(queue: &Queue) -> String {
    let when = last_consumed(queue.seconds_since_consumed);
    match or_empty(&queue.last_consumer) {
        _ if queue.consumers > 0 => String::new(),
        "" => "It has no consumer.".to_owned(),
        last => format!("It has no consumer. The last one was {last}, {when}."),
    }
}

fn last_consumed(seconds: Option<f64>) -> String {
    seconds.map(|seconds| ago((seconds * 1e3) as u64)).unwrap_or_default()
}

/// The table of the streams' consumer groups.
fn groups(queues: &[Queue]) -> Vec<String> {
    let rows: Vec<_> = queues.iter().flat_map(|it| it.groups.iter().map(move |group| (it, group))).collect();
    Table::of(&rows)
        .names("STREAM", |(stream, _)| &stream.key)
        .names_unless_default("STORE", |(stream, _)| &stream.store)
        .names("GROUP", |(_, group)| &group.name)
        .figures("LAG", |(_, group)| group.lag as f64, count)
        .figures("PENDING", |(_, group)| group.pending as f64, count)
        .figures("OLDEST PENDING", |(_, group)| group.oldest_pending_seconds, |it| span((it * 1e3) as u64))
        .figures_unless_zero("LOST", |(_, group)| group.lost as f64, count)
        .figures("CONSUMERS", |(_, group)| group.consumers as f64, count)
        .column("CONSUMED", Align::Left, |(_, group)| last_consumed(group.seconds_since_consumed))
        .lines()
}
