//! An operator's mistakes with backups and point-in-time recovery.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use hypercache_test_support::{Outcome, TestNode, hypercache, temp_dir};

use crate::checks;
use crate::load::hold;
use crate::operations::processes;
use crate::run::{Run, ensure};

const CHECK: &str = "copied-backups";

fn archives(directory: &Path) -> BTreeSet<String> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries
        .map(|entry| entry.file_name().display().to_string())
        .filter(|name| name.ends_with(".json"))
        .collect()
}

/// Runs a copy of a standalone node beside it, with the same backup destination and the shortest retention.
pub fn share_destination(run: &Run<'_>, node: usize, duration: Duration) {
    let (destination, home) = (Arc::clone(&run.nodes.lock().backups), temp_dir());
    let destination = destination.path();
    run.wait(CHECK, || ensure(!archives(destination).is_empty(), || "there is no archive".to_owned()));
    processes::restart_with(run, node, || {
        let original = run.nodes.lock().cluster.data_dir(node);
        Outcome::of(Command::new("cp").arg("-a").arg(original).arg(home.path().join("data"))).success();
    });
    let before = archives(destination);
    let copy = TestNode::start_in(&home, |command| {
        command.args(["--persistence", "aof+snapshot", "--data-dir", "data"]);
        command.env("HYPERCACHE_BACKUP_DESTINATION", destination);
        command.envs([("HYPERCACHE_BACKUP_SCHEDULE", "1s"), ("HYPERCACHE_BACKUP_KEEP", "1")]);
    });
    hold(run, duration);
    run.wait(CHECK, || {
        let finished = copy.events().iter().filter(|event| *event == "scheduled-backup-finished").count();
        ensure(finished >= 2, || "the copy runs no backups".to_owned())
    });
    drop(copy);
    if !archives(destination).is_superset(&before) {
        run.fail(CHECK, "the copy has deleted an archive of the original");
    }
    if Outcome::of(hypercache(destination).args(["restore", ".", "--latest", "--verify-only"])).is_success() {
        run.fail(CHECK, "restore --latest has chosen between the original and its copy");
    }
}

/// Undoes a `FLUSHALL` that one node's snapshots have already covered. The final comparison expects every key.
pub fn undo_flush(run: &Run<'_>, node: usize, _: Duration) {
    undo(run, node, &["FLUSHALL", "SAVE", "SAVE"]);
}

/// Undoes a `SWAPDB` with an empty database, and the drop of the database that then has the keys.
pub fn undo_drop(run: &Run<'_>, node: usize, _: Duration) {
    undo(run, node, &["SWAPDB 0 9", "STORE DROP 9"]);
}

/// Runs commands, and recovers all nodes to the time before them.
fn undo(run: &Run<'_>, node: usize, commands: &[&str]) {
    run.load.paused(|| run.load.register.while_flushed(|| run_and_recover(run, node, commands)));
}

fn run_and_recover(run: &Run<'_>, node: usize, commands: &[&str]) {
    let now = || UNIX_EPOCH.elapsed().unwrap_or_default().as_millis();
    let target = now();
    run.wait("clock", || ensure(now() > target + 1, || "the clock stands still".to_owned()));
    for command in commands {
        run.operate(|| run.connect(node).text(command));
    }
    let members = run.members();
    let mut nodes = run.nodes.lock();
    members.iter().for_each(|member| nodes.kill(*member));
    nodes.cluster.configure(|options| options.env("HYPERCACHE_RECOVER_TO", &format!("{target}ms")));
    members.iter().for_each(|member| nodes.start(*member));
    nodes.cluster.configure(|options| options.env("HYPERCACHE_RECOVER_TO", ""));
    drop(nodes);
    run.process_ended();
    run.wait("readiness", || members.iter().try_for_each(|member| checks::is_ready(run, *member)));
}
