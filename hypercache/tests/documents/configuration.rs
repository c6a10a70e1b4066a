//! Generates `docs/reference/configuration.md` around the key tables, which the config crate's tests generate.

use std::fmt::Write as _;
use std::process::Command;

use hypercache_admin::config::{self, Scope};

use crate::repository;

const INTRODUCTION: &str = include_str!("configuration_introduction.md");

/// Copies the table of OpenTelemetry variables from the header of the module that reads them.
fn standard_variables(page: &mut String) {
    page.push_str(
        "\n## OpenTelemetry variables\n\n\
         The node also reads the standard variables below; `HYPERCACHE_*` variables take precedence.\n\
         [OpenTelemetry](opentelemetry.md#otlp) lists the variables for headers, compression and\n\
         certificates, which have no key.\n\n| Variable | Key |\n| --- | --- |\n",
    );
    let source = include_str!("../../crates/config/src/environment.rs");
    let rows =
        source.lines().filter_map(|line| line.strip_prefix("//! ")).filter(|row| row.starts_with("| `OTEL_"));
    let before = page.len();
    for row in rows {
        writeln!(page, "{row}").unwrap();
    }
    assert!(page.len() > before, "environment.rs has no table of OTEL_ variables");
}

/// Lists what each `CONFIG SET` parameter applies to.
fn scopes(page: &mut String) {
    page.push_str("\n### Scope of each parameter\n\n| Scope | Parameters |\n| --- | --- |\n");
    for (scope, title) in [
        (Scope::Node, "The node that receives the command"),
        (
            Scope::Databases,
            "The numbered databases, except for their [own settings](../stores.md#numbered-databases)",
        ),
        (
            Scope::User,
            "The [default user](security.md#users-in-a-cluster); `CONFIG UNSET` does not accept it",
        ),
        (Scope::Cluster, "Every node"),
    ] {
        let names = config::scopes().into_iter().filter(|it| it.2 == scope).map(|(name, key, _)| {
            key.map_or_else(|| format!("`{name}`"), |key| format!("`{name}` (`{key}`)"))
        });
        writeln!(page, "| {title} | {} |", Vec::from_iter(names).join(", ")).unwrap();
    }
}

fn page() -> String {
    let present = std::fs::read_to_string(repository().join("docs/reference/configuration.md")).unwrap();
    let tables = present.find("\n## `node`").unwrap()..present.find("\n## OpenTelemetry variables").unwrap();
    let mut page = INTRODUCTION.to_owned();
    scopes(&mut page);
    page.push_str(&present[tables]);
    standard_variables(&mut page);
    page
}

/// The node's flags, as `--help` lists them.
fn flags() -> Vec<String> {
    let mut help = Command::new(hypercache_test_support::program());
    let output = help.arg("--help").env_remove("COLUMNS").output().unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    let options = text.split("Node options:\n").nth(1).unwrap().split("\nExamples:").next().unwrap();
    let flags = options.split([' ', '\n', ']']).filter(|word| word.starts_with("--"));
    flags.map(str::to_owned).collect()
}

#[test]
fn the_configuration_page_matches_the_code() {
    let (page, flags) = (page(), flags());
    crate::check_generated("docs/reference/configuration.md", &page);
    assert!(!flags.is_empty(), "--help lists no flag");
    let missing = Vec::from_iter(flags.iter().filter(|flag| !page.contains(&format!("`{flag}`"))));
    assert!(missing.is_empty(), "flags that the page does not name: {missing:?}");
}
