//! `DIAGNOSE`: what is wrong now, the worst first.

use hypercache_cluster::survey::{Query, Survey};
use hypercache_store::clock::unix_millis;
use serde::{Deserialize, Serialize};

use crate::comparison::shift::Shift;
use crate::comparison::words;
use crate::document::Field;
use crate::evidence::Evidence;
use crate::history::entry::Headline;
use crate::mutes::Mute;
use crate::prefixes::Pattern;
use crate::remedies::{Advisor, Remedy, in_force};
use crate::rules::{Culprit, Finding, Severity};
use crate::{Diagnoser, Document, Report, Viewer, headline, recording, rules};

/// The limit on findings of one kind in a reply, so that one kind cannot bury the others.
const FINDINGS_PER_KIND: usize = 5;
const SYMPTOMS_MAX: usize = 10;
const NOTICES_MAX: usize = 10;
/// A longer key is truncated.
const KEY_CHARACTERS_MAX: usize = 256;

/// The request has no arguments.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub struct Request {}

impl Query for Request {
    const NAME: &'static str = "diagnosis";
    type Source = Diagnoser;
    type Reply = Evidence;

    fn answer(&self, diagnosis: &Diagnoser) -> Result<Evidence, String> {
        Ok(diagnosis.evidence())
    }
}

/// What the evidence of all nodes amounts to.
#[derive(Debug, Default)]
pub(super) struct Evaluation {
    /// The worst first, without the muted ones.
    pub findings: Vec<Finding>,
    pub muted: Vec<Finding>,
    /// What is unusual but does no harm.
    pub notices: Vec<Finding>,
    pub patterns: Vec<Pattern>,
}

/// Applies the rules, finds the causes, separates the muted findings, and joins the unmuted findings into incidents.
pub(super) fn evaluate(survey: &Survey<Evidence>) -> Evaluation {
    let is_muted = |finding: &Finding| {
        mutes(survey).iter().any(|mute| mute.covers(finding.kind.name(), &finding.culprit.text()))
    };
    let patterns = rules::merged_patterns(&survey.replies);
    let found = rules::findings(survey, &patterns);
    let explained = rules::causes::explain(found, &survey.replies, &patterns, unix_millis());
    let (mut muted, mut findings): (Vec<_>, Vec<_>) = explained.into_iter().partition(is_muted);
    for finding in &mut findings {
        muted.extend(finding.symptoms.extract_if(.., |symptom| is_muted(symptom)));
    }
    let mut notices = findings.extract_if(.., |it| it.is_notice).collect();
    rules::incidents::join(&mut findings, &mut notices, &survey.replies, &patterns);
    muted.extend(findings.extract_if(.., |it| is_muted(it)));
    muted.retain(|it| !it.is_notice);
    rules::sort(&mut findings);
    Evaluation { findings, muted, notices, patterns }
}

/// All nodes have the same mutes, and the first reply is the local one.
fn mutes(survey: &Survey<Evidence>) -> &[Mute] {
    survey.replies.first().map_or(&[], |(_, node)| &node.mutes)
}

impl Report for Request {
    fn document(&self, survey: &Survey<Evidence>, viewer: &Viewer) -> Document {
        let Evaluation { findings: all, muted, notices, patterns } = evaluate(survey);
        let status = all.first().map_or("healthy", |worst| worst.severity.word());
        let (mut listed, mut hidden) = (Vec::<&Finding>::new(), 0);
        for finding in &all {
            let visible: Vec<_> = if is_visible(finding, viewer) {
                vec![finding]
            } else {
                hidden += 1;
                finding.symptoms.iter().filter(|symptom| is_visible(symptom, viewer)).collect()
            };
            for finding in visible {
                if listed.iter().filter(|known| known.kind == finding.kind).count() < FINDINGS_PER_KIND {
                    listed.push(finding);
                }
            }
        }
        let shifts =
            rules::shifts::recent(&survey.replies).into_iter().flat_map(|(_, recent)| &recent.shifts);
        let shift = |(since, shift): &(u64, Shift)| {
            let mut document = shift.document(&[], viewer);
            // The findings say what is harmful now.
            document.0.retain(|(name, _)| ["measure", "summary"].contains(name));
            let headline = words::conclusion(std::slice::from_ref(shift), viewer);
            document.0.extend([("since", Field::Count(*since)), ("headline", Field::text(headline))]);
            document
        };
        let notices = notices.iter().filter(|it| is_visible(it, viewer)).take(NOTICES_MAX);
        let mutes = mutes(survey).iter().filter(|_| viewer.is_unrestricted());
        // Remedies name clients and keys of any store, and only an unrestricted user can apply a remedy.
        let now = unix_millis();
        let advisor = viewer.is_unrestricted().then(|| Advisor::new(&survey.replies, &patterns));
        let in_force = advisor.as_ref().map_or(&[][..], |it| &it.rules);
        let holding = in_force.iter().filter(|it| in_force::is_holding(it)).count();
        Document(vec![
            ("status", Field::Text(status.to_owned())),
            ("summary", Field::Text(summary(&all, listed.len(), hidden, muted.len(), holding))),
            (
                "findings",
                Field::List(listed.into_iter().map(|it| document(it, viewer, advisor.as_ref())).collect()),
            ),
            ("forecasts", Field::List(rules::forecast::documents(&survey.replies, &patterns, viewer))),
            ("hidden_findings", Field::Count(hidden as u64)),
            ("muted_findings", Field::Count(muted.len() as u64)),
            ("mutes", Field::List(mutes.map(Mute::document).collect())),
            ("shifts", Field::List(shifts.map(shift).collect())),
            ("notices", Field::List(notices.map(|it| notice(it, viewer)).collect())),
            ("rules", Field::List(in_force.iter().map(|it| in_force::document(it, now)).collect())),
        ])
    }
}

