//! Checks that every guarantee in `docs/dev/reliability.md` names a test that runs.

use std::fs;
use std::path::Path;

use crate::repository;

/// The names in the last column of each table that has a `Guarantee` column.
fn named_tests() -> Vec<String> {
    let page = fs::read_to_string(repository().join("docs/dev/reliability.md")).unwrap();
    let tables = page
        .split("\n\n")
        .filter(|block| block.lines().next().is_some_and(|head| head.contains("| Guarantee |")));
    let mut names = Vec::new();
    for row in tables.flat_map(|table| table.lines().skip(2)) {
        let cell = row.rsplit('|').nth(1).unwrap();
        assert!(cell.contains('`'), "this guarantee names no test: {row}");
        names.extend(cell.split('`').skip(1).step_by(2).map(str::to_owned));
    }
    assert!(!names.is_empty(), "the page has no table of guarantees");
    names
}

/// The paths of the tests in a module and its children. Relies on rustfmt's layout.
fn tests_in(file: &Path, children: &Path, module: &str) -> Vec<String> {
    let source = fs::read_to_string(file).unwrap();
    let (mut tests, mut inline, mut attributes) = (Vec::new(), Vec::new(), String::new());
    for line in source.lines() {
        let item = line.trim_start().trim_start_matches("pub ").trim_start_matches("async ");
        if item.starts_with("#[") {
            attributes.push_str(item);
            continue;
        }
        let depth = (line.len() - line.trim_start().len()) / 4;
        if let Some(declaration) = item.strip_prefix("mod ") {
            inline.truncate(depth);
            let name = declaration.trim_end_matches([';', ' ', '{']);
            if declaration.ends_with('{') {
                inline.push(format!("{name}::"));
            } else if !attributes.contains("#[path") {
                let child = children.join(name);
                tests.extend(tests_in(&child.with_extension("rs"), &child, &format!("{module}{name}::")));
            }
        } else if let Some(signature) = item.strip_prefix("fn ")
            && (attributes.contains("test]") || attributes.contains("tokio::test("))
        {
            inline.truncate(depth);
            tests.push(format!("{module}{}{}", inline.concat(), signature.split('(').next().unwrap()));
        }
        attributes.clear();
    }
    tests
}

#[test]
fn every_guarantee_names_a_test_that_exists() {
    let mut tests = Vec::new();
    for entry in fs::read_dir(repository().join("hypercache/tests")).unwrap() {
        let directory = entry.unwrap().path();
        if directory.join("main.rs").is_file() {
            let target = format!("::{}::", directory.file_name().unwrap().display());
            tests.extend(tests_in(&directory.join("main.rs"), &directory, &target));
        }
    }
    let in_process = repository().join("hypercache/crates/node/src/cluster_tests");
    tests.extend(tests_in(&in_process.with_extension("rs"), &in_process, "::cluster_tests::"));
    let exists = |name: &String| {
        if let Some(test) = name.strip_prefix("scripts/test.sh ") {
            repository().join(format!("scripts/test/{test}.sh")).is_file()
        } else {
            tests.iter().any(|test| test.contains(&format!("::{name}")))
        }
    };
    let missing: Vec<_> = named_tests().into_iter().filter(|name| !exists(name)).collect();
    assert!(missing.is_empty(), "docs/dev/reliability.md names tests that do not exist: {missing:?}");
}

#[test]
fn every_script_of_a_guarantee_is_in_a_suite() {
    let suites = fs::read_to_string(repository().join("scripts/ci/suites.sh")).expect("scripts/ci/suites.sh");
    for script in named_tests().iter().filter(|name| name.starts_with("scripts/")) {
        let is_run = suites.lines().any(|line| !line.trim_start().starts_with('#') && line.contains(script));
        assert!(is_run, "scripts/ci/suites.sh does not run {script}");
    }
}
