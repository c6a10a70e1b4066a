//! The findings and changes of the whole cluster, and the periods in which it was evaluated.
//!
//! Every node has a journal. Merging is idempotent, so journals converge in whatever order nodes exchange their pages.

use std::collections::BTreeMap;
use std::sync::Arc;

use hypercache_data::keyspace::entry::UnixMillis;
use serde::{Deserialize, Serialize};

use crate::history::Settings;
use crate::history::entry::{Change, Entry, Incident, NODE_MISSING};

const BYTES_MAX: usize = 2_300_000;
const PAGE_BYTES: usize = 128 << 10;
const PERIODS_MAX: usize = 256;
/// Evaluations this far apart count as continuous. It allows for a change of the evaluating node.
const PAUSE_MS_MAX: u64 = 20_000;
/// Even without a history, the end of a finding must reach the other nodes.
const DISABLED_MS: u64 = 15 * 60_000;

/// The first and the last millisecond.
pub type Period = (UnixMillis, UnixMillis);

/// A part of a journal.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Page {
    pub entries: Vec<Entry>,
    /// The periods in which findings were evaluated, in order.
    pub evaluated: Vec<Period>,
    /// The end of the newest entry that was dropped because the journal was full.
    pub dropped_until: Option<UnixMillis>,
}

#[derive(Default)]
pub struct Journal {
    settings: Settings,
    /// By ID, each with the version of its last change.
    entries: BTreeMap<u64, (u64, Arc<Entry>)>,
    /// Counts the changes to this node's journal.
    version: u64,
    bytes: usize,
    evaluated: Vec<Period>,
    dropped_until: Option<UnixMillis>,
}

impl Journal {
    pub(super) fn new(settings: Settings) -> Self {
        Self { settings, ..Self::default() }
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn keeps_keys(&self) -> bool {
        self.settings.keeps_keys
    }

    /// Adds an entry, or merges it into the one with its ID.
    pub fn add(&mut self, mut entry: Entry) {
        let id = entry.id();
        if let Entry::Finding(_, incident) = &mut entry
            && !self.settings.keeps_keys
        {
            incident.hide_key_text();
        }
        if let Some((_, known)) = self.entries.get(&id) {
            let (Entry::Finding(_, old), Entry::Finding(_, new)) = (&**known, &entry) else { return };
            let mut merged = old.clone();
            merged.absorb(new);
            if merged == *old {
                return;
            }
            self.bytes -= known.bytes();
            entry = Entry::Finding(id, merged);
        }
        (self.version, self.bytes) = (self.version + 1, self.bytes + entry.bytes());
        self.entries.insert(id, (self.version, Arc::new(entry)));
        if self.bytes > BYTES_MAX {
            self.shrink();
        }
    }

    pub fn merge(&mut self, page: Page) {
        page.entries.into_iter().for_each(|entry| self.add(entry));
        page.evaluated.into_iter().for_each(|period| self.note_evaluated(period));
        self.dropped_until = self.dropped_until.max(page.dropped_until);
    }

    pub fn note_evaluated(&mut self, period: Period) {
        self.evaluated.push(period);
        join(&mut self.evaluated);
        let excess = self.evaluated.len().saturating_sub(PERIODS_MAX);
        self.evaluated.drain(..excess);
    }

    /// Frees a tenth. It drops the oldest entries of the kind that takes the most, so that a flood displaces only itself.
    fn shrink(&mut self) {
        let mut kinds = BTreeMap::<&str, (usize, Vec<_>)>::new();
        for (id, (_, entry)) in &self.entries {
            let (bytes, entries) = kinds.entry(entry.kind()).or_default();
            *bytes += entry.bytes();
            entries.push((entry.ended().unwrap_or(UnixMillis::MAX), *id, entry.bytes()));
        }
        let mut kinds: Vec<_> = kinds.into_values().collect();
        kinds.iter_mut().for_each(|(_, entries)| entries.sort_unstable_by(|left, right| right.cmp(left)));
        while self.bytes > BYTES_MAX / 10 * 9 {
            let has_ended = |entries: &[(u64, u64, usize)]| entries.last().map(|it| it.0 < UnixMillis::MAX);
            let largest = kinds.iter_mut().max_by_key(|(bytes, entries)| (has_ended(entries), *bytes));
            let Some((total, entries)) = largest else { return };
            let Some((ended, id, bytes)) = entries.pop() else { return };
            self.entries.remove(&id);
            (*total, self.bytes) = (*total - bytes, self.bytes - bytes);
            self.dropped_until = self.dropped_until.max(Some(ended).filter(|ended| *ended < UnixMillis::MAX));
        }
    }

    pub(super) fn expire(&mut self, now: UnixMillis) {
        let cutoff = if self.settings.is_enabled() {
            self.settings.cutoff(now)
        } else {
            now.saturating_sub(DISABLED_MS)
        };
        self.entries.retain(|_, (_, entry)| {
            let is_kept = entry.ended().is_none_or(|ended| ended >= cutoff);
            self.bytes -= if is_kept { 0 } else { entry.bytes() };
            is_kept
        });
        self.evaluated.retain(|(_, end)| *end >= cutoff);
        self.evaluated.iter_mut().for_each(|(start, _)| *start = cutoff.max(*start));
        self.dropped_until = self.dropped_until.filter(|time| *time >= cutoff);
    }

    pub(super) fn incidents(&self) -> impl Iterator<Item = (u64, &Incident)> {
        self.entries.values().filter_map(|(_, entry)| match &**entry {
            Entry::Finding(id, incident) => Some((*id, &**incident)),
            Entry::Change(_) => None,
        })
    }

    /// The findings that have not ended, with their IDs.
    pub fn open(&self) -> impl Iterator<Item = (u64, &Incident)> {
        self.incidents().filter(|(_, incident)| !incident.has_ended)
    }

    fn page(&self, entries: Vec<Entry>) -> Page {
        Page { entries, evaluated: self.evaluated.clone(), dropped_until: self.dropped_until }
    }

    /// The next entries that changed after a version, and the version to continue from.
    pub fn after(&self, mut version: u64) -> (Page, u64) {
        let mut changed: Vec<_> = self.entries.values().filter(|(changed, _)| *changed > version).collect();
        changed.sort_unstable_by_key(|(changed, _)| *changed);
        let (mut entries, mut bytes) = (Vec::new(), 0);
        for (changed, entry) in changed {
            if bytes >= PAGE_BYTES {
                break;
            }
            (version, bytes) = (*changed, bytes + entry.bytes());
            entries.push(Entry::clone(entry));
        }
        (self.page(entries), version)
    }

    /// As `after`, with all open findings even if they belong to a later page. The receiver may have to evaluate next.
    pub fn after_with_open(&self, version: u64) -> (Page, u64) {
        let (mut page, next) = self.after(version);
        let open =
            self.entries.values().filter(|(changed, entry)| *changed > next && entry.ended().is_none());
        page.entries.extend(open.map(|(_, entry)| Entry::clone(entry)));
        (page, next)
    }

    pub fn between(&self, (from, to): Period) -> Page {
        let entries = self.entries.values().filter(|(_, entry)| entry.overlaps(from, to));
        self.page(entries.map(|(_, entry)| Entry::clone(entry)).collect())
    }
}

/// Sorts periods, and joins those with at most a short pause between them.
fn join(periods: &mut Vec<Period>) {
    periods.sort_unstable();
    periods.dedup_by(|next, previous| {
        let is_continued = next.0 <= previous.1.saturating_add(PAUSE_MS_MAX);
        if is_continued {
            previous.1 = previous.1.max(next.1);
        }
        is_continued
    });
}

/// What several nodes know about a period.
#[derive(Debug, Default)]
pub struct Timeline {
    /// Both lists have the oldest first.
    pub findings: Vec<Incident>,
    pub changes: Vec<Change>,
    /// The parts of the period in which no node evaluated findings, or whose history is gone.
    pub gaps: Vec<Period>,
    pub dropped_until: Option<UnixMillis>,
}

impl Timeline {
    pub fn merge<'a>(pages: impl Iterator<Item = &'a Page>, period: Period, now: UnixMillis) -> Self {
        let (mut timeline, mut evaluated, mut by_id) = (Self::default(), Vec::new(), BTreeMap::new());
        for page in pages {
            evaluated.extend(&page.evaluated);
            timeline.dropped_until =
                timeline.dropped_until.max(page.dropped_until.filter(|it| *it >= period.0));
            for entry in &page.entries {
                match entry {
                    Entry::Change(change) => timeline.changes.push(change.clone()),
                    Entry::Finding(id, incident) => {
                        by_id.entry(*id).or_insert_with(|| Incident::clone(incident)).absorb(incident);
                    }
                }
            }
        }
        timeline.changes.sort();
        timeline.changes.dedup();
        timeline.findings = coalesce(by_id.into_values().collect());
        // A node that was away may not know that a finding has ended.
        timeline.findings.retain(|incident| incident.ended().is_none_or(|ended| ended >= period.0));
        timeline.gaps = gaps(evaluated, period, now);
        timeline
    }
}

