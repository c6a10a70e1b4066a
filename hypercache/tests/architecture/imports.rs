//! Which crate may depend on which, and which module may import which.

use std::collections::BTreeMap;
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use crate::sources;
use crate::sources::report;

/// Each crate's directory, and the workspace crates that it may depend on.
const CRATES: &[(&str, &str)] = &[
    ("crates/system", ""),
    ("crates/protocol", ""),
    ("crates/config", "system"),
    ("crates/tls", "config"),
    ("crates/destination", "config"),
    ("crates/telemetry", "system protocol config tls"),
    ("crates/data", "protocol"),
    ("crates/search", "protocol data"),
    ("crates/store", "system config telemetry data"),
    ("crates/persistence", "system protocol config data"),
    ("crates/cluster", "config tls telemetry data persistence"),
    ("crates/test-support", "protocol"),
    ("../loadgen", "protocol"),
];

/// The modules of the data crate, and what each may import.
const DATA_MODULES: &[(&str, &str)] =
    &[("prefetch", ""), ("value", ""), ("rdb", "value"), ("keyspace", "prefetch value rdb")];

/// What `COMMON` stands for in `MODULES`.
const COMMON: &str = "budget build_info clock command config keyspace os resp store telemetry value";

/// The modules of the `hypercache` crate, lowest first, and what each may import.
const MODULES: &[(&str, &str)] = &[
    ("build_info", ""),
    ("human", ""),
    ("resp_client", "config resp"),
    ("search", "background budget clock indexing keyspace resp store telemetry value"),
    ("command", "budget keyspace rdb resp search store value"),
    ("script", "budget command config keyspace rdb resp store telemetry value"),
    ("client", "COMMON persistence"),
    ("pubsub", "COMMON client"),
    ("profiler", "COMMON client"),
    ("survey", "COMMON cluster"),
    ("engine", "COMMON background persistence client pubsub profiler"),
    ("replication", "COMMON allocator persistence cluster client engine"),
    ("recovery", "COMMON allocator persistence cluster engine replication"),
    ("durability", "COMMON persistence client engine replication recovery"),
    ("accounting", "COMMON allocator client pubsub durability"),
    ("backup", "COMMON background destination persistence cluster script client survey engine durability"),
    ("resharding", "COMMON rdb persistence cluster client survey engine durability"),
    ("routing", "COMMON cluster client pubsub profiler engine replication recovery durability"),
    ("security", "COMMON indexing client engine recovery"),
    ("history", "config keyspace persistence"),
    (
        "diagnosis",
        "COMMON human persistence cluster client pubsub profiler survey replication recovery durability security history",
    ),
    (
        "redis_replication",
        "COMMON tls rdb persistence cluster resp_client script client survey engine durability backup routing",
    ),
    ("bulk_jobs", "COMMON background cluster client survey durability security redis_replication"),
    (
        "admin",
        "COMMON allocator background tls rdb persistence cluster script client pubsub profiler engine recovery \
         durability accounting backup resharding routing security survey resp_client redis_replication diagnosis \
         bulk_jobs indexing search",
    ),
    ("command_list", "command admin"),
    (
        "server",
        "COMMON prefetch tls cluster script client profiler engine recovery durability routing security admin",
    ),
    (
        "http",
        "COMMON tls persistence cluster client profiler engine recovery durability accounting backup routing security \
         survey diagnosis bulk_jobs",
    ),
    (
        "cli",
        "build_info command config human tls destination persistence cluster keyspace rdb resp resp_client value backup indexing",
    ),
    (
        "node",
        "COMMON allocator background tls rdb persistence cluster script client pubsub profiler engine replication \
         recovery durability accounting backup resharding routing security survey redis_replication diagnosis admin \
         server http bulk_jobs search human",
    ),
    ("import_export", "COMMON allocator rdb persistence cluster script client engine recovery admin node"),
    ("repair", "COMMON persistence engine recovery import_export node"),
];

/// The only files that import upwards, and what they import.
const EXCEPTIONS: &[(&str, &str)] = &[
    // The table is built from the entries of data commands and admin commands.
    ("src/command/table.rs", "command_list"),
    // Re-exports that keep released paths working.
    ("src/engine/released_paths.rs", "replication routing"),
];

/// What `engine::released_paths` re-exports.
const RELEASED_PATHS: &str = "Call Flow Session client identity parked session replication routing";

