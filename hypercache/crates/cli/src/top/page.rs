//! Renders the page, on a terminal or as text.

use hypercache_base::human::{NOTHING, bytes, count, duration, percent};
use ratatui::buffer::Buffer;
use ratatui::layout::{Constraint, Layout, Rect};
use ratatui::style::{Color, Style, Stylize as _};
use ratatui::text::{Line, Span};
use ratatui::widgets::{Row, Sparkline, Table, Widget as _};

use super::costs;
use super::readings::{Recent, nodes};
use super::view::View;

/// The width and height of the text page.
const PAGE: (u16, u16) = (110, 64);

/// The width that the command table needs for all its columns.
const COMMANDS_WIDTH: u16 = 50;
/// With less space beside the commands, the hot keys and the nodes are left out.
const SIDE_WIDTH_MIN: u16 = 26;
/// A table drops columns until its names have this width, if they need it.
const NAME_WIDTH: usize = 20;
/// The least width of a figure's column, so that the columns do not move with the figures.
const FIGURE_WIDTH: usize = 7;
/// The columns that a narrow table drops first. Then it drops them from the right.
const MINOR_COLUMNS: [&str; 3] = ["p50", "replica keys", "per key"];

const KEYS: &str = "q quit  p pause  s sort  n next node  h hot keys by count/bytes  t next store";

/// Draws as much of the page as fits in `area`.
pub fn draw(view: &View, area: Rect, buffer: &mut Buffer) {
    let findings = view.findings();
    let problem_count =
        u16::try_from(findings.len() + usize::from(view.failure.is_some())).unwrap_or(u16::MAX);
    let rows = [
        Constraint::Length(1),
        Constraint::Length(problem_count),
        Constraint::Length(4),
        Constraint::Min(0),
        Constraint::Length(1),
    ];
    let [head, problems, panels, tables, keys] = Layout::vertical(rows).areas(area);
    headline(view, problem_count == 0, area.width).render(head, buffer);
    let words = view.failure.iter().chain(&findings);
    for (sentence, row) in words.zip(problems.rows()) {
        Line::from(sentence.as_str()).red().render(row, buffer);
    }
    draw_panels(view, panels, buffer);
    draw_tables(view, tables, buffer);
    Line::from(KEYS).dim().render(keys, buffer);
}

/// In a small terminal, the other tables shrink or disappear to leave space for the commands.
fn draw_tables(view: &View, area: Rect, buffer: &mut Buffer) {
    let height = |entries: usize| if entries == 0 { 0 } else { entries.min(6) as u16 + 1 };
    let stores = view.readings.last().map_or(0, |stats| stats.stores.len());
    let (area, stores) = split_off(area, height(stores).min(area.height / 3));
    let space = area.height.saturating_sub(10) / 2;
    let (area, clients) = split_off(area, costs::height(&view.clients).min(space));
    let (area, prefixes) = split_off(area, costs::height(&view.prefixes).min(space));
    let width = (area.width / 2).max(COMMANDS_WIDTH.min(area.width / 8 * 5));
    let width = if area.width - width < SIDE_WIDTH_MIN { area.width } else { width };
    let [left, right] = Layout::horizontal([Constraint::Length(width), Constraint::Fill(1)])
        .spacing(if width < area.width { 2 } else { 0 })
        .areas(area);
    let (commands, slow) = split_off(left, left.height.saturating_sub(1) / 3);
    let (hot, nodes) = split_off(right, height(view.members.len()).min(right.height / 2));
    draw_commands(view, commands, buffer);
    draw_slow(view, slow, buffer);
    draw_hot_keys(view, hot, buffer);
    draw_nodes(view, nodes, buffer);
    costs::draw_prefixes(&view.prefixes, prefixes, buffer);
    costs::draw_clients(&view.clients, clients, buffer);
    draw_stores(view, stores, buffer);
}

/// Returns the rest of an area, and its last lines for a table. A table without space for a row gets none.
fn split_off(area: Rect, height: u16) -> (Rect, Rect) {
    if height < 2 {
        return (area, Rect::ZERO);
    }
    let [rest, table] =
        Layout::vertical([Constraint::Fill(1), Constraint::Length(height)]).spacing(1).areas(area);
    (rest, table)
}

