//! The post-mortem report: one HTML page without scripts or links to anything else.

use hypercache_report_text::format::{millis, span, utc};
use hypercache_report_text::{describe_change, describe_flow, kind_and_culprit};
use serde_json::Value;

use crate::diagnose::chart::{Charts, escape};
use crate::json::{list, text};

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
pub(super) fn start(timeline: &Value) -> u64 {
    let (from, gap) = (millis(&timeline["from"]), &timeline["gaps"][0]);
    if gap["from"] != timeline["from"] || gap["to"] == timeline["to"] {
        return from;
    }
    let firsts = [&gap["to"], &timeline["findings"][0]["started"], &timeline["changes"][0]["time"]];
    firsts.into_iter().filter_map(Value::as_u64).min().map_or(from, |first| first.max(from))
}

/// A section is left out if it has no content.
fn section(title: &str, (open, close): (&str, &str), content: impl Iterator<Item = String>) -> String {
    let content: String = content.collect();
    if content.is_empty() { content } else { format!("<h2>{title}</h2>\n{open}{content}{close}\n") }
}

/// How long a finding lasted.
fn length(finding: &Value) -> String {
    let Some(ended) = finding["ended"].as_u64() else { return "ongoing".to_owned() };
    format!("{}, until {}", span(ended.saturating_sub(millis(&finding["started"])).max(1000)), utc(ended))
}

/// The titles and texts that explain a finding.
fn details(finding: &Value) -> Vec<(&'static str, String)> {
    let headline = finding["headline"].is_string().then(|| ("Summary", text(&finding["headline"])));
    let mut details: Vec<_> =
        headline.into_iter().chain([("Evidence", text(&finding["evidence"]))]).collect();
    let cause = &finding["cause"];
    if cause.is_object() {
        details.push(("Cause", format!("{} at {}", describe_change(cause), utc(millis(&cause["time"])))));
    }
    let symptom = |it: &Value| ("Symptom", format!("{}. {}", kind_and_culprit(it), text(&it["evidence"])));
    details.extend(list(&finding["symptoms"]).iter().map(symptom));
    details.push(("Action", text(&finding["action"])));
    details.extend(list(&finding["remedies"]).iter().map(|it| ("Remedy", text(&it["summary"]))));
    details
}

fn finding((at, finding): (usize, &Value)) -> String {
    let (number, severity) = (at + 1, escape(&text(&finding["severity"])));
    let time = ("Time", format!("{} ({})", utc(millis(&finding["started"])), length(finding)));
    let rows = [time].into_iter().chain(details(finding));
    let rows: String =
        rows.map(|(title, text)| format!("<dt>{title}</dt><dd>{}</dd>", escape(&text))).collect();
    let title = escape(&kind_and_culprit(finding));
    format!(
        "<article id=\"finding-{number}\" class=\"{severity}\"><h3>{number}. <b>{severity}</b> {title}</h3>\
         <dl>{rows}</dl></article>\n"
    )
}

/// A shift's summary, and a line for each of its flows.
fn shift(shift: &Value) -> String {
    let flow = |it: &Value| {
        format!("{:.0} %: {}", it["share"].as_f64().unwrap_or_default() * 100.0, describe_flow(it))
    };
    let mark = if shift["harmful"] == true { "[harmful] " } else { "" };
    let mut lines = vec![mark.to_owned() + &text(&shift["summary"])];
    lines.extend(list(&shift["flows"]).iter().map(flow));
    lines.extend(
        (shift["hidden_subjects"] != 0).then(|| "Your ACL rules hide some patterns or stores.".to_owned()),
    );
    format!("<li>{}</li>", escape(&lines.join("\n")).replace('\n', "<br>"))
}

fn compared(reply: &Value) -> String {
    let [period, baseline] = [&reply["period"], &reply["baseline"]]
        .map(|period| format!("{} to {}", utc(millis(&period["from"])), utc(millis(&period["to"]))));
    let (summary, shifts) = (escape(&text(&reply["summary"])), list(&reply["shifts"]).iter().map(shift));
    let shifts: String = shifts.collect();
    format!("<h3>{period}, compared with {baseline} UTC</h3><p>{summary}</p><ul>{shifts}</ul>\n")
}

