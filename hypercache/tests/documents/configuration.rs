//! Generates `docs/reference/configuration.md` from the rendered default configuration, the comments of the
//! reference file, the environment variables and `--help`.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::process::Command;

use hypercache::admin::config::scope;
use hypercache::admin::config::scope::Target;
use hypercache::config::Config;
use hypercache::config::environment;

use crate::repository;

const INTRODUCTION: &str = include_str!("configuration_introduction.md");

/// A key's dotted path and its value.
struct Key {
    path: String,
    value: String,
}

/// Tracks the enclosing keys by indentation while a YAML file is read line by line.
#[derive(Default)]
struct Outline(Vec<(usize, String)>);

impl Outline {
    /// Returns `None` if the line has no key.
    fn read(&mut self, line: &str) -> Option<Key> {
        let text = line.trim_start_matches([' ', '-']);
        let (name, value) = text.split_once(':')?;
        let indent = line.len() - text.len();
        self.0.retain(|(above, _)| *above < indent);
        self.0.push((indent, name.to_owned()));
        let path = self.0.iter().map(|(_, name)| name.as_str()).collect::<Vec<_>>().join(".");
        Some(Key { path, value: value.trim().to_owned() })
    }
}

/// Lists every configuration key.
fn keys() -> Vec<String> {
    let mut outline = Outline::default();
    // A store's persistence keys default to those of `persistence`, and are documented there.
    let documented_elsewhere = |key: &Key| key.path.starts_with("stores.persistence.");
    let rendered = Config::default().to_yaml();
    let keys =
        rendered.lines().filter_map(|line| outline.read(line)).filter(|key| !documented_elsewhere(key));
    keys.map(|key| key.path).collect()
}

/// A key's comment and default in the reference file.
struct Documented {
    description: String,
    default: String,
}

/// Reads the reference file. A comment applies to every key up to the next comment or blank line.
fn reference(keys: &[String]) -> BTreeMap<String, Documented> {
    let (mut outline, mut found, mut description) = (Outline::default(), BTreeMap::new(), Vec::new());
    let mut ended = false;
    let file = std::fs::read_to_string(repository().join("configs/node1-config.yaml")).unwrap();
    for line in file.lines() {
        let indent = line.len() - line.trim_start().len();
        let Some(comment) = line.trim_start().strip_prefix("# ") else {
            if let Some(key) = outline.read(line) {
                found.insert(key.path, Documented { description: description.join(" "), default: key.value });
            } else {
                description.clear();
            }
            ended = true;
            continue;
        };
        if std::mem::take(&mut ended) {
            description.clear();
        }
        // Optional store settings appear as commented-out keys.
        let path = format!("stores.{}", comment.split(':').next().unwrap());
        if indent == 4 && keys.contains(&path) {
            found.insert(path, Documented { description: description.join(" "), default: String::new() });
            ended = true;
        } else {
            description.push(comment.trim().to_owned());
        }
    }
    found
}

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

/// The variable that sets a key, and that for the file of a secret, unless that has a row of its own.
fn variables(key: &str, keys: &[String]) -> String {
    let file = Some(format!("{key}_file")).filter(|file| !keys.contains(file));
    let find = |key: &str| environment::VARIABLES.iter().find(|(_, sets)| *sets == key);
    let found = find(key).into_iter().chain(file.as_deref().and_then(find));
    found.map(|(name, _)| format!("`{name}`")).collect::<Vec<_>>().join(", ")
}

fn section(page: &mut String, name: &str, keys: &[String], reference: &BTreeMap<String, Documented>) {
    writeln!(page, "\n## `{name}`\n").unwrap();
    if let Some(Documented { description, .. }) =
        reference.get(name).filter(|documented| !documented.description.is_empty())
    {
        writeln!(page, "{}\n", wrapped(description)).unwrap();
    }
    page.push_str("| Key | Default | Description | Environment variable |\n| --- | --- | --- | --- |\n");
    for key in keys {
        let Some(below) = key.strip_prefix(&format!("{name}.")) else { continue };
        let documented = reference.get(key).unwrap_or_else(|| panic!("{key} is not in the reference"));
        let variable = variables(key, keys);
        let default =
            if documented.default.is_empty() { String::new() } else { format!("`{}`", documented.default) };
        writeln!(
            page,
            "| `{below}` | {default} | {} | {variable} |",
            documented.description.replace('|', "\\|")
        )
        .unwrap();
    }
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

fn flags(page: &mut String) {
    let mut help = Command::new(hypercache_test_support::program());
    let output = help.arg("--help").env_remove("COLUMNS").output().unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    let options = text.split("Node options:\n").nth(1).unwrap().split("\nExamples:").next().unwrap();
    page.push_str(
        "\n## Flags\n\nEach flag has an environment variable: `--resp-addr` is `HYPERCACHE_RESP_ADDR`.\n\n```text\n",
    );
    for line in options.trim_end().lines() {
        writeln!(page, "{}", line.trim_end()).unwrap();
    }
    page.push_str("```\n");
}

/// Lists which `CONFIG SET` parameters are cluster-wide.
fn scopes(page: &mut String) {
    page.push_str(
        "\n### Scope of each parameter\n\n| Cluster-wide parameter | Overrides |\n| --- | --- |\n\
         | `requirepass` | `security.requirepass`; see [Users in a cluster](security.md#users-in-a-cluster). It needs a \
         quorum, and `CONFIG UNSET` does not accept it. |\n",
    );
    let mut unkeyed = Vec::new();
    for parameter in scope::CLUSTER_WIDE {
        let names = [parameter.name].into_iter().chain(parameter.alias).map(|name| format!("`{name}`"));
        let overridden = match parameter.target {
            Target::Setting(Some(key)) => format!("`{key}`"),
            Target::Eviction => "The store setting `eviction` of all numbered databases".to_owned(),
            Target::ValueCompression => {
                "The store setting `value_compression` of all numbered databases".to_owned()
            }
            Target::Persistence => "The store setting `persistence` of all numbered databases".to_owned(),
            Target::Setting(None) => {
                unkeyed.extend(names);
                continue;
            }
        };
        writeln!(page, "| {} | {overridden} |", names.collect::<Vec<_>>().join(", ")).unwrap();
    }
    writeln!(page, "| {} | The built-in default |\n", unkeyed.join(", ")).unwrap();
    let per_node: Vec<String> = scope::per_node().iter().map(|name| format!("`{name}`")).collect();
    let paragraph = format!(
        "These parameters change only on the node that receives the command, until it restarts: {}.",
        per_node.join(", ")
    );
    writeln!(page, "{}", wrapped(&paragraph)).unwrap();
}

fn page() -> String {
    let keys = keys();
    let reference = reference(&keys);
    let mut page = INTRODUCTION.to_owned();
    scopes(&mut page);
    for top in keys.iter().filter(|key| !key.contains('.')) {
        section(&mut page, top, &keys, &reference);
    }
    standard_variables(&mut page);
    flags(&mut page);
    page
}

#[test]
fn the_configuration_page_matches_the_code() {
    crate::check_generated("docs/reference/configuration.md", &page());
}
