//! Checks that every link in the documentation resolves, and that every alert has a runbook.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use crate::repository;

fn pages() -> Vec<PathBuf> {
    let directories = ["", "docs", "docs/design", "docs/dev", "docs/reference", "examples", "deploy"];
    let files = directories.iter().flat_map(|directory| fs::read_dir(repository().join(directory)).unwrap());
    let mut pages: Vec<PathBuf> = files
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.extension().is_some_and(|end| end == "md"))
        .collect();
    pages.sort();
    assert!(pages.len() > 10, "too few pages were found: {pages:?}");
    pages
}

/// The lines of a page outside code blocks.
fn prose(page: &str) -> impl Iterator<Item = &str> {
    let mut inside = false;
    page.lines().filter(move |line| {
        let fence = line.starts_with("```");
        inside ^= fence;
        !inside && !fence
    })
}

/// The anchor that GitHub generates for a heading.
fn anchor(heading: &str) -> String {
    let text = heading.trim_start_matches('#').trim().to_lowercase();
    text.chars()
        .filter(|c| c.is_alphanumeric() || matches!(c, ' ' | '-' | '_'))
        .map(|c| if c == ' ' { '-' } else { c })
        .collect()
}

fn anchors(page: &Path) -> BTreeSet<String> {
    let text = fs::read_to_string(page).unwrap();
    prose(&text).filter(|line| line.starts_with('#')).map(anchor).collect()
}

fn links(page: &str) -> impl Iterator<Item = &str> {
    prose(page)
        .flat_map(|line| line.split("](").skip(1))
        .filter_map(|rest| rest.split(')').next())
        .filter(|link| !link.contains("://"))
}

/// Describes a broken link. Returns `None` if the link resolves.
fn link_error(page: &Path, link: &str) -> Option<String> {
    let (file, section) = link.split_once('#').unwrap_or((link, ""));
    let target = if file.is_empty() { page.to_owned() } else { page.parent().unwrap().join(file) };
    if !target.exists() {
        return Some(format!("{}: no such file: {link}", page.display()));
    }
    let known = section.is_empty() || anchors(&target).contains(section);
    (!known).then(|| format!("{}: no such section: {link}", page.display()))
}

#[test]
fn every_link_resolves() {
    let errors: Vec<String> = pages()
        .iter()
        .flat_map(|page| {
            let text = fs::read_to_string(page).unwrap();
            links(&text).filter_map(|link| link_error(page, link)).collect::<Vec<_>>()
        })
        .collect();
    assert!(errors.is_empty(), "{}", errors.join("\n"));
}

/// The values of `key` in a Prometheus rules file, in order.
fn values<'a>(rules: &'a str, key: &str) -> Vec<&'a str> {
    rules
        .lines()
        .filter_map(|line| line.trim_start().trim_start_matches("- ").strip_prefix(key))
        .map(str::trim)
        .collect()
}

#[test]
fn every_alert_has_its_runbook() {
    let mut alerts = BTreeSet::new();
    for entry in fs::read_dir(repository().join("prometheus/rules")).unwrap() {
        let rules = fs::read_to_string(entry.unwrap().path()).unwrap();
        let names = values(&rules, "alert:");
        let expected: Vec<String> = names
            .iter()
            .map(|name| format!("\"http://localhost:3000/d/hc-runbooks?var-alert={name}\""))
            .collect();
        assert_eq!(values(&rules, "runbook:"), expected);
        alerts.extend(names.into_iter().map(str::to_owned));
    }
    assert!(!alerts.is_empty());
    let page = fs::read_to_string(repository().join("docs/runbooks.md")).unwrap();
    let sections: BTreeSet<String> =
        prose(&page).filter_map(|line| line.strip_prefix("## ")).map(str::to_owned).collect();
    assert_eq!(sections, alerts, "sections of docs/runbooks.md, and alerts of prometheus/rules");
}