impl Diagnoser {
    /// The findings of a node that does not have the cluster's current users, and so must reveal no data. None if the
    /// node knows of nothing that is wrong with the cluster.
    pub fn cluster_findings(&self, viewer: &Viewer) -> Option<Document> {
        let replies = vec![(self.sources.recording.node.clone(), self.cluster_evidence())];
        let survey = Survey { replies, missing: Vec::new() };
        (!evaluate(&survey).findings.is_empty()).then(|| Request {}.document(&survey, viewer))
    }
}

fn is_visible(finding: &Finding, viewer: &Viewer) -> bool {
    let changed = finding.cause.as_ref().and_then(|cause| cause.store.as_deref());
    changed.is_none_or(|store| viewer.sees_store(store))
        && match &finding.culprit {
            Culprit::Store(store) => viewer.sees_store(store),
            Culprit::Pattern(store, pattern) => viewer.sees_pattern(store, pattern),
            Culprit::Key(store, key) => viewer.sees_key(store, key),
            Culprit::Client(_) | Culprit::Node(_) => true,
        }
}

fn summary(all: &[Finding], listed: usize, hidden: usize, muted: usize, holding: usize) -> String {
    let critical = all.iter().filter(|finding| finding.severity == Severity::Critical).count();
    let text = match all.len() {
        0 => "Healthy: no problems found".to_owned(),
        1 => "1 problem found".to_owned(),
        many => format!("{many} problems found"),
    };
    text + &counts(&[
        (critical, "critical"),
        (hidden, "hidden by your ACL rules"),
        (all.len().saturating_sub(listed + hidden), "smaller and not listed"),
        (muted, "muted"),
        (holding, if holding == 1 { "rule holding clients back" } else { "rules holding clients back" }),
    ]) + "."
}

/// Lists the counts that are not 0, each after a comma.
pub(super) fn counts(counts: &[(usize, &str)]) -> String {
    counts.iter().filter(|(count, _)| *count > 0).map(|(count, what)| format!(", {count} {what}")).collect()
}

/// The fields that a finding has in common with a symptom.
fn brief(finding: &Finding, viewer: &Viewer) -> Document {
    let channel = finding.channel.as_deref().filter(|channel| viewer.sees_channel(channel));
    let channel = channel.map(printable);
    let mut headline = headline::of(finding, unix_millis()).words(|it| recording::is_visible(it, viewer));
    headline.extend(channel.iter().map(|it| format!(" (channel {it})")));
    let channel = channel.map(|it| format!(" The client was subscribed to {it}.")).unwrap_or_default();
    let store = finding.culprit.store().unwrap_or_default();
    let pattern = finding.new_pattern.as_deref().filter(|pattern| viewer.sees_pattern(store, pattern));
    let pattern = pattern.map(|it| format!(" The new pattern is {it}.")).unwrap_or_default();
    let keys = finding.pattern.as_ref().filter(|(store, pattern)| viewer.sees_pattern(store, pattern));
    let keys =
        keys.map(|(store, it)| format!(" The keys match {it} in the store {store}.")).unwrap_or_default();
    Document(vec![
        ("kind", Field::Text(finding.kind.name().to_owned())),
        ("severity", Field::Text(finding.severity.word().to_owned())),
        ("store", Field::text(finding.culprit.store())),
        ("culprit", Field::Text(finding.culprit.text())),
        ("evidence", Field::Text(finding.evidence.clone() + &keys + &channel + &pattern)),
        ("headline", Field::Text(Headline::end(&headline))),
    ])
}

fn notice(finding: &Finding, viewer: &Viewer) -> Document {
    let mut document = brief(finding, viewer);
    document.0.retain(|(name, _)| *name != "severity");
    document.0.push(("since", finding.since.map_or(Field::Null, Field::Count)));
    document
}

fn document(finding: &Finding, viewer: &Viewer, advisor: Option<&Advisor<'_>>) -> Document {
    let symptoms = finding.symptoms.iter().filter(|symptom| is_visible(symptom, viewer));
    let (mut document, actor) = (brief(finding, viewer), headline::actor(finding).visible(viewer));
    let (remedy, holder) =
        (advisor.and_then(|it| it.offer(finding)), advisor.and_then(|it| it.holder(finding)));
    if let Some(holder) = holder {
        document.append("headline", &in_force::remark(holder, unix_millis()));
    }
    document.0.extend([
        ("action", Field::Text(finding.action.clone())),
        ("trace_id", Field::text(finding.trace_id.as_ref())),
        ("since", finding.since.map_or(Field::Null, Field::Count)),
        ("cause", finding.cause.as_ref().map_or(Field::Null, |cause| Field::Map(cause.document()))),
        ("symptoms", Field::List(symptoms.take(SYMPTOMS_MAX).map(|it| brief(it, viewer)).collect())),
        ("actor", if actor.is_empty() { Field::Null } else { Field::Map(actor.document()) }),
        ("series", Field::List(headline::series(finding, viewer))),
        ("remedy", Field::text(remedy.as_ref().and_then(Remedy::line))),
        ("remedy_details", remedy.map_or(Field::Null, |it| Field::Map(it.document()))),
        ("held_by", Field::text(holder.map(|it| &it.rule.name))),
    ]);
    document
}

/// A key as text. A key that is not printable UTF-8 is escaped as `redis-cli` does it.
pub(super) fn printable(key: &[u8]) -> String {
    let text = str::from_utf8(key).ok().filter(|text| !text.contains(char::is_control));
    let text = text.map_or_else(|| key.escape_ascii().to_string(), str::to_owned);
    match text.char_indices().nth(KEY_CHARACTERS_MAX) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text,
    }
}
