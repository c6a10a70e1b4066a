//! `QUEUES`.

use hypercache_config::human::count;
use serde_json::Value;

use crate::format::{ago, counted, in_store, list, name, number, rate, seconds_as_millis, span, text};
use crate::page::Page;
use crate::table::{Align, Table};

/// A backlog counts as steady while its two rates differ by less than this share.
const STEADY: f64 = 0.05;

pub fn queues(report: &Value) -> Vec<String> {
    let rows = list(&report["queues"]);
    let mut page = Page::answering(&answer(rows), report);
    if let Some(first) = rows.first().filter(|first| number(&first["backlog"]) > 0.0) {
        page.wrap("", &consumers(first));
    }
    let mut table = Table::of(rows)
        .names("QUEUE", "key")
        .names_unless_default("STORE", "store")
        .names("ROLE", "role")
        .figures("BACKLOG", "/backlog", count);
    if rows.iter().any(|row| row["depth"] != row["backlog"]) {
        table = table.figures("DEPTH", "/depth", count);
    }
    let table = table
        .figures("IN/S", "/in_per_second", rate)
        .figures("OUT/S", "/out_per_second", rate)
        .figures("CONSUMERS", "/consumers", count)
        .column("CONSUMED", Align::Left, last_consumed);
    page.section(table.lines());
    page.section(groups(rows));
    page.0
}

fn answer(rows: &[Value]) -> String {
    let Some(first) = rows.first() else { return "No queues found.".to_owned() };
    let (queue, backlog) = (name(&first["key"]) + &in_store(first), number(&first["backlog"]));
    let entries = counted(backlog, "entry", "entries");
    match rows.len() {
        1 if backlog <= 0.0 => format!("{queue} has no backlog."),
        queues if backlog <= 0.0 => format!("None of these {queues} queues has a backlog."),
        1 => format!("{queue} has a backlog of {entries}{}.", trend(first)),
        _ => format!("{queue} has the largest backlog: {entries}{}.", trend(first)),
    }
}

/// Whether the backlog is growing or shrinking, and how fast. Empty if it is steady. Also empty for a delay queue or a
/// stream with several groups, because the rates do not show the trend of the due entries or of the slowest group.
fn trend(queue: &Value) -> String {
    let (added, taken) = (number(&queue["in_per_second"]), number(&queue["out_per_second"]));
    if queue["role"] != "work"
        || list(&queue["groups"]).len() > 1
        || (added - taken).abs() <= STEADY * added.max(taken)
    {
        return String::new();
    }
    format!(
        ", {} by {} per second",
        if added > taken { "growing" } else { "shrinking" },
        rate((added - taken).abs())
    )
}

/// Names the last consumer of a queue that has none.
fn consumers(queue: &Value) -> String {
    match text(&queue["last_consumer"]) {
        _ if number(&queue["consumers"]) > 0.0 => String::new(),
        last if last.is_empty() => "It has no consumer.".to_owned(),
        last => format!("It has no consumer. The last one was {last}, {}.", last_consumed(queue)),
    }
}

fn last_consumed(row: &Value) -> String {
    let seconds = &row["seconds_since_consumed"];
    if seconds.is_number() { ago(seconds_as_millis(seconds)) } else { String::new() }
}

/// The table of the streams' consumer groups.
fn groups(queues: &[Value]) -> Vec<String> {
    let mut rows = Vec::new();
    for queue in queues {
        for mut group in list(&queue["groups"]).iter().filter(|group| group.is_object()).cloned() {
            (group["key"], group["store"]) = (queue["key"].clone(), queue["store"].clone());
            rows.push(group);
        }
    }
    Table::of(&rows)
        .names("STREAM", "key")
        .names_unless_default("STORE", "store")
        .names("GROUP", "name")
        .figures("LAG", "/lag", count)
        .figures("PENDING", "/pending", count)
        .figures("OLDEST PENDING", "/oldest_pending_seconds", |seconds| span((seconds * 1e3) as u64))
        .figures_unless_zero("LOST", "/lost", count)
        .figures("CONSUMERS", "/consumers", count)
        .column("CONSUMED", Align::Left, last_consumed)
        .lines()
}
