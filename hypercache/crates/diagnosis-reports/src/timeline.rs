//! `DIAGNOSE SINCE`.

use hypercache_base::human::{clock, period, span, when};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::findings::{Change, Problem, label};
use crate::page::Page;

#[derive(Serialize, Deserialize, ToSchema)]
pub struct Timeline {
    pub from: u64,
    pub to: u64,
    pub summary: String,
    pub findings: Vec<PastFinding>,
    pub changes: Vec<Change>,
    pub hidden_findings: usize,
    /// The parts without a history.
    pub gaps: Vec<Gap>,
    /// The history was full, and lacks entries up to this time.
    pub dropped_until: Option<u64>,
}

#[derive(Serialize, Deserialize, ToSchema)]
pub struct PastFinding {
    #[serde(flatten)]
    pub problem: Problem,
    /// Null if an older version has recorded the finding.
    pub headline: Option<String>,
    pub action: String,
    /// The change that explains the finding.
    pub cause: Option<Change>,
    pub symptoms: Vec<Problem>,
    pub started: u64,
    pub ended: Option<u64>,
    /// The remedies that were in force during the finding.
    pub remedies: Vec<AppliedRemedy>,
}

#[derive(Serialize, Deserialize, ToSchema)]
pub struct AppliedRemedy {
    pub kind: String,
    pub name: String,
    pub applied: u64,
    pub removed: Option<u64>,
    /// `ended`, `ongoing` or `persisted`.
    pub outcome: String,
    pub summary: String,
}

#[derive(Serialize, Deserialize, ToSchema)]
pub struct Gap {
    pub from: u64,
    pub to: u64,
}

impl Timeline {
    /// The findings of the period, and then its changes and gaps, each the oldest first.
    pub fn lines(&self, now: u64) -> Vec<String> {
        let mut page = Page::default();
        page.wrap("", &self.summary);
        page.wrap("Period: ", &period((self.from, self.to), None, now));
        self.findings.iter().for_each(|finding| finding.add_to(&mut page, now));
        let gap = |gap: &Gap| (gap.from, format!("no history for {}", span(gap.to.saturating_sub(gap.from))));
        page.section(events(&self.changes, self.gaps.iter().map(gap).collect(), now));
        page.0
    }
}

impl PastFinding {
    /// How long it lasted, if it has ended.
    pub fn length(&self) -> Option<String> {
        self.ended.map(|ended| span(ended.saturating_sub(self.started).max(1000)))
    }

    fn add_to(&self, page: &mut Page, now: u64) {
        let title = self.problem.title();
        self.problem.add_heading(page, self.headline.as_ref().unwrap_or(&title), &self.action);
        for remedy in &self.remedies {
            page.wrap(&label("Remedy:"), &remedy.summary);
        }
        self.problem.add_evidence(page, self.symptoms.iter(), self.cause.as_ref(), now);
        let length = self.length().map_or("ongoing".to_owned(), |length| format!("lasted {length}"));
        let time = format!("began {} ({} UTC), {length}", when(self.started, now), clock(self.started, now));
        match self.headline {
            Some(_) => page.wrap(&label("Finding:"), &format!("{title}, {time}")),
            None => page.wrap(&label("Time:"), &time),
        }
    }
}

/// The changes and the other `events` in one list, the oldest first.
pub(crate) fn events(changes: &[Change], mut events: Vec<(u64, String)>, now: u64) -> Vec<String> {
    events.extend(changes.iter().map(|change| (change.time, change.describe())));
    events.sort_by_key(|(time, _)| *time);
    let label = |time: u64| format!("{} UTC  {}", clock(time, now), when(time, now));
    let width = events.iter().map(|(time, _)| label(*time).len()).max().unwrap_or_default();
    let mut page = Page(Vec::from_iter(events.first().map(|_| "Events:".to_owned())));
    for (time, event) in &events {
        page.wrap(&format!("{:<width$}  ", label(*time)), event);
    }
    page.0
}