/// The page as text, without colours and repeated blank lines.
pub fn as_text(view: &View) -> String {
    let area = Rect::new(0, 0, PAGE.0, PAGE.1);
    let mut buffer = Buffer::empty(area);
    draw(view, area, &mut buffer);
    let symbols = |row: Rect| row.columns().map(|cell| buffer[(cell.x, cell.y)].symbol()).collect::<String>();
    // The last line lists the key bindings, which do not apply to text.
    let lines: Vec<String> =
        area.rows().take(usize::from(PAGE.1) - 1).map(|row| symbols(row).trim_end().to_owned()).collect();
    let mut text = String::new();
    for pair in lines.windows(2).filter(|pair| !(pair[0].is_empty() && pair[1].is_empty())) {
        text.push_str(&pair[0]);
        text.push('\n');
    }
    text
}

fn headline(view: &View, is_healthy: bool, width: u16) -> Line<'static> {
    let Some(stats) = view.readings.last() else { return Line::from("connecting to the node") };
    let (up, clients) = (duration(stats.uptime_seconds), stats.connections);
    let verdict = if is_healthy { "healthy".green() } else { "unhealthy".red() };
    let paused = if view.paused { "  paused".yellow() } else { Span::default() };
    let title = match nodes(stats).len() + stats.missing_nodes.iter().flatten().count() {
        0 | 1 => stats.node.clone(),
        all => format!("{} of {all} nodes via {}", nodes(stats).len(), stats.node),
    };
    let details = [
        format!("HyperCache {}", stats.version),
        format!("uptime {up}"),
        format!("{} RESP clients, {} HTTP", clients.resp, clients.http),
    ];
    let line = |about: String| {
        Line::from(vec![title.clone().bold(), Span::from(about), verdict.clone(), paused.clone()])
    };
    let mut lines = (0..details.len()).map(|first| line(format!("  {}  ", details[first..].join(", "))));
    lines.find(|line| line.width() <= width.into()).unwrap_or_else(|| line("  ".to_owned()))
}

