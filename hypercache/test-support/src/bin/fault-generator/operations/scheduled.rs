//! Scheduled backups into a directory that all nodes share.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use hypercache_test_support::{ClusterBuilder, Outcome, hypercache};
use serde_json::Value;

use crate::ledger::Span;
use crate::load::hold;
use crate::operations::admin::check_archive;
use crate::run::{Run, ensure};

const CHECK: &str = "scheduled-backup";

/// The nodes delete no archive, so that all can be checked.
pub fn configure(builder: ClusterBuilder, directory: &Path) -> ClusterBuilder {
    builder
        .env("HYPERCACHE_BACKUP_SCHEDULE", "1s")
        .env("HYPERCACHE_BACKUP_DESTINATION", &directory.to_string_lossy())
        .env("HYPERCACHE_BACKUP_KEEP", "1000")
}

pub fn backups(run: &Run<'_>, _: usize, duration: Duration) {
    let directory = Arc::clone(&run.nodes.lock().backups);
    hold(run, duration);
    run.finally(move |run| {
        let (start, now) = (run.now(), UNIX_EPOCH.elapsed().unwrap_or_default().as_secs());
        let Some(archives) = run.wait(CHECK, || wait_for_backup(directory.path(), now)) else { return };
        let span = Span { start, end: run.now() };
        if let Err(problem) = check_logs(run).and_then(|()| check(directory.path(), &archives)) {
            return run.fail(CHECK, &problem);
        }
        run.note(&format!("{} scheduled backups are intact", archives.len()));
        if let Some(newest) = archives.keys().next_back() {
            check_archive(run, directory.path(), newest, span);
        }
    });
}

/// The receipt of each archive by name, once a backup has begun after `time` and has removed the remains of earlier ones.
fn wait_for_backup(directory: &Path, time: u64) -> Result<BTreeMap<String, Value>, String> {
    let entries = fs::read_dir(directory).map_err(|error| error.to_string())?;
    let mut names: Vec<String> =
        entries.flatten().map(|entry| entry.file_name().display().to_string()).collect();
    let receipt = |name: &String| {
        let archive = name.strip_suffix(".json")?.to_owned();
        Some((archive, serde_json::from_slice::<Value>(&fs::read(directory.join(name)).ok()?).ok()?))
    };
    let archives: BTreeMap<_, _> = names.iter().filter_map(receipt).collect();
    let newest = archives.iter().next_back().filter(|(_, receipt)| receipt["time"].as_u64() > Some(time));
    let (newest, _) = newest.ok_or("no backup has run since the load stopped")?;
    names.retain(|name| name < newest && !archives.contains_key(name.trim_end_matches(".json")));
    ensure(names.is_empty(), || format!("these files were left behind: {names:?}")).map(|()| archives)
}

/// An archive's name has the second in which it began, so a scheduled time that ran twice has one name.
fn check_logs(run: &Run<'_>) -> Result<(), String> {
    let (nodes, mut finished) = (run.nodes.lock(), BTreeSet::new());
    for log in (0..nodes.cluster.size()).map(|node| nodes.log(node)) {
        for line in log.lines().filter(|line| line.contains("scheduled-backup-finished")) {
            let Ok(line) = serde_json::from_str::<Value>(line) else { continue };
            let archive = &line["file.path"];
            ensure(finished.insert(archive.to_string()), || format!("{archive} was written twice"))?;
        }
    }
    Ok(())
}

/// Two concurrent backups would have listed the same archives, and so have the same sequence number.
fn check(directory: &Path, archives: &BTreeMap<String, Value>) -> Result<(), String> {
    let mut previous = 0;
    for (name, receipt) in archives {
        let sequence = receipt["sequence"].as_u64().unwrap_or(0);
        ensure(sequence > previous, || format!("{name} has the number {sequence}, after {previous}"))?;
        previous = sequence;
        let verified = Outcome::of(hypercache(directory).args(["restore", name, "--verify-only"]));
        let expected = format!("is intact: {} keys", receipt["keys"]);
        ensure(verified.stdout.contains(&expected), || format!("{receipt}: {}", verified.text()))?;
    }
    Ok(())
}
