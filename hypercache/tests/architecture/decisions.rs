//! Two questions have one owner each: whether a command has run, and whether this node leads its keys.

use crate::sources;
use crate::sources::{Source, leading_names, report};

/// Files that read an error's text, and why they must.
const READERS_OF_TEXT: &[&str] = &[
    // Reports classify the errors of scripts and those that other nodes relay as text.
    "crates/command/src/error/fallback.rs",
    // Lua reports a failed allocation only by its message.
    "crates/command-script/src/heap.rs",
    // A Redis client receives only the text of an error.
    "crates/cli",
];

fn lines(source: &Source) -> impl Iterator<Item = &str> {
    source.code().lines().filter(|line| !line.trim_start().starts_with("//"))
}

#[test]
fn no_decision_depends_on_the_text_of_an_error() {
    let all = sources::server();
    let declarations =
        all.iter().flat_map(lines).filter_map(|line| line.split_once(": ReplyError =")?.0.rsplit(' ').next());
    let errors: Vec<&str> = declarations.collect();
    assert!(errors.contains(&"NOT_LED"));
    let is_error = |operand: &str| {
        let path =
            operand.trim_start_matches(['*', '&']).split([' ', ')', ',', ';']).next().unwrap_or_default();
        let name = path.rsplit("::").next().unwrap_or_default();
        leading_names(name) == [name] && errors.contains(&name)
    };
    let compares = |line: &&str| {
        let about_errors = ["error", "refusal", "reason"].iter().any(|word| line.contains(word));
        about_errors && ["== ", "!= "].iter().flat_map(|sign| line.split(sign).skip(1)).any(is_error)
            || ["contains(", "starts_with(", "ends_with("]
                .iter()
                .any(|test| line.contains(&format!("error.text.{test}")))
    };
    let checked =
        all.iter().filter(|source| !READERS_OF_TEXT.iter().any(|path| source.path.starts_with(path)));
    report(checked.flat_map(|source| {
        lines(source).filter(compares).map(|line| format!("{}: {}", source.path.display(), line.trim()))
    }));
}

#[test]
fn a_handler_does_not_ask_whether_the_node_leads() {
    const QUESTIONS: [&str; 4] = ["registry.leads(", "registry().leads(", "streams.leads(", "own_census("];
    let all = sources::server();
    assert!(QUESTIONS.iter().any(|question| all.iter().any(|source| source.code().contains(question))));
    let handlers = all.iter().filter(|source| source.path.starts_with("crates/command"));
    let asking = handlers.filter(|source| QUESTIONS.iter().any(|question| source.code().contains(question)));
    report(asking.map(|source| format!("{}: must use `Context::leads`", source.path.display())));
}
