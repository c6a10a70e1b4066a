//! The cluster's activity now and before the findings began, which shows whose behavior has changed.

use hypercache_data::keyspace::entry::UnixMillis;
use hypercache_diagnosis_workload::activity::Measure;

use crate::actor::Actor;
use crate::comparison::shift::Pair;
use crate::history::STEP_MS;
use crate::history::journal::Period;
use crate::history::totals::{Dimension, Labels, Totals};
use crate::rules::causes::MEMORY;
use crate::rules::{Finding, Nodes, shifts};

/// A baseline ends this long before its finding, which may have been noticed late.
const MARGIN_MS: u64 = 15_000;
const BASELINE_MS: u64 = 30_000;
const BASELINE_SECONDS_MIN: f64 = 10.0;
/// At most this many findings get a baseline of their own.
const ONSETS_MAX: usize = 4;
/// A store may have begun to fill this many minutes before it lacked memory.
const FILLING_MINUTES: [u64; 6] = [1, 3, 15, 60, 360, 1440];

#[derive(Default)]
pub(crate) struct Past {
    /// The activity of the last 15 seconds. `lately` covers the last few minutes.
    pub latest: Totals,
    pub lately: Totals,
    /// Earlier periods with traffic, the oldest first.
    pub baselines: Vec<(Period, Totals)>,
}

/// The earlier periods that explain these findings, which are sorted with the worst first.
pub(crate) fn baselines(found: &[Finding]) -> Vec<Period> {
    let all = || found.iter().flat_map(|it| std::iter::once(it).chain(&it.symptoms));
    let shortage = all().filter(|it| MEMORY.contains(&it.kind)).filter_map(|it| it.since).max();
    let filling =
        shortage.into_iter().flat_map(|it| FILLING_MINUTES.map(|ago| it.saturating_sub(ago * 60_000)));
    let about_keys = found.iter().filter(|it| it.culprit.store().is_some() || it.actor.has_sender());
    let onsets = about_keys.filter_map(|it| it.since).take(ONSETS_MAX).chain(filling);
    let ends = onsets.map(|onset| onset.saturating_sub(MARGIN_MS) / STEP_MS * STEP_MS);
    ends.map(|end| (end.saturating_sub(BASELINE_MS), end)).collect()
}

impl Past {
    /// Empty until the evaluator has run its first comparison, and while a node is missing.
    pub(crate) fn of(nodes: &Nodes) -> Self {
        let Some((_, recent)) = shifts::recent(nodes) else { return Self::default() };
        let mut baselines: Vec<_> = recent.baselines.iter().map(|it| (it.period, it.totals())).collect();
        baselines.retain(|(_, it)| {
            it.seconds >= BASELINE_SECONDS_MIN
                && it.names((Measure::Commands, Dimension::Source)).next().is_some()
        });
        baselines.sort_by_key(|(period, _)| period.1);
        Self { latest: recent.latest.totals(), lately: recent.lately.totals(), baselines }
    }

    /// Compares the present with the last baseline before `since`, or else with the oldest baseline.
    pub(crate) fn since(&self, since: Option<UnixMillis>) -> Option<Pair<'_>> {
        let before =
            self.baselines.iter().rfind(|(period, _)| since.is_none_or(|it| period.1 <= it + STEP_MS));
        before.or(self.baselines.first()).map(|(_, before)| Pair { before, after: &self.latest })
    }

    /// The actor of most of the matching activity: in the last seconds, or else in the last minutes.
    pub(crate) fn main(&self, measure: Measure, matches: impl Fn(Labels<'_>) -> bool) -> Actor {
        let of = |totals: &Totals| {
            let parts = totals.parts(measure);
            Actor::common(parts.iter().filter(|it| matches(it.labels)).map(|it| (it.labels, it.after.least)))
        };
        Some(of(&self.latest)).filter(Actor::has_sender).unwrap_or_else(|| of(&self.lately))
    }
}
