//! Clients and key patterns that appeared just before a problem began.
//!
//! After a start or a failover everything is new, so a client or a pattern counts only if another client or pattern is
//! clearly older.

use hypercache_base::human::percent;
use hypercache_data::keyspace::entry::UnixMillis;
use hypercache_diagnosis_workload::prefixes::{Figure, OTHER};
use hypercache_telemetry::ChangeKind;

use crate::changes::Change;
use crate::prefixes::Pattern;
use crate::profile::Writes;
use crate::rules::causes::{MEMORY, precedes};
use crate::rules::{Culprit, Finding, Nodes};

/// How much older than a newcomer another client or pattern must be.
pub(super) const ESTABLISHED_SECONDS: f64 = 20.0;
/// A new pattern explains a lack of memory if it has at least this share of its store.
const MEMORY_SHARE_MIN: f64 = 0.25;

/// Links the findings that have no cause yet.
pub(super) fn link(found: &mut [Finding], nodes: &Nodes, patterns: &[Pattern], now: UnixMillis) {
    for finding in found.iter_mut().filter(|finding| finding.cause.is_none()) {
        let cause = match (&finding.culprit, finding.culprit.store()) {
            (Culprit::Client(label), _) => new_client(label, nodes, now).map(|change| (change, None)),
            (_, Some(store)) => new_pattern(finding, store, patterns, now),
            _ => None,
        };
        if let Some((change, pattern)) = cause.filter(|(change, _)| precedes(change, finding, now)) {
            (finding.cause, finding.new_pattern) = (Some(change), pattern);
        }
    }
}

/// Whether a pattern appeared after the traffic had begun.
pub(super) fn is_newcomer(pattern: &Pattern, nodes: &Nodes) -> bool {
    nodes
        .iter()
        .flat_map(|(_, node)| &node.patterns)
        .any(|it| it.seconds >= pattern.seconds + ESTABLISHED_SECONDS)
}

/// When a client or a pattern that is `seconds` old appeared. None unless one of `ages` is clearly older.
fn appeared(seconds: f64, ages: impl Iterator<Item = f64>, now: UnixMillis) -> Option<UnixMillis> {
    let oldest = ages.fold(0.0, f64::max);
    (oldest >= seconds + ESTABLISHED_SECONDS).then(|| now.saturating_sub((seconds * 1e3) as u64))
}

fn new_client(label: &str, nodes: &Nodes, now: UnixMillis) -> Option<Change> {
    let accounts = nodes.iter().flat_map(|(_, node)| &node.clients);
    let own = accounts.clone().filter(|(owner, _)| owner.label() == label);
    let seconds = own.map(|(_, account)| account.seconds).max_by(f64::total_cmp).filter(|it| *it > 0.0)?;
    Some(Change {
        time: appeared(seconds, accounts.map(|(_, account)| account.seconds), now)?,
        kind: ChangeKind::NewClient,
        client: Some(label.to_owned()),
        detail: "the first connection".to_owned(),
        ..Change::default()
    })
}

/// The appearance of a new pattern as a change. Also returns the pattern, unless the pattern is the finding's culprit.
fn new_pattern(
    finding: &Finding,
    store: &str,
    patterns: &[Pattern],
    now: UnixMillis,
) -> Option<(Change, Option<String>)> {
    let patterns = patterns.iter().filter(|it| it.store == store);
    let ages = || patterns.clone().map(|it| it.seconds);
    let total: f64 = patterns.clone().map(|it| it.value(Figure::Memory)).sum();
    let share = |pattern: &Pattern| pattern.value(Figure::Memory) / total.max(1.0);
    let is_culprit = |pattern: &Pattern| finding.culprit == pattern.culprit();
    let lacks_memory = MEMORY.contains(&finding.kind);
    let is_involved =
        |it: &&Pattern| if lacks_memory { share(it) >= MEMORY_SHARE_MIN } else { is_culprit(it) };
    let new = patterns.clone().filter(|it| it.text != OTHER).filter(is_involved);
    let new = new.filter_map(|it| Some((it, appeared(it.seconds, ages(), now)?)));
    let (pattern, time) = new.max_by(|left, right| share(left.0).total_cmp(&share(right.0)))?;
    let detail = if is_culprit(pattern) {
        "the first use of this pattern".to_owned()
    } else {
        format!("the first use of a pattern that now has {} of the store", percent(share(pattern)))
    };
    let change = Change {
        time,
        kind: ChangeKind::NewPattern,
        store: Some(store.to_owned()),
        client: pattern.profile.writers(Writes::All).first().map(|(writer, _)| writer.host.clone()),
        detail,
        ..Change::default()
    };
    Some((change, (!is_culprit(pattern)).then(|| pattern.text.clone())))
}