/// The title, the value, a detail line, and the series for the chart.
type Panel = (&'static str, String, String, fn(&Recent) -> f64);

/// Draws the headline figures, each with a sparkline.
fn draw_panels(view: &View, area: Rect, buffer: &mut Buffer) {
    let Some(stats) = view.readings.last() else { return };
    let recent = view.readings.recent().unwrap_or_default();
    let known = |value: Option<f64>, written: fn(f64) -> String| value.map_or(NOTHING.to_owned(), written);
    let size = |number: u64| bytes(number as f64);
    let limit = |limit: u64| if limit > 0 { format!(" of {}", size(limit)) } else { String::new() };
    let memory = &stats.memory;
    let figures: [Panel; 4] = [
        (
            "commands/s",
            count(recent.commands),
            format!("{} failed, {:.1} cores", count(recent.failed), recent.cores),
            |recent| recent.commands,
        ),
        (
            "latency p99",
            known(recent.p99, duration),
            format!("{} p50", known(recent.p50, duration)),
            |recent| recent.p99.unwrap_or_default() * 1e6,
        ),
        (
            "hit ratio",
            known(recent.hit_ratio, percent),
            format!("{} lookups/s", count(recent.lookups)),
            |recent| recent.hit_ratio.unwrap_or_default() * 1000.0,
        ),
        (
            "memory",
            format!("{}{}", size(memory.dataset_bytes), limit(memory.usable_bytes)),
            format!("process {}{}", size(memory.process.resident_bytes), limit(memory.process.limit_bytes)),
            |recent| recent.data_bytes,
        ),
    ];
    draw_figures(view, figures.into(), area, buffer);
}

/// If the panels do not fit in equal columns, each title gets its own line, and then panels in the middle are left out.
fn draw_figures(view: &View, mut panels: Vec<Panel>, area: Rect, buffer: &mut Buffer) {
    let is_wide = area.width >= PAGE.0;
    let width = |(title, figure, beside, _): &Panel| {
        let longest =
            [*title, figure.as_str(), beside.as_str()].map(|text| text.chars().count()).into_iter().max();
        longest.unwrap_or(0) as u16
    };
    while panels.len() > 1 && panels.iter().map(|panel| width(panel) + 2).sum::<u16>() - 2 > area.width {
        panels.remove((panels.len() - 2).max(1));
    }
    let widths =
        panels.iter().map(|panel| if is_wide { Constraint::Fill(1) } else { Constraint::Min(width(panel)) });
    let columns = Layout::horizontal(widths).spacing(2).split(area);
    for ((title, figure, beside, of), column) in panels.into_iter().zip(columns.iter()) {
        let rows: [Rect; 4] = Layout::vertical([Constraint::Length(1); 4]).areas(*column);
        let (second, chart) = if is_wide {
            Line::from(vec![Span::from(format!("{title} ")).dim(), figure.bold()]).render(rows[0], buffer);
            (rows[1], rows[2])
        } else {
            Line::from(title).dim().render(rows[0], buffer);
            Line::from(figure).bold().render(rows[1], buffer);
            (rows[2], rows[3])
        };
        Line::from(beside).render(second, buffer);
        let space = usize::from(chart.width);
        let history = &view.readings.history;
        let values = history.iter().skip(history.len().saturating_sub(space)).map(|recent| of(recent) as u64);
        Sparkline::default().data(values).style(Style::new().fg(Color::Cyan)).render(chart, buffer);
    }
}

fn draw_commands(view: &View, area: Rect, buffer: &mut Buffer) {
    let sorted = view.sort.column();
    let titles = ["command", "calls/s", "p50", "p99", "failed/s"];
    let titles = titles.map(|title| if title == sorted { format!("{title} *") } else { title.to_owned() });
    let rows = view.commands().into_iter().map(|command| {
        let failed = if command.failed > 0.0 { count(command.failed) } else { NOTHING.to_owned() };
        vec![command.name, count(command.calls), duration(command.p50), duration(command.p99), failed]
    });
    table(&titles, rows, area, buffer);
}

fn draw_slow(view: &View, area: Rect, buffer: &mut Buffer) {
    let title = ["slow command".to_owned(), "duration".to_owned()];
    report(&title, &view.slow, |(seconds, command)| vec![command.clone(), duration(*seconds)], area, buffer);
}

fn draw_hot_keys(view: &View, area: Rect, buffer: &mut Buffer) {
    let (store, by) = (&view.store, view.hot_by);
    let titles = [format!("hot keys in {store} by {by} (estimated)"), format!("hot keys in {store} by {by}")];
    let title = titles.into_iter().find(|title| title.len() + FIGURE_WIDTH < area.width.into());
    let title = [title.unwrap_or_else(|| format!("hot: {store} ({by})")), "share".to_owned()];
    report(&title, &view.hot_keys, |(key, share)| vec![key.clone(), percent(*share)], area, buffer);
}

fn draw_stores(view: &View, area: Rect, buffer: &mut Buffer) {
    let Some(stats) = view.readings.last() else { return };
    let titles =
        ["store", "keys", "replica keys", "memory", "per key", "limit", "hits", "evicted"].map(str::to_owned);
    let rows = stats.stores.iter().map(|store| {
        vec![
            store.name.clone(),
            count(store.keys as f64),
            count(store.replica_keys as f64),
            bytes(store.dataset_bytes as f64),
            store.bytes_per_key.map_or(NOTHING.to_owned(), |size| bytes(size as f64)),
            if store.usable_bytes > 0 { bytes(store.usable_bytes as f64) } else { NOTHING.to_owned() },
            store.cache.hit_ratio.map_or(NOTHING.to_owned(), percent),
            count(store.evicted as f64),
        ]
    });
    table(&titles, rows, area, buffer);
}

fn draw_nodes(view: &View, area: Rect, buffer: &mut Buffer) {
    let titles = ["node", "state", "partitions"].map(str::to_owned);
    let rows = view
        .members
        .iter()
        .map(|member| vec![member.name.clone(), member.state.clone(), member.partitions.clone()]);
    table(&titles, rows, area, buffer);
}

/// Draws a table of the rows, or the reason why there are none.
pub(super) fn report<T>(
    titles: &[String],
    rows: &Result<Vec<T>, String>,
    cells: impl Fn(&T) -> Vec<String>,
    area: Rect,
    buffer: &mut Buffer,
) {
    match rows {
        Ok(rows) => table(titles, rows.iter().map(cells), area, buffer),
        Err(reason) => table(&titles[..1], [vec![reason.clone()]].into_iter(), area, buffer),
    }
}

/// Draws a table of names and right-aligned figures. Columns that leave too little space for the names are dropped,
/// except the sort column, whose title ends with `*`.
fn table(titles: &[String], rows: impl Iterator<Item = Vec<String>>, area: Rect, buffer: &mut Buffer) {
    let rows: Vec<_> = rows.take(usize::from(area.height).saturating_sub(1)).collect();
    let longest = |column: usize| rows.iter().map(|row| row[column].chars().count()).max().unwrap_or(0);
    let width = |column: usize| longest(column).max(titles[column].chars().count()).max(FIGURE_WIDTH);
    let mut columns: Vec<usize> = (1..titles.len()).collect();
    let names = width(0).min(NAME_WIDTH);
    while columns.len() > 1
        && names + columns.iter().map(|column| width(*column) + 1).sum::<usize>() > area.width.into()
    {
        let minor = columns.iter().position(|column| MINOR_COLUMNS.contains(&titles[*column].as_str()));
        let last = columns.iter().rposition(|column| !titles[*column].ends_with('*'));
        columns.remove(minor.or(last).unwrap_or(0));
    }
    let row = |cells: &[String]| {
        let figures = columns.iter().map(|column| Line::from(cells[*column].clone()).right_aligned());
        Row::new([Line::from(cells[0].clone())].into_iter().chain(figures))
    };
    let needed = names + columns.iter().map(|column| width(*column) + 2).sum::<usize>();
    let widths = columns.iter().map(|column| Constraint::Length(width(*column) as u16));
    let table =
        Table::new(rows.iter().map(|cells| row(cells)), [Constraint::Fill(1)].into_iter().chain(widths))
            .column_spacing(if needed <= area.width.into() { 2 } else { 1 })
            .header(row(titles).style(Style::new().bold().underlined()));
    ratatui::widgets::Widget::render(table, area, buffer);
}

#[cfg(test)]
mod tests {
    use super::super::readings::tests::stats;
    use super::super::view::tests::busy;
    use super::*;

    #[test]
    fn the_page_shows_every_section() {
        let text = as_text(&busy());
        for part in [
            "node-1  HyperCache 1.0, uptime 5 s, 3 RESP clients, 1 HTTP  unhealthy",
            "Store web is at its memory limit and is rejecting writes.",
            "commands/s 1K",
            "latency p99 1.98 ms",
            "hit ratio 90.0 %",
            "memory 2 KB of 4 KB",
            "calls/s *",
            "hot keys in default by count",
            "user:1",
            "KEYS *",
            "node-2",
            "up, leader",
            "hot-key: user:1 (store web). The key is hot.",
            "user:*:cart (web)",
            "1.5 KB",
            "billing / - / redis-py",
        ] {
            assert!(text.contains(part), "{part} is missing in\n{text}");
        }
        assert!(!text.contains("\n\n\n") && !text.contains(" \n") && !text.contains('\u{1b}'), "{text}");
    }

    fn screen(view: &View, width: u16, height: u16) -> String {
        let area = Rect::new(0, 0, width, height);
        let mut buffer = Buffer::empty(area);
        draw(view, area, &mut buffer);
        let line = |row: Rect| {
            row.columns().map(|cell| buffer[(cell.x, cell.y)].symbol()).collect::<String>() + "\n"
        };
        area.rows().map(line).collect()
    }

    #[test]
    fn small_terminals_show_names_and_whole_figures() {
        let mut view = busy();
        let mut reading = stats(6.0, 6000);
        let command = reading.commands.by_name["GET"].clone();
        reading.commands.by_name.insert("ZRANGEBYSCORE".to_owned(), command);
        view.readings.add(reading);
        let always = ["unhealthy", "GET ", "ZRANGEBYSCORE ", "calls/s *", "1.98 ms", "2 KB of 4 KB"];
        let standard = [
            "failed/s",
            "0 failed, 0.5 cores",
            "1K lookups/s",
            "process 1 MB of 1 GB",
            "hot: default (count)",
            "user:1 ",
            "KEYS *",
            "node-2 ",
            "up, leader",
            "replica keys",
            "evicted",
        ];
        let tall = ["user:*:cart (web)", "billing / - / redis-py"];
        for (width, height, more) in [(80, 24, &standard[..]), (80, 30, &tall), (60, 18, &[]), (50, 12, &[])]
        {
            let text = screen(&view, width, height);
            for part in always.iter().chain(more) {
                assert!(text.contains(part), "{part} is missing in\n{text}");
            }
        }
    }

    #[test]
    fn drawing_works_at_any_terminal_size() {
        for (width, height) in [(0, 0), (1, 1), (20, 5), (80, 24), (300, 100)] {
            let area = Rect::new(0, 0, width, height);
            draw(&busy(), area, &mut Buffer::empty(area));
            draw(&View::default(), area, &mut Buffer::empty(area));
        }
    }
}
