//! The post-mortem report: one HTML page without scripts or links to anything else.

use hypercache_base::chart::STYLE as CHART_STYLE;
use hypercache_base::human::utc;
use hypercache_diagnosis_reports::comparison::{Comparison, Flow, Shift};
use hypercache_diagnosis_reports::coverage::Coverage;
use hypercache_diagnosis_reports::findings::{Change, Forecast};
use hypercache_diagnosis_reports::history::History;
use hypercache_diagnosis_reports::timeline::{PastFinding, Timeline};

use crate::diagnose::chart::{Charts, escape};

const STYLE: &str = include_str!("report.css");

/// The title and the series of each chart.
const CHARTS: [(&str, &[&str]); 14] = [
    ("Commands per second", &["commands", "errors"]),
    ("Latency", &["latency_p50", "latency_p99"]),
    ("Memory", &["memory_used", "memory_limit"]),
    ("Memory by pattern", &["pattern_memory"]),
    ("Keys", &["keys"]),
    ("Keys by pattern", &["pattern_keys"]),
    ("Lookups per second", &["hits", "misses"]),
    ("Accesses per second by pattern", &["pattern_accesses"]),
    ("Commands per second by client", &["client_commands"]),
    ("CPU by client, as a share of one core", &["client_cpu"]),
    ("Evictions and expirations per second", &["evictions", "expirations"]),
    ("Connections", &["connections"]),
    ("Queue depth", &["queue_depth"]),
    ("Disk", &["disk_used", "disk_free"]),
];

/// The start of the charts. They omit the time before the history begins.
pub(super) fn start(Timeline { from, to, gaps, findings, changes, .. }: &Timeline) -> u64 {
    let Some(gap) = gaps.first().filter(|gap| gap.from == *from && gap.to != *to) else { return *from };
    let firsts = [findings.first().map(|it| it.started), changes.first().map(|it| it.time)];
    firsts.into_iter().flatten().fold(gap.to, u64::min).max(*from)
}

/// A section is left out if it has no content.
fn section(title: &str, (open, close): (&str, &str), content: impl Iterator<Item = String>) -> String {
    let content: String = content.collect();
    if content.is_empty() { content } else { format!("<h2>{title}</h2>\n{open}{content}{close}\n") }
}

/// The titles and texts that explain a finding.
fn details(finding: &PastFinding) -> Vec<(&'static str, String)> {
    let length = match finding.length().zip(finding.ended) {
        Some((length, ended)) => format!("{length}, until {}", utc(ended)),
        None => "ongoing".to_owned(),
    };
    let mut details = vec![("Time", format!("{} ({length})", utc(finding.started)))];
    details.extend(finding.headline.iter().map(|headline| ("Summary", headline.clone())));
    details.push(("Evidence", finding.problem.evidence.clone()));
    details
        .extend(finding.cause.iter().map(|it| ("Cause", format!("{} at {}", it.describe(), utc(it.time)))));
    details.extend(finding.symptoms.iter().map(|it| ("Symptom", format!("{}. {}", it.title(), it.evidence))));
    details.push(("Action", finding.action.clone()));
    details.extend(finding.remedies.iter().map(|it| ("Remedy", it.summary.clone())));
    details
}

fn finding((at, finding): (usize, &PastFinding)) -> String {
    let (number, severity) = (at + 1, finding.problem.severity.word());
    let row = |(title, text): (&str, String)| format!("<dt>{title}</dt><dd>{}</dd>", escape(&text));
    let rows: String = details(finding).into_iter().map(row).collect();
    let title = escape(&finding.problem.title());
    format!(
        "<article id=\"finding-{number}\" class=\"{severity}\"><h3>{number}. <b>{severity}</b> {title}</h3>\
         <dl>{rows}</dl></article>\n"
    )
}

/// A shift's summary, and a line for each of its flows.
fn shift(shift: &Shift) -> String {
    let flow = |it: &Flow| format!("<br>{:.0} %: {}", it.part.share * 100.0, escape(&it.describe()));
    let flows: String = shift.flows.iter().map(flow).collect();
    let mark = if shift.harmful { "[harmful] " } else { "" };
    let hidden =
        if shift.hidden_subjects > 0 { "<br>Your ACL rules hide some patterns or stores." } else { "" };
    format!("<li>{mark}{}{flows}{hidden}</li>", escape(&shift.summary))
}

fn compared(Comparison { period, baseline, summary, shifts, .. }: &Comparison) -> String {
    let [period, baseline] = [period, baseline].map(|it| format!("{} to {}", utc(it.from), utc(it.to)));
    let shifts: String = shifts.iter().map(shift).collect();
    format!("<h3>{period}, compared with {baseline} UTC</h3><p>{}</p><ul>{shifts}</ul>\n", escape(summary))
}