/// Makes the page from the replies of `/api/diagnose?since=`, `/api/history`, `/api/diagnose` and its `compare`.
pub(super) fn page(timeline: &Value, history: &Value, present: &Value, comparisons: &[Value]) -> String {
    let item = |text: String| format!("<li>{}</li>", escape(&text));
    let time = |value: &Value| utc(millis(value));
    let period = format!("{} to {} UTC", time(&timeline["from"]), time(&timeline["to"]));
    let nodes: Vec<_> = list(&history["nodes"]).iter().map(text).collect();
    let nodes = if nodes.is_empty() { String::new() } else { format!(", on {}", escape(&nodes.join(", "))) };
    let charts = Charts::new(history, timeline);
    let gaps = list(&timeline["gaps"])
        .iter()
        .map(|it| format!("No history from {} to {}.", time(&it["from"]), time(&it["to"])));
    let missing = list(&history["missing_nodes"]).iter();
    let missing =
        missing.map(|it| format!("The charts leave out {} ({}).", text(&it["node"]), text(&it["reason"])));
    let forecast = |it: &Value| format!("{}: {}", text(&it["culprit"]), text(&it["evidence"]));
    let row = |it: &Value| {
        let (kind, detail) = (escape(&text(&it["kind"])), escape(&describe_change(it)));
        format!("<tr><td>{}</td><td>{kind}</td><td>{detail}</td></tr>\n", time(&it["time"]))
    };
    let key = "<p class=\"note\">Numbered bands are findings, and dashed lines are changes.</p><div class=\"charts\">";
    let sections = [
        section("Findings", ("", ""), list(&timeline["findings"]).iter().enumerate().map(finding)),
        section(
            "Current forecasts",
            ("<ul>", "</ul>"),
            list(&present["forecasts"]).iter().map(forecast).map(item),
        ),
        section("Charts", (key, "</div>"), CHARTS.iter().map(|(title, names)| charts.figure(title, names))),
        section("What changed", ("", ""), comparisons.iter().map(compared)),
        section("Changes", ("<table>", "</table>"), list(&timeline["changes"]).iter().map(row)),
        section("Missing data", ("<ul>", "</ul>"), gaps.chain(missing).map(item)),
    ];
    format!(
        "<!doctype html>\n<html lang=\"en\">\n<meta charset=\"utf-8\">\n\
         <meta http-equiv=\"Content-Security-Policy\" content=\"default-src 'none'; style-src 'unsafe-inline'\">\n\
         <meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\n\
         <title>HyperCache report, {period}</title>\n<style>\n{STYLE}</style>\n\
         <h1>HyperCache report</h1>\n<p class=\"note\">{period}{nodes}</p>\n<p>{}</p>\n{}</html>\n",
        escape(&text(&timeline["summary"])),
        sections.concat()
    )
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn all_text_is_escaped_and_findings_and_changes_are_marked() {
        let bad = "\"'><x-injected>";
        let change = json!({ "time": 5000, "kind": bad, "store": bad, "client": bad, "detail": bad });
        let symptom = json!({ "kind": bad, "severity": bad, "store": bad, "culprit": bad, "evidence": bad });
        let mut finding = symptom.clone();
        (finding["action"], finding["cause"], finding["started"]) = (bad.into(), change.clone(), 5000.into());
        (finding["symptoms"], finding["remedies"]) = (json!([symptom]), json!([{ "summary": bad }]));
        let timeline =
            json!({ "from": 0, "to": 20_000, "summary": bad, "findings": [finding], "changes": [change] });
        let series = json!({ "name": "pattern_keys", "unit": bad, "store": bad, "subject": bad, "values": [1, 2, null, 2] });
        let history = json!({
            "from": 0, "to": 20_000, "step_seconds": 5, "times": [0, 5000, 10_000, 15_000], "series": [series],
            "nodes": [bad], "missing_nodes": [{ "node": bad, "reason": bad }],
        });
        let page = page(
            &timeline,
            &history,
            &json!({ "forecasts": [{ "culprit": bad, "evidence": bad }] }),
            &[json!({ "summary": bad, "shifts": [{ "summary": bad, "flows": [{ "pattern": bad }] }] })],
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
