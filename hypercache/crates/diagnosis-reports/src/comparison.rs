//! `DIAGNOSE COMPARE`.

use hypercache_base::human::{bytes, duration, period, rate, rounded_percent};
use hypercache_base::table::Align;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::findings::{Actor, Change, noun};
use crate::history::Unit;
use crate::names::{escape, join, or_empty, prefixed};
use crate::page::Page;
use crate::table::Table;
use crate::timeline::events;

#[derive(Serialize, Deserialize, ToSchema)]
pub struct Comparison {
    pub status: Status,
    pub summary: String,
    pub period: Period,
    pub baseline: Period,
    pub shifts: Vec<Shift>,
    pub changes: Vec<Change>,
    pub conclusion: String,
    /// Whether the baseline was moved before an open finding.
    pub before_incident: bool,
}

#[derive(PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Status {
    Changed,
    Unchanged,
    Unrecorded,
}

#[derive(Serialize, Deserialize, ToSchema)]
pub struct Period {
    pub from: u64,
    pub to: u64,
    pub recorded_seconds: u64,
    pub resolution_seconds: u64,
}

#[derive(Serialize, Deserialize, ToSchema)]
pub struct Shift {
    pub measure: String,
    pub summary: String,
    pub harmful: bool,
    pub unit: Unit,
    pub before: f64,
    pub after: f64,
    pub noise: f64,
    pub split: Option<Split>,
    pub subjects: Vec<Subject>,
    pub flows: Vec<Flow>,
    pub hidden_subjects: usize,
    /// Parts of the difference that do not overlap.
    pub rows: Vec<Row>,
    /// The measure of an earlier shift that shows the same change.
    pub repeats: Option<String>,
}

/// The shares of a difference in a measure that depends on the amount of traffic. They add up to 1.
#[derive(Debug, Clone, Copy, Serialize, Deserialize, ToSchema)]
pub struct Split {
    /// There is more or less traffic.
    pub volume: f64,
    /// Traffic has moved between patterns.
    pub mix: f64,
    /// The same patterns have another cost per command, or another hit ratio.
    pub within: f64,
}

#[derive(Serialize, Deserialize, ToSchema)]
pub struct Subject {
    /// `host`, `client`, `user`, `command`, `pattern`, `store`, `node` or `slot`.
    pub dimension: String,
    pub name: Option<String>,
    #[serde(flatten)]
    pub part: Part,
}

#[derive(Serialize, Deserialize, ToSchema)]
pub struct Flow {
    pub host: Option<String>,
    pub command: Option<String>,
    pub pattern: Option<String>,
    #[serde(flatten)]
    pub part: Part,
}

#[derive(Serialize, Deserialize, ToSchema)]
pub struct Part {
    pub store: Option<String>,
    pub before: f64,
    pub before_max: f64,
    pub after: f64,
    pub after_max: f64,
    pub share: f64,
}

#[derive(Serialize, Deserialize, ToSchema)]
pub struct Row {
    pub label: String,
    #[serde(flatten)]
    pub actor: Actor,
    pub node: Option<String>,
    pub before: f64,
    pub after: f64,
    pub share: f64,
}

impl Comparison {
    /// The conclusion, a table of the totals that moved, and the administrative changes.
    pub fn lines(&self, now: u64) -> Vec<String> {
        let mut page = Page::default();
        page.wrap("", &self.conclusion);
        page.wrap("", &self.caveats());
        let incident = self.before_incident.then_some("the incident");
        page.wrap("Period:   ", &period((self.period.from, self.period.to), None, now));
        page.wrap("Baseline: ", &period((self.baseline.from, self.baseline.to), incident, now));
        let rows: Vec<_> = self.shifts.iter().flat_map(|shift| shift.cells(&self.shifts)).collect();
        let table = Table::of(&rows)
            .column("TOTAL", Align::Left, |row| row[0].clone())
            .column("BEFORE", Align::Right, |row| row[1].clone())
            .column("AFTER", Align::Right, |row| row[2].clone())
            .column("EXPLAINED BY", Align::Left, |row| row[3].clone());
        page.section(table.lines());
        if self.shifts.iter().any(|shift| shift.hidden_subjects > 0) {
            page.wrap("", "Your ACL rules hide some patterns or stores.");
        }
        page.section(events(&self.changes, Vec::new(), now));
        page.0
    }

    /// The sentences of the summary that follow its verdict.
    fn caveats(&self) -> String {
        let first_shift = self.shifts.first().map_or("", |shift| &shift.summary);
        let sentences = self.summary.split_inclusive(". ").skip(1);
        sentences.skip_while(|sentence| first_shift.starts_with(sentence.trim_end())).collect()
    }
}

impl Shift {
    /// One row for each of its explanations.
    fn cells(&self, all: &[Self]) -> Vec<[String; 4]> {
        let figure = |amount: f64| match self.unit {
            Unit::Cores => rounded_percent(amount),
            Unit::Bytes => bytes(amount),
            Unit::BytesPerSecond => bytes(amount) + "/s",
            Unit::SecondsPerSecond => duration(amount) + "/s",
            _ => rate(amount) + "/s",
        };
        let mut explanations = self.explanations(all).into_iter();
        let total = noun(&self.summary, &self.measure) + if self.harmful { " (harmful)" } else { "" };
        let first = [total, figure(self.before), figure(self.after), explanations.next().unwrap_or_default()];
        [first].into_iter().chain(explanations.map(|it| [" ", " ", " ", &it].map(str::to_owned))).collect()
    }

    fn explanations(&self, all: &[Self]) -> Vec<String> {
        match all.iter().find(|other| self.repeats.as_ref() == Some(&other.measure)) {
            Some(earlier) => vec![format!("see {}", noun(&earlier.summary, &earlier.measure))],
            None => {
                self.rows.iter().map(|it| format!("{:>5} {}", rounded_percent(it.share), it.label)).collect()
            }
        }
    }
}

impl Flow {
    /// A command, the keys that it uses and the host that sends it.
    pub fn describe(&self) -> String {
        let Self { command, pattern, host, part } = self;
        let parts = [("", command), ("on ", pattern), ("in store ", &part.store), ("from ", host)];
        escape(join(parts.map(|(word, text)| prefixed(word, or_empty(text))), " ").as_bytes())
    }
}
