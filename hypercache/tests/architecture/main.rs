//! The structural rules that the compiler does not enforce. `docs/dev/architecture.md` explains them.

#[cfg(test)]
mod crates;
#[cfg(test)]
mod decisions;
#[cfg(test)]
mod imports;
#[cfg(test)]
mod portability;
#[cfg(test)]
mod reports;
#[cfg(test)]
mod sources;
#[cfg(test)]
mod thresholds;

use crate::sources::report;

/// These modules get time and randomness from their caller, and do no I/O.
const PURE: &[&str] = &["resp", "memory_policy", "budget", "value", "rdb", "keyspace", "command"];
const IMPURE_WORDS: &[&str] = &[
    "Instant::now",
    "SystemTime::now",
    "rand::",
    "tokio::",
    "std::fs",
    "std::net",
    "std::thread",
    "println!",
    "eprintln!",
];
const TELEMETRY_WORDS: &[&str] =
    &["tracing::", "metrics::counter", "metrics::gauge", "metrics::histogram", "opentelemetry::"];
const VAGUE_FILE_NAMES: &[&str] = &["utils", "util", "common", "helpers", "helper", "misc", "types"];

#[test]
fn pure_modules_use_no_clock_randomness_or_io() {
    let (all, mut violations) = (sources::server(), Vec::new());
    for module in PURE {
        assert!(all.iter().any(|source| source.module() == *module), "{module} has no source files");
    }
    for source in all.iter().filter(|source| PURE.contains(&source.module())) {
        let groups = source.code().split("use std::").skip(1).flat_map(sources::leading_names);
        let imports: Vec<_> = groups.map(|name| format!("std::{name}")).collect();
        let found = IMPURE_WORDS
            .iter()
            .filter(|word| source.code().contains(**word) || imports.iter().any(|it| it == **word));
        violations.extend(found.map(|word| format!("{}: {word}", source.path.display())));
    }
    report(violations);
}

#[test]
fn only_telemetry_logs_counts_and_traces() {
    let mut violations = Vec::new();
    for source in sources::below(&["src", "crates"]).iter().filter(|source| source.module() != "telemetry") {
        let found = TELEMETRY_WORDS.iter().filter(|word| source.text.contains(**word));
        violations
            .extend(found.map(|word| format!("{}: {word} belongs in telemetry", source.path.display())));
    }
    report(violations);
}

#[test]
fn file_names_say_what_the_file_does() {
    let all = sources::below(&["src", "crates", "test-support", "../loadgen/src"]);
    let vague = all.iter().filter(|source| {
        source.path.file_stem().is_some_and(|name| VAGUE_FILE_NAMES.iter().any(|vague| name == *vague))
    });
    report(vague.map(|source| format!("{}: name the file after its job", source.path.display())));
}

#[test]
fn the_fault_generator_writes_every_data_type() {
    let source = include_str!("../../test-support/src/bin/fault-generator/data_types.rs");
    for name in hypercache_data::value::view::TYPE_NAMES {
        assert!(source.contains(&format!("{name:?}")), "add a sample with the key {name:?} to data_types.rs");
    }
}
