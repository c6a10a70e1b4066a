//! A report is a type. Code that builds or reads one by field name would still compile after a rename.

use crate::sources;
use crate::sources::report;

/// The files that handle JSON which is not a report.
const OTHER_JSON: &[&str] = &[
    // The OpenAPI document and its schemas.
    "crates/server-http/src/openapi",
    "crates/admin/src/api/openapi.rs",
    "crates/admin/src/api/stores/settings.rs",
    "crates/server-http/src/parts.rs",
    // Schemas, and the reply to any command.
    "crates/server-http/src/item.rs",
    // Log lines.
    "crates/node/src/offline/repair.rs",
    // The replies of a server of any version, which are RESP.
    "crates/cli/src/migrate/",
];

fn uses_field_names(line: &str) -> bool {
    let ends_operand = |c: char| c.is_alphanumeric() || "_)]?".contains(c);
    let is_indexed = line.match_indices("[\"").any(|(at, _)| line[..at].ends_with(ends_operand));
    let is_schema = line.contains("\"oneOf\"");
    let calls = [".get(\"", ".get_mut(\"", ".pointer(", ".pointer_mut(", "json!"];
    let line = &line.replace(".pointer()", "");
    !line.trim_start().starts_with("//")
        && !is_schema
        && (is_indexed || calls.iter().any(|it| line.contains(it)))
}

#[test]
fn the_check_tells_a_lookup_from_an_array() {
    for line in [
        r#"row["keys"]"#,
        r#"ask()?["a"]"#,
        r#"rows[0]["a"]"#,
        r#"it.get("a")"#,
        "it.pointer(a)",
        "json!({})",
    ] {
        assert!(uses_field_names(line), "{line}");
    }
    for line in [
        r#"run(["DBSIZE"])"#,
        r#"&["a"]"#,
        r#"vec!["a"]"#,
        "rows.get(0)",
        "it.pointer()",
        r#"// row["keys"]"#,
    ] {
        assert!(!uses_field_names(line), "{line}");
    }
}

#[test]
fn no_report_is_built_or_read_by_field_name() {
    let all = sources::server();
    let is_in = |source: &sources::Source, path: &str| source.path.starts_with(path);
    for path in OTHER_JSON {
        let needs_exception =
            |it: &sources::Source| is_in(it, path) && it.code().lines().any(uses_field_names);
        assert!(all.iter().any(needs_exception), "{path} needs no exception");
    }
    // Without a `Value`, a lookup is one in a map of settings or of `INFO` fields.
    let with_json = all.iter().filter(|source| source.code().contains("serde_json"));
    let checked = with_json.filter(|source| !OTHER_JSON.iter().any(|path| is_in(source, path)));
    report(checked.flat_map(|source| {
        let code = source.code().split("#[cfg(test)]\npub mod tests {").next().unwrap();
        let found = code.lines().filter(|line| uses_field_names(line));
        found.map(|line| format!("{}: {}", source.path.display(), line.trim()))
    }));
}
