//! The diagram of the crates in `docs/dev/architecture.md`, against their manifests and the profiles.

use std::collections::BTreeSet;
use std::fs;

use crate::sources::{report, root};

const PAGE: &str = include_str!("../../../docs/dev/architecture.md");
const WORKSPACE: &str = include_str!("../../../Cargo.toml");

/// The crates from the highest to the lowest, and whether the diagram marks each with a star (optimized in `release`).
fn diagram() -> Vec<(&'static str, bool)> {
    let rows = PAGE.split("```text\n").nth(1).unwrap().split("```").next().unwrap().lines();
    let names = rows.flat_map(|row| row.split_whitespace().skip(1));
    names.map(|name| (name.trim_end_matches('*'), name.ends_with('*'))).collect()
}

/// The keys and values in a table of a manifest. `a.b = c` has the key `a`.
fn table<'a>(manifest: &'a str, name: &str) -> Vec<(&'a str, &'a str)> {
    let (_, rest) = manifest.split_once(&format!("\n[{name}]\n")).unwrap();
    let lines = rest.lines().take_while(|line| !line.starts_with('[')).filter(|line| !line.starts_with('#'));
    let pairs = lines.filter_map(|line| line.split_once(" = "));
    pairs.map(|(key, value)| (key.split('.').next().unwrap(), value)).collect()
}

#[test]
fn the_page_has_every_crate() {
    let entries = fs::read_dir(root().join("crates")).unwrap();
    let crates: BTreeSet<_> = entries.map(|it| it.unwrap().file_name().into_string().unwrap()).collect();
    let undescribed = crates.iter().filter(|name| !PAGE.contains(&format!("\n| `{name}` | ")));
    report(undescribed.map(|name| format!("{name} is not in the table")));
    assert_eq!(crates, diagram().into_iter().map(|(name, _)| name.to_owned()).collect());
}

#[test]
fn a_crate_depends_only_on_lower_ones() {
    let (diagram, mut violations, mut edges) = (diagram(), Vec::new(), 0);
    for (place, (name, _)) in diagram.iter().enumerate() {
        let manifest = fs::read_to_string(root().join(format!("crates/{name}/Cargo.toml"))).unwrap();
        for (key, _) in table(&manifest, "dependencies") {
            let Some(used) = key.strip_prefix("hypercache-").filter(|used| *used != "lua") else { continue };
            edges += 1;
            if !diagram[place..].iter().any(|(lower, _)| *lower == used) {
                violations.push(format!("{name} depends on {used}, which is not below it"));
            }
        }
    }
    assert!(edges > diagram.len(), "the manifests have only {edges} dependencies");
    report(violations);
}

#[test]
fn release_optimizes_exactly_the_crates_with_a_star() {
    let levels = table(WORKSPACE, "profile.release.package");
    for (name, has_star) in diagram() {
        let level = levels.iter().find(|(key, _)| key.strip_prefix("hypercache-") == Some(name));
        assert_eq!(level.is_some_and(|(_, level)| ["2", "3"].contains(level)), has_star, "{name}");
    }
}

#[test]
fn dist_undoes_every_override_that_it_inherits() {
    let packages =
        |profile| table(WORKSPACE, profile).into_iter().map(|(key, _)| key).collect::<BTreeSet<_>>();
    assert_eq!(packages("profile.dev.package"), packages("profile.dist.package"));
}
