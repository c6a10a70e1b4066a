//! Generates `docs/reference/commands.md` from the command table, and checks it.

use std::collections::BTreeMap;

use hypercache_command::Command;
use hypercache_command::spec::{Group, Run};
use hypercache_command::table::table;

const HEAD: &str = "\
# Commands

<!-- generated: UPDATE_DOCS=1 cargo test -p hypercache --test documents -->

In the syntax, `...` repeats the argument before it, or a whole group as in `field value [field value ...]`.
An entry ends with the time complexity, unless that is O(1), and
with `@dangerous` if the command is in that ACL category. A node returns the other properties:

| Command | Returns |
| --- | --- |
| `COMMAND DOCS name` | The complexity with the meaning of its variables, and the Redis or module version that introduced the command. A command that Redis lacks has a nominal version. |
| `COMMAND INFO name` | The arity, flags, key positions and ACL categories |
| `ACL CAT category` | The commands of a category |

As in Redis, a list, hash, set or sorted set is deleted with its last element. An increment of a missing key or
field starts from 0.
";

/// The beginnings of the sentences in summaries that `HEAD` states once for all commands.
const STATED_IN_HEAD: &[&str] = &[
    "Deletes the list if ",
    "Deletes the hash if ",
    "Deletes the set if ",
    "Deletes the sorted set if ",
    "Uses 0 as initial value ",
];

/// The words with which a complexity begins to define its variables.
const DEFINITION_STARTS: &[&str] = &[" where ", " when N is ", " with N being "];

/// The page: every command, by group and name.
fn markdown() -> String {
    let mut commands: Vec<&Command> =
        table().all().iter().skip(1).filter(|command| !matches!(command.spec.run, Run::Container)).collect();
    commands.sort_by_key(|command| name(command));
    let mut with_help = Vec::new();
    let mut groups: BTreeMap<&str, Vec<&Command>> = BTreeMap::new();
    for command in commands {
        match name(command).strip_suffix(" HELP") {
            Some(container) => with_help.push(format!("`{container}`")),
            None => groups.entry(title(command.spec.group)).or_default().push(command),
        }
    }
    let mut page =
        format!("{HEAD}\nThe subcommand `HELP` lists the subcommands of {}.\n", with_help.join(", "));
    for (title, commands) in groups {
        page.extend(["\n## ", title, "\n\n", &entries(&commands)]);
    }
    page
}

fn name(command: &Command) -> String {
    command.name.replace('|', " ")
}

fn title(group: Group) -> &'static str {
    match group {
        Group::Bitmap => "Bitmaps",
        Group::Bloom => "Bloom filters",
        Group::Cluster => "Cluster and Sentinel",
        Group::Cms => "Count-min sketches",
        Group::Connection => "Connections",
        Group::Cuckoo => "Cuckoo filters",
        Group::Generic => "Keys",
        Group::Geo => "Geospatial indexes",
        Group::Hash => "Hashes",
        Group::HyperLogLog => "HyperLogLog",
        Group::Json => "JSON",
        Group::List => "Lists",
        Group::PubSub => "Pub/Sub",
        Group::Scripting => "Scripts and functions",
        Group::Search => "Search",
        Group::Server => "Server",
        Group::Set => "Sets",
        Group::SortedSet => "Sorted sets",
        Group::Stream => "Streams",
        Group::String => "Strings",
        Group::TDigest => "T-digests",
        Group::TopK => "Top-k sketches",
        Group::Transactions => "Transactions",
    }
}

/// The list of one group. Commands with the same description share an entry.
fn entries(commands: &[&Command]) -> String {
    let mut entries: Vec<(String, String)> = Vec::new();
    for command in commands {
        let usage =
            format!("`{}`", format!("{} {}", name(command), short_syntax(command.spec.syntax)).trim_end());
        let description = description(command);
        match entries.iter_mut().find(|(_, other)| *other == description) {
            Some((usages, _)) => usages.extend([", ", &usage]),
            None => entries.push((usage, description)),
        }
    }
    entries.iter().flat_map(|(usages, description)| ["- ", usages, ": ", description, "\n"]).collect()
}

/// Shortens each `key [key ...]` to `key ...`. A repeated group of several arguments keeps its brackets.
fn short_syntax(syntax: &str) -> String {
    let mut short = format!(" {syntax}");
    for argument in syntax.split([' ', '[']) {
        for start in [' ', '['] {
            short = short
                .replace(&format!("{start}{argument} [{argument} ...]"), &format!("{start}{argument} ..."));
        }
    }
    short.trim_start().to_owned()
}

fn description(command: &Command) -> String {
    let spec = command.spec;
    let sentences = spec.summary.split_inclusive(". ").map(str::trim_end);
    let is_in_head = |sentence: &str| STATED_IN_HEAD.iter().any(|start| sentence.starts_with(start));
    let mut parts: Vec<String> = sentences.filter(|it| !is_in_head(it)).map(str::to_owned).collect();
    let bound = bound(spec.complexity);
    if bound != "O(1)" {
        parts.push(format!("{}.", bound.replace('*', "\\*")));
    }
    if spec.categories().contains(&"dangerous") {
        parts.push("`@dangerous`".to_owned());
    }
    parts.join(" ")
}

/// A complexity without the definitions of its variables.
fn bound(complexity: &str) -> String {
    let clauses = complexity.split("; ").map(|clause| {
        let end = DEFINITION_STARTS.iter().filter_map(|start| clause.find(start)).min();
        clause[..end.unwrap_or(clause.len())].trim_end_matches([',', '.'])
    });
    Vec::from_iter(clauses).join("; ")
}

#[test]
fn the_commands_page_matches_the_command_table() {
    crate::check_generated("docs/reference/commands.md", &markdown());
}
