//! Checks dashboards, rules, the index template and the docs against the telemetry catalogue.

mod messages;
mod reference;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use hypercache_telemetry::catalogue::CATALOGUE;
use hypercache_telemetry::events;

use crate::repository;

const BEGIN: &str = "<!-- generated: UPDATE_DOCS=1 cargo test -p hypercache --test documents -->\n";
const END: &str = "<!-- end of the generated part -->\n";

fn files(directory: &str, extensions: &[&str]) -> Vec<(PathBuf, String)> {
    fn walk(directory: &Path, extensions: &[&str], found: &mut Vec<(PathBuf, String)>) {
        for entry in fs::read_dir(directory).expect("the directory exists") {
            let path = entry.expect("the directory can be listed").path();
            if path.is_dir() {
                walk(&path, extensions, found);
            } else if path
                .extension()
                .is_some_and(|suffix| suffix.to_str().is_some_and(|suffix| extensions.contains(&suffix)))
            {
                found.push((path.clone(), fs::read_to_string(&path).expect("the file is UTF-8")));
            }
        }
    }
    let mut found = Vec::new();
    walk(&repository().join(directory), extensions, &mut found);
    assert!(!found.is_empty(), "no files were found in {directory}");
    found
}

/// Finds our metric names in a text. Skips recorded series, whose names contain a colon.
fn metric_names(text: &str) -> BTreeSet<String> {
    let word = |c: char| c.is_ascii_alphanumeric() || c == '_' || c == ':';
    text.split(|c| !word(c))
        .filter(|name| name.starts_with("hypercache_") || name.starts_with("http_server_"))
        .filter(|name| !name.contains(':') && !name.ends_with('_'))
        .map(str::to_owned)
        .collect()
}

/// Strips the suffix of a histogram series.
fn family(name: &str) -> &str {
    ["_bucket", "_sum", "_count"].iter().find_map(|suffix| name.strip_suffix(suffix)).unwrap_or(name)
}

#[test]
fn dashboards_and_rules_name_only_metrics_that_exist() {
    let known: BTreeSet<&str> = CATALOGUE.iter().map(|metric| metric.name).collect();
    let mut unknown = Vec::new();
    for (path, text) in
        files("grafana", &["json", "yaml", "yml"]).into_iter().chain(files("prometheus", &["yml"]))
    {
        for name in metric_names(&text) {
            if !known.contains(name.as_str()) && !known.contains(family(&name)) {
                unknown.push(format!("{}: {name}", path.display()));
            }
        }
    }
    assert!(unknown.is_empty(), "not in the catalogue:\n{}", unknown.join("\n"));
}

/// The type that the index template gives a field, by its dotted name.
fn mapped<'a>(template: &'a serde_json::Value, field: &str) -> Option<&'a str> {
    let mut at = &template["template"]["mappings"];
    for part in field.split('.') {
        at = at["properties"].get(part)?;
    }
    at["type"].as_str()
}

#[test]
fn the_index_template_has_each_field_with_its_type() {
    let text =
        fs::read_to_string(repository().join("elasticsearch/component-templates/hypercache@mappings.json"))
            .unwrap();
    let template: serde_json::Value = serde_json::from_str(&text).unwrap();
    let mut mismatches = BTreeSet::new();
    for event in events::catalogue() {
        for (field, kind) in event.fields {
            let allowed: &[&str] = match *kind {
                "integer" => &["long"],
                "float" => &["double"],
                "boolean" => &["boolean"],
                "string" | "address" => &["keyword", "match_only_text"],
                other => {
                    panic!("{}: {field} has the type {other}, which this test does not know", event.name)
                }
            };
            match mapped(&template, field) {
                Some(found) if allowed.contains(&found) => {}
                found => {
                    mismatches.insert(format!("{field}: {kind} in the events, {found:?} in the template"));
                }
            }
        }
    }
    assert!(mismatches.is_empty(), "{}", mismatches.into_iter().collect::<Vec<_>>().join("\n"));
}

#[test]
fn the_telemetry_page_matches_the_catalogue() {
    let committed = fs::read_to_string(repository().join("docs/reference/telemetry.md")).unwrap();
    let (before, rest) = committed.split_once(BEGIN).expect("the page marks where the generated part begins");
    let (_, after) = rest.split_once(END).expect("the page marks where the generated part ends");
    crate::check_generated(
        "docs/reference/telemetry.md",
        &format!("{before}{BEGIN}\n{}\n{END}{after}", reference::markdown()),
    );
}
