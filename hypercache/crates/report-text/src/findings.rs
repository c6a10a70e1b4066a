//! `DIAGNOSE`.

use serde_json::Value;

use crate::comparison::measure;
use crate::format::{join, list, prefixed, text, when};
use crate::page::Page;

/// The current problems, and then the rules in force, the forecasts and the harmless changes.
pub fn findings(report: &Value, now: u64) -> Vec<String> {
    let (mut page, findings) = (Page::answering(&status(report), report), list(&report["findings"]));
    for finding in findings {
        let since = finding["since"].is_u64().then(|| when(&finding["since"], now));
        add_finding(&mut page, finding, &prefixed("began ", &since.unwrap_or_default()), now);
    }
    let is_finding = |forecast: &Value| {
        let all = findings.iter().flat_map(|finding| list(&finding["symptoms"]).iter().chain([finding]));
        all.map(|finding| text(&finding["evidence"])).any(|it| it.starts_with(&text(&forecast["evidence"])))
    };
    let mut notes = Page::default();
    for rule in list(&report["rules"]) {
        notes.wrap("[rule] ", &text(&rule["headline"]));
    }
    for forecast in list(&report["forecasts"]).iter().filter(|forecast| !is_finding(forecast)) {
        notes
            .wrap("[forecast] ", &format!("{}: {}", text(&forecast["culprit"]), text(&forecast["evidence"])));
    }
    let mut add_change = |change: &Value, sentence: String| {
        let time = if change["since"].is_u64() { when(&change["since"], now) } else { String::new() };
        notes.wrap("[change] ", &join([time, sentence], ": "));
    };
    for notice in list(&report["notices"]) {
        add_change(notice, text(&notice["headline"]));
    }
    // Totals that moved at the same time are one change. Beside an incident, such changes mostly repeat the incident.
    let are_one = |left: &Value, right: &Value| !findings.is_empty() || left["since"] == right["since"];
    for shifts in list(&report["shifts"]).chunk_by(are_one) {
        // An older node has no headline.
        let sentence = text(shifts[0].get("headline").unwrap_or(&shifts[0]["summary"]));
        let others = prefixed(" Also changed: ", &join(shifts[1..].iter().map(measure), ", "));
        let end = if others.is_empty() { "" } else { "." };
        add_change(&shifts[0], sentence + &others + end);
    }
    page.section(notes.0);
    page.0
}

fn status(report: &Value) -> String {
    let summary = text(&report["summary"]);
    match report["status"].as_str() {
        Some("critical") => format!("Critical: {summary}"),
        Some("warning") => format!("Warning: {summary}"),
        _ => summary,
    }
}

/// Adds one incident: its headline, its action, and then the details. `time` says when it happened.
pub(crate) fn add_finding(page: &mut Page, finding: &Value, time: &str, now: u64) {
    let (headline, title) = (text(&finding["headline"]), kind_and_culprit(finding));
    page.blank_line();
    // The findings of an older node have no headline.
    page.wrap(
        &format!("[{}] ", text(&finding["severity"])),
        if headline.is_empty() { &title } else { &headline },
    );
    let symptom = |it: &Value| match text(&it["culprit"]) {
        _ if it["culprit"] == finding["culprit"] => text(&it["kind"]),
        culprit => format!("{} ({culprit})", text(&it["kind"])),
    };
    let (cause, evidence) = (&finding["cause"], text(&finding["evidence"]));
    // The evidence usually names the cause.
    let cause = if !evidence.contains(&text(&cause["detail"])) {
        format!("{}, {}", describe_change(cause), when(&cause["time"], now))
    } else {
        String::new()
    };
    let title = if headline.is_empty() { String::new() } else { title };
    page.wrap(&label("Action:"), &text(&finding["action"]));
    add_remedies(page, finding);
    for (name, text) in [
        ("Symptoms:", join(list(&finding["symptoms"]).iter().map(symptom), ", ")),
        ("Cause:", cause),
        ("Evidence:", evidence),
        (if title.is_empty() { "Time:" } else { "Finding:" }, join([title, time.to_owned()], ", ")),
        ("Trace:", text(&finding["trace_id"])),
    ] {
        page.wrap(&label(name), &text);
    }
}

fn label(name: &str) -> String {
    format!("  {name:<10}")
}

/// Adds the remedy that a current finding offers, or the remedies that were applied to a past finding.
fn add_remedies(page: &mut Page, finding: &Value) {
    if finding["remedy"].is_string() {
        // The command is not wrapped, so that it can be copied.
        page.0.push(label("Remedy:") + &text(&finding["remedy"]));
        page.wrap(&label(""), &text(&finding["remedy_details"]["summary"]));
    }
    for remedy in list(&finding["remedies"]) {
        page.wrap(&label("Remedy:"), &text(&remedy["summary"]));
    }
}

/// The kind and the culprit of a finding, as `DIAGNOSE MUTE` takes them, and its store.
pub fn kind_and_culprit(finding: &Value) -> String {
    let title = format!("{}: {}", text(&finding["kind"]), text(&finding["culprit"]));
    match text(&finding["store"]) {
        store if store.is_empty() || finding["store"] == finding["culprit"] => title,
        store => format!("{title} (store {store})"),
    }
}

/// What was changed, and by which client.
pub fn describe_change(change: &Value) -> String {
    text(&change["detail"]) + &prefixed(" by ", &text(&change["client"]))
}
