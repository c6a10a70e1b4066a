//! The counts of the client rules, for `RULE LIST` and as metrics.

use hypercache_client::rules::{Counts, Report as RuleReport, Rule};
use hypercache_cluster::survey::{Query, Survey};
use hypercache_data::keyspace::entry::UnixMillis;
use hypercache_store::clock::unix_millis;
use hypercache_telemetry::Collector;
use hypercache_telemetry::catalogue::costs;
use serde::{Deserialize, Serialize};

use crate::document::Field;
use crate::{Diagnoser, Document, Report, Viewer};

/// Selects one of the counts.
type Figure = fn(Counts) -> f64;

/// The arguments of `RULE LIST`.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Request {}

impl Request {
    /// The connections of all nodes to which the rule `name` applies.
    pub fn connections(survey: &Survey<Vec<RuleReport>>, name: &str) -> u64 {
        let reports = survey.replies.iter().flat_map(|(_, reports)| reports);
        reports.filter(|report| report.rule.name == name).map(|report| report.counts.connections).sum()
    }
}

impl Query for Request {
    const NAME: &'static str = "client-rules";
    type Source = Diagnoser;
    type Reply = Vec<RuleReport>;

    fn answer(&self, diagnosis: &Diagnoser) -> Result<Self::Reply, String> {
        Ok(diagnosis.sources.clients.rule_reports())
    }
}

impl Report for Request {
    fn document(&self, survey: &Survey<Self::Reply>, _: &Viewer) -> Document {
        let now = unix_millis();
        let rules = merge(survey.replies.iter().flat_map(|(_, reports)| reports));
        Document(vec![("rules", Field::List(rules.iter().map(|report| document(report, now)).collect()))])
    }
}

/// Adds up the counts of all nodes for the rules that have not expired, and sorts the rules by name. If the nodes have
/// different versions of a rule, the newest is returned.
pub(crate) fn merge<'a>(reports: impl Iterator<Item = &'a RuleReport>) -> Vec<RuleReport> {
    let now = unix_millis();
    let mut rules: Vec<_> = reports.filter(|report| report.rule.until > now).cloned().collect();
    rules
        .sort_by(|left, right| (&left.rule.name, right.rule.since).cmp(&(&right.rule.name, left.rule.since)));
    rules.dedup_by(|other, first| {
        if other.rule == first.rule {
            first.counts += other.counts;
        }
        other.rule.name == first.rule.name
    });
    rules
}

/// The fields that an offered rule has in common with a rule in force.
pub(crate) fn definition(rule: &Rule) -> Document {
    let conditions = &rule.conditions;
    Document(vec![
        ("name", Field::Text(rule.name.clone())),
        ("user", Field::text(conditions.user.as_ref())),
        ("client_name", Field::text(conditions.client_name.as_ref())),
        ("host", Field::text(conditions.host.as_ref())),
        ("commands", Field::Texts(conditions.commands.clone())),
        ("prefix", Field::text(conditions.prefix.as_deref().map(String::from_utf8_lossy))),
        ("action", Field::Text(rule.action.word().to_owned())),
        ("limit", rule.action.limit().map_or(Field::Null, Field::Number)),
    ])
}

pub(crate) fn document(RuleReport { rule, counts }: &RuleReport, now: UnixMillis) -> Document {
    let mut document = definition(rule);
    document.0.extend([
        ("dry_run", Field::Flag(rule.dry_run)),
        ("since", Field::Count(rule.since)),
        ("until", Field::Count(rule.until)),
        ("seconds_left", Field::Count(rule.until.saturating_sub(now).div_ceil(1000))),
        ("connections", Field::Count(counts.connections)),
        ("matched", Field::Count(counts.matched)),
        ("refused", Field::Count(counts.refused)),
        ("delayed", Field::Count(counts.delayed)),
        ("delay_seconds", Field::decimal(counts.delay_micros as f64 / 1e6, 3)),
        ("over_limit", Field::Count(counts.over_limit)),
    ]);
    document
}

pub(crate) fn write_metrics(diagnosis: &Diagnoser, page: &mut Collector<'_>) {
    let (rules, now) = (diagnosis.sources.clients.rules().active(), unix_millis());
    let labelled = || {
        rules.iter().map(|active| {
            let rule = &active.rule;
            ([rule.name.as_str(), rule.action.word(), if rule.dry_run { "true" } else { "false" }], active)
        })
    };
    let remaining = labelled().map(|(labels, it)| (labels, it.rule.until.saturating_sub(now) as f64 / 1e3));
    page.metric(costs::RULE_REMAINING.info(), remaining);
    let counters: [(_, Figure); 5] = [
        (costs::RULE_MATCHED.info(), |counts| counts.matched as f64),
        (costs::RULE_REFUSED.info(), |counts| counts.refused as f64),
        (costs::RULE_DELAYED.info(), |counts| counts.delayed as f64),
        (costs::RULE_OVER_LIMIT.info(), |counts| counts.over_limit as f64),
        (costs::RULE_DELAY.info(), |counts| counts.delay_micros as f64 / 1e6),
    ];
    for (info, value) in counters {
        page.metric(info, labelled().map(|(labels, it)| (labels, value(it.counts()))));
    }
}