fn words(list: &'static str) -> impl Iterator<Item = &'static str> {
    list.split_whitespace().flat_map(|word| if word == "COMMON" { COMMON } else { word }.split_whitespace())
}

#[test]
fn crates_depend_only_on_lower_crates() {
    let mut violations = Vec::new();
    for entry in fs::read_dir(sources::root().join("crates")).unwrap() {
        let directory = format!("crates/{}", entry.unwrap().file_name().display());
        if !CRATES.iter().any(|(listed, _)| *listed == directory) {
            violations.push(format!("{directory} is missing from CRATES"));
        }
    }
    for (directory, allowed) in CRATES {
        let manifest = fs::read_to_string(sources::root().join(directory).join("Cargo.toml")).unwrap();
        let sections = manifest.split("\n[").filter(|section| !section.starts_with("dev-dependencies"));
        for line in sections.flat_map(str::lines).filter(|line| line.starts_with("hypercache")) {
            let name = line.split(['.', ' ']).next().unwrap();
            if !words(allowed).any(|word| name.strip_prefix("hypercache-") == Some(word)) {
                violations.push(format!("{directory} must not depend on {name}"));
            }
        }
    }
    report(violations);
}

#[test]
fn modules_import_only_what_is_listed() {
    let mut violations = Vec::new();
    for source in sources::server() {
        let (module, path) = (source.module(), source.path.display());
        let table = match () {
            () if module == "lib" || module == "main" => continue,
            () if source.path.starts_with("src") => MODULES,
            () if source.path.starts_with("crates/data") => DATA_MODULES,
            () => continue,
        };
        let Some((_, allowed)) = table.iter().find(|(listed, _)| *listed == module) else {
            violations.push(format!("{path}: the module {module} is not listed"));
            continue;
        };
        let exception = EXCEPTIONS.iter().find(|(file, _)| source.path.ends_with(file));
        let allowed: Vec<_> = words(allowed).chain(words(exception.map_or("", |(_, more)| more))).collect();
        for import in source.names_after("crate::") {
            if import.is_empty() {
                violations.push(format!("{path}: write each import on its own line"));
            } else if import != module && !allowed.contains(&import) {
                violations.push(format!("{path}: {module} must not import {import}"));
            }
        }
        if source.path.starts_with("src")
            && source.names_after("use hypercache_").iter().any(|name| *name != "lua")
        {
            violations
                .push(format!("{path}: import lower crates through `crate::`, so that this test sees it"));
        }
    }
    report(violations);
}

#[test]
fn the_lists_allow_only_downward_imports() {
    let mut violations = Vec::new();
    for table in [DATA_MODULES, MODULES] {
        for (at, (module, allowed)) in table.iter().enumerate() {
            let upward =
                words(allowed).filter(|import| table[at..].iter().any(|(higher, _)| higher == import));
            violations.extend(upward.map(|import| format!("{module} lists {import}, which is not below it")));
        }
    }
    report(violations);
}

#[test]
fn the_server_does_not_use_its_own_released_paths() {
    let mut violations = Vec::new();
    for source in sources::server() {
        let used = source.names_after("crate::engine::");
        let old = words(RELEASED_PATHS).filter(|name| used.contains(name));
        violations.extend(old.map(|name| format!("{}: engine::{name} has moved", source.path.display())));
    }
    report(violations);
}

#[test]
fn cluster_metadata_is_below_raft_which_is_below_the_controller() {
    let (all, mut violations) = (sources::server(), Vec::new());
    for (module, higher) in [("metadata", "raft controller gossip peers wire"), ("raft", "controller gossip")]
    {
        let directory = format!("crates/cluster/src/{module}");
        let files: Vec<_> =
            all.iter().filter(|source| source.path.with_extension("").starts_with(&directory)).collect();
        assert!(!files.is_empty(), "{directory} has no source files");
        for source in files {
            let imports = source.names_after("crate::");
            let upward = words(higher).filter(|name| imports.contains(name));
            violations
                .extend(upward.map(|name| format!("{}: must not import {name}", source.path.display())));
        }
    }
    report(violations);
}

/// Fails if the modules in `directory` import each other. `prefixes` begin a path to one of them, and `edge` is an
/// import that the check must see. Items that the root file defines belong to no module.
fn assert_no_import_cycle(directory: &str, prefixes: &[&str], edge: (&str, &str)) {
    let all = sources::server();
    let files: Vec<_> = all.iter().filter(|source| source.path.starts_with(directory)).collect();
    let is_root =
        |path: &Path| ["mod.rs", "lib.rs"].iter().any(|name| path == Path::new(directory).join(name));
    let root = files.iter().find(|source| is_root(&source.path)).unwrap();
    let reexports = root.text.lines().filter_map(|line| line.strip_prefix("pub use ")?.strip_suffix(';'));
    let defined_in: BTreeMap<_, _> =
        reexports.filter_map(|path| Some((path.rsplit_once("::")?.1, path.split_once("::")?.0))).collect();
    let mut remaining: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for source in &files {
        let first = source.path.strip_prefix(directory).unwrap().iter().next().unwrap();
        let module = first.to_str().unwrap().trim_end_matches(".rs");
        let imports = prefixes.iter().flat_map(|prefix| source.names_after(prefix));
        let imports = imports.map(|name| defined_in.get(name).copied().unwrap_or(name));
        remaining.entry(module).or_default().extend(imports.filter(|import| *import != module));
    }
    assert!(remaining[edge.0].contains(edge.1), "the test does not see the import {edge:?}");
    while !remaining.is_empty() {
        let before: BTreeSet<&str> = remaining.keys().copied().collect();
        remaining.retain(|_, imports| !imports.is_disjoint(&before));
        assert!(remaining.len() < before.len(), "these modules import each other: {before:?}");
    }
}

#[test]
fn client_and_config_have_no_import_cycle() {
    assert_no_import_cycle("src/client", &["crate::client::"], ("session", "state"));
    assert_no_import_cycle("crates/config/src", &["crate::", "super::"], ("read", "secret"));
}
