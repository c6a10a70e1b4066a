//! Draws the tables of key patterns and of clients.

use hypercache_base::human::{NOTHING, bytes, count, percent};
use hypercache_diagnosis_reports::clients::Client;
use hypercache_diagnosis_reports::prefixes::Prefix;
use ratatui::buffer::Buffer;
use ratatui::layout::Rect;

use super::page::report;
use crate::json::printable;

/// The rows of a report, or why there are none.
pub type Rows<T> = Result<Vec<T>, String>;

/// A column's title and its cell.
type Column<T> = (&'static str, fn(&T) -> String);

/// The preferred height of a table, including its title.
pub fn height<T>(rows: &Rows<T>) -> u16 {
    match rows {
        Ok(rows) if rows.is_empty() => 0,
        Ok(rows) => rows.len().min(5) as u16 + 1,
        Err(_) => 2,
    }
}

pub fn draw_prefixes(rows: &Rows<Prefix>, area: Rect, buffer: &mut Buffer) {
    let mut columns: Vec<Column<Prefix>> = vec![
        ("prefix (estimated)", |row| printable(&format!("{} ({})", row.prefix, row.store))),
        ("keys", |row| count(row.keys as f64)),
        ("memory", |row| bytes(row.memory_bytes as f64)),
        ("no TTL", |row| row.no_ttl_ratio.map_or(NOTHING.to_owned(), percent)),
        ("reads/s", |row| count(row.recent.reads_per_second)),
        ("writes/s", |row| count(row.recent.writes_per_second)),
        ("hits", |row| row.recent.hit_ratio.map_or(NOTHING.to_owned(), percent)),
        ("CPU", |row| percent(row.recent.cpu_ratio)),
    ];
    if rows.iter().flatten().any(|row| row.saved_bytes > 0) {
        columns.push(("saved", |row| bytes(row.saved_bytes as f64)));
    }
    if rows.iter().flatten().any(|row| row.estimated_saved_bytes > 0) {
        columns.push(("can save", |row| bytes(row.estimated_saved_bytes as f64)));
    }
    draw(&columns, rows, area, buffer);
}

pub fn draw_clients(rows: &Rows<Client>, area: Rect, buffer: &mut Buffer) {
    let columns: [Column<Client>; 7] = [
        ("client / user / library", |row| {
            let parts = [&row.name, &row.user, &row.library].map(Option::as_deref);
            printable(&parts.map(|part| part.filter(|it| !it.is_empty()).unwrap_or(NOTHING)).join(" / "))
        }),
        ("calls/s", |row| count(row.recent.commands_per_second)),
        ("bytes/s", |row| bytes(row.recent.bytes_per_second)),
        ("opens/s", |row| count(row.recent.connections_per_second)),
        ("errors", |row| count(row.errors as f64)),
        ("slow", |row| count(row.slow_commands as f64)),
        ("CPU", |row| percent(row.recent.cpu_ratio)),
    ];
    draw(&columns, rows, area, buffer);
}

fn draw<T>(columns: &[Column<T>], rows: &Rows<T>, area: Rect, buffer: &mut Buffer) {
    let titles: Vec<_> = columns.iter().map(|(title, _)| (*title).to_owned()).collect();
    report(&titles, rows, |row| columns.iter().map(|(_, cell)| cell(row)).collect(), area, buffer);
}
