//! Generates the sample configuration and the key tables of the reference. `UPDATE_DOCS=1` rewrites both.

use std::ops::Range;
use std::path::Path;

use crate::read::join;
use crate::setting::bound::LONG_MAX;
use crate::setting::form::Printed;
use crate::{Config, setting};

/// A documented key.
struct Row {
    path: String,
    description: String,
    /// Empty for a section, and for a key whose default comes from another key.
    default: String,
    /// The line in the sample, without indentation.
    line: String,
}

fn rows(value: &Printed, path: &str) -> Vec<Row> {
    let entries = match value {
        Printed::Section(entries) => entries,
        Printed::List(items) => return rows(&items[0], path),
        _ => return Vec::new(),
    };
    let mut all = Vec::new();
    for (setting, value) in entries.iter().filter(|(_, value)| !matches!(value, Printed::Omitted)) {
        let (name, path, mut default) = (setting.name, join(path, setting.name), setting.default_text(value));
        if default.starts_with("\"./") || default.starts_with("\"127.") {
            default = default.trim_matches('"');
        }
        let mut description = Vec::from_iter(setting.description.split_whitespace()).join(" ");
        if let Some(bound) = setting.bound {
            let bound = if default == "0" && !bound.holds(0) { bound.or_zero() } else { bound };
            description += &format!(" Range: {bound}.");
        }
        let (line, below) = match (default, value.text()) {
            ("", "") => (format!("{name}:"), rows(value, &path)),
            ("", inherited) => (format!("# {name}: {inherited}"), Vec::new()),
            _ => (format!("{name}: {default}"), Vec::new()),
        };
        all.push(Row { path, description, default: default.to_owned(), line });
        all.extend(below);
    }
    all
}

/// Wraps a paragraph at 100 columns, but not within a range.
fn wrapped(paragraph: &str, prefix: &str) -> String {
    let (text, range) = paragraph.split_at(paragraph.find("Range: ").unwrap_or(paragraph.len()));
    let mut lines: Vec<String> = Vec::new();
    for word in text.split(' ').chain([range]).filter(|word| !word.is_empty()) {
        match lines.last_mut().filter(|line| line.len() + word.len() < 100) {
            Some(line) => line.extend([" ", word]),
            None => lines.push(format!("{prefix}{word}")),
        }
    }
    lines.into_iter().map(|line| line + "\n").collect()
}

/// Compares the part of a file that `part` selects with `expected`.
fn check(file: &str, part: fn(&str) -> Range<usize>, expected: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..").join(file);
    let mut text = std::fs::read_to_string(&path).unwrap();
    if std::env::var_os("UPDATE_DOCS").is_some() {
        text.replace_range(part(&text), expected);
        std::fs::write(path, &text).unwrap();
    }
    assert!(text[part(&text)] == *expected, "{file} is out of date; run this test with UPDATE_DOCS=1");
}

#[test]
fn the_sample_matches_the_declarations() {
    let mut text = String::new();
    for Row { path, description, line, .. } in rows(&Config::default().printed(), "") {
        let indent = "  ".repeat(path.matches('.').count() + usize::from(path.starts_with("stores.")));
        text += if indent.is_empty() { "\n" } else { "" };
        text += &wrapped(&description, &format!("{indent}# "));
        text.extend([if path == "stores.name" { "  - " } else { &indent }, &line, "\n"]);
    }
    check("configs/node1-config.yaml", |text| text.find("\nnode:").unwrap()..text.len(), &text);
}

/// The environment variables and flags of a key.
fn variables_and_flags(path: &str, rows: &[Row]) -> Vec<String> {
    // The file of a secret is listed with the secret, unless it has a row of its own.
    let file = Some(format!("{path}_file")).filter(|file| rows.iter().all(|row| row.path != *file));
    let settings = setting::all().iter().filter(|it| it.key == path || Some(&it.key) == file.as_ref());
    let names = settings.flat_map(|it| [it.setting.variable, it.flag_name.as_deref()]).flatten();
    names.map(|name| format!("`{name}`")).collect()
}

#[test]
fn the_reference_matches_the_declarations() {
    let rows = rows(&Config::default().printed(), "");
    // The page's introduction states this range once.
    let widest_range = format!(" Range: 0 to {LONG_MAX}.");
    let (mut text, mut shared) = (String::new(), String::new());
    // Keys that share a description and a default share a row.
    for group in rows.chunk_by(|one, next| {
        [one, next].iter().all(|row| row.path.contains('.'))
            && next.description.is_empty()
            && one.default == next.default
    }) {
        let Row { path, description, default, .. } = &group[0];
        if !path.contains('.') {
            text += format!("\n## `{path}`\n\n{}", wrapped(description, "")).trim_end();
            text += "\n\n| Key | Default | Description | Variable and flag |\n| --- | --- | --- | --- |\n";
            continue;
        }
        if !description.is_empty() {
            shared = description.replace('|', "\\|").replace(&widest_range, "");
        }
        let keys =
            Vec::from_iter(group.iter().map(|row| format!("`{}`", row.path.split_once('.').unwrap().1)));
        let names = Vec::from_iter(group.iter().flat_map(|row| variables_and_flags(&row.path, &rows)));
        let default = if default.is_empty() { String::new() } else { format!("`{default}`") };
        text += &format!("| {} | {default} | {shared} | {} |\n", keys.join(", "), names.join(", "));
    }
    check(
        "docs/reference/configuration.md",
        |page| page.find("\n## `node`").unwrap()..page.find("\n## OpenTelemetry variables").unwrap(),
        &text,
    );
}
