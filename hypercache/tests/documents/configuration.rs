//! Generates `docs/reference/configuration.md` around the key tables, which the config crate's tests generate.

use std::fmt::Write as _;
use std::process::Command;

use hypercache_admin::config::scope;
use hypercache_admin::config::scope::Target;

use crate::repository;

const INTRODUCTION: &str = include_str!("configuration_introduction.md");

/// Wraps a paragraph at 100 columns.
fn wrapped(paragraph: &str) -> String {
    let mut lines: Vec<String> = Vec::new();
    for word in paragraph.split(' ') {
        match lines.last_mut().filter(|line| line.len() + word.len() < 100) {
            Some(line) => write!(line, " {word}").unwrap(),
            None => lines.push(word.to_owned()),
        }
    }
    lines.join("\n")
}

/// Copies the table of OpenTelemetry variables from the header of the module that reads them.
fn standard_variables(page: &mut String) {
    page.push_str(
        "\n## OpenTelemetry variables\n\n\
         The node also reads the standard variables below; `HYPERCACHE_*` variables take precedence.\n\
         [OpenTelemetry](opentelemetry.md#otlp) lists the variables for headers, compression and client\n\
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

/// Lists which `CONFIG SET` parameters are cluster-wide.
fn scopes(page: &mut String) {
    page.push_str(
        "\n### Scope of each parameter\n\n| Cluster-wide parameter | Overrides |\n| --- | --- |\n\
         | `requirepass` | `security.requirepass`; see [Users in a cluster](security.md#users-in-a-cluster). It needs a \
         quorum, and `CONFIG UNSET` does not accept it. |\n",
    );
    let mut rows: Vec<(Vec<String>, String)> = Vec::new();
    for parameter in scope::CLUSTER_WIDE.iter() {
        let names = [parameter.name].into_iter().chain(parameter.alias).map(|name| format!("`{name}`"));
        let of_databases = |key: &str| format!("The store setting `{key}` of all numbered databases");
        let overridden = match parameter.target {
            Target::Setting(Some(key)) => format!("`{key}`"),
            Target::Setting(None) => "The built-in default".to_owned(),
            Target::Eviction => of_databases("eviction"),
            Target::NoEvictPrefixes => of_databases("no_evict_prefixes"),
            Target::ValueCompression => of_databases("value_compression"),
            Target::Persistence => of_databases("persistence"),
        };
        match rows.iter_mut().find(|(_, other)| *other == overridden) {
            Some((all, _)) => all.extend(names),
            None => rows.push((names.collect(), overridden)),
        }
    }
    for (names, overridden) in rows {
        writeln!(page, "| {} | {overridden} |", names.join(", ")).unwrap();
    }
    page.push('\n');
    let per_node: Vec<String> = scope::per_node().iter().map(|name| format!("`{name}`")).collect();
    let paragraph = format!(
        "These parameters change only on the node that receives the command, until it restarts: {}.",
        per_node.join(", ")
    );
    writeln!(page, "{}", wrapped(&paragraph)).unwrap();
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