/// Both sides of a network partition evaluate. This joins what they both saw, and leaves out the nodes that were missing
/// only from the view of a node that was cut off itself.
fn coalesce(mut incidents: Vec<Incident>) -> Vec<Incident> {
    let end = |incident: &Incident| incident.ended().unwrap_or(UnixMillis::MAX);
    let missing = incidents.iter().filter(|it| &*it.kind == NODE_MISSING && !it.is_minority_view);
    let missing: Vec<_> = missing.map(|it| (it.culprit.text.clone(), it.started, end(it))).collect();
    incidents.retain(|it| {
        let was_cut_off = |(node, from, to): &(Box<str>, u64, u64)| {
            *node == it.observer && it.started <= *to && *from <= end(it)
        };
        !(&*it.kind == NODE_MISSING && it.is_minority_view && missing.iter().any(was_cut_off))
    });
    incidents.sort_by_cached_key(|it| (it.problem(), it.started));
    incidents.dedup_by(|next, previous| {
        let is_same = next.problem() == previous.problem() && next.started <= end(previous);
        if is_same {
            previous.absorb(next);
        }
        is_same
    });
    incidents.sort_by_key(|it| it.started);
    incidents
}

fn gaps(mut evaluated: Vec<Period>, (from, to): Period, now: UnixMillis) -> Vec<Period> {
    join(&mut evaluated);
    let (mut gaps, mut covered) = (Vec::new(), from);
    for (start, end) in evaluated {
        if start.min(to) > covered {
            gaps.push((covered, start.min(to)));
        }
        // The next evaluation is not due yet.
        covered = covered.max(if now.abs_diff(end) <= PAUSE_MS_MAX { UnixMillis::MAX } else { end });
    }
    if covered < to {
        gaps.push((covered, to));
    }
    gaps
}