/// `coverage` is that of `history`.
pub(super) fn page(
    timeline: &Timeline,
    history: &History,
    coverage: &Coverage,
    forecasts: &[Forecast],
    comparisons: &[Comparison],
) -> String {
    let item = |text: String| format!("<li>{}</li>", escape(&text));
    let period = format!("{} to {} UTC", utc(timeline.from), utc(timeline.to));
    let nodes =
        coverage.nodes.as_ref().map(|it| format!(", on {}", escape(&it.join(", ")))).unwrap_or_default();
    let charts = Charts::new(history, timeline);
    let gaps = timeline.gaps.iter().map(|it| format!("No history from {} to {}.", utc(it.from), utc(it.to)));
    let missing =
        coverage.missing().iter().map(|it| format!("The charts leave out {} ({}).", it.node, it.reason));
    let forecasts = forecasts.iter().map(|it| item(format!("{}: {}", it.culprit, it.evidence)));
    let row = |it: &Change| {
        let (kind, detail) = (escape(&it.kind), escape(&it.describe()));
        format!("<tr><td>{}</td><td>{kind}</td><td>{detail}</td></tr>\n", utc(it.time))
    };
    let key = "<p class=\"note\">Numbered bands are findings, and dashed lines are changes.</p><div class=\"charts\">";
    let sections = [
        section("Findings", ("", ""), timeline.findings.iter().enumerate().map(finding)),
        section("Current forecasts", ("<ul>", "</ul>"), forecasts),
        section("Charts", (key, "</div>"), CHARTS.iter().map(|(title, names)| charts.figure(title, names))),
        section("What changed", ("", ""), comparisons.iter().map(compared)),
        section("Changes", ("<table>", "</table>"), timeline.changes.iter().map(row)),
        section("Missing data", ("<ul>", "</ul>"), gaps.chain(missing).map(item)),
    ];
    format!(
        "<!doctype html>\n<html lang=\"en\">\n<meta charset=\"utf-8\">\n\
         <meta http-equiv=\"Content-Security-Policy\" content=\"default-src 'none'; style-src 'unsafe-inline'\">\n\
         <meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\n\
         <title>HyperCache report, {period}</title>\n<style>\n{STYLE}{CHART_STYLE}</style>\n\
         <h1>HyperCache report</h1>\n<p class=\"note\">{period}{nodes}</p>\n<p>{}</p>\n{}</html>\n",
        escape(&timeline.summary),
        sections.concat()
    )
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::sample::sample;

    #[test]
    fn all_text_is_escaped_and_findings_and_changes_are_marked() {
        let bad = "\"'><x-injected>";
        let change = json!({ "time": 5000, "kind": bad, "store": bad, "client": bad, "detail": bad });
        let symptom = json!({ "kind": bad, "store": bad, "culprit": bad, "evidence": bad });
        let mut finding = symptom.clone();
        (finding["action"], finding["cause"], finding["started"]) = (bad.into(), change.clone(), 5000.into());
        (finding["symptoms"], finding["remedies"]) = (json!([symptom]), json!([{ "summary": bad }]));
        let timeline =
            json!({ "from": 0, "to": 20_000, "summary": bad, "findings": [finding], "changes": [change] });
        let series =
            json!({ "name": "pattern_keys", "store": bad, "subject": bad, "values": [1, 2, null, 2] });
        let history = json!({
            "from": 0, "to": 20_000, "step_seconds": 5, "times": [0, 5000, 10_000, 15_000], "series": [series],
            "nodes": [bad], "missing_nodes": [{ "node": bad, "reason": bad }],
        });
        let compared =
            json!({ "summary": bad, "shifts": [{ "summary": bad, "flows": [{ "pattern": bad }] }] });
        let page = page(
            &sample(timeline),
            &sample(history.clone()),
            &sample(history),
            &[sample(json!({ "culprit": bad, "evidence": bad }))],
            &[sample(compared)],
        );
        assert!(!page.contains("<x-") && !page.contains("\"'") && !page.contains("://"), "{page}");
        assert_eq!(page.matches("<svg").count(), 1, "charts without values are left out");
        for part in [
            r#"<rect x="183.5" y="20" width="364.5""#,
            r#"<path class="change" d="M183.5 20V168">"#,
            r#"d="M62.0 94.0H183.5V20.0H305.0M426.5 20.0H548.0""#,
        ] {
            assert!(page.contains(part), "{part} is not in {page}");
        }
    }
}
