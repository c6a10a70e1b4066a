//! The `Persistence` section of `INFO`. The `rdb_*` fields describe the RDB file or else the snapshots, and the `aof_*`
//! fields describe the WAL.

use std::time::Duration;

use hypercache_persistence::Reason;
use hypercache_persistence_files::log::{LogState, Tally};
use hypercache_store::Store;
use hypercache_store::captures::Work;
use hypercache_store::clock::unix_millis;

use crate::NodeState;
use crate::info::{Facts, Page};
use crate::persistence::last_save;

fn loading(facts: &Facts<'_>, page: &mut Page) {
    let progress = facts.node.durability.loading.progress();
    page.line("loading", u8::from(progress.is_some()));
    let Some(progress) = progress else { return page.line("loading_eta_seconds", 0) };
    page.line("loading_start_time", progress.started_unix);
    page.line("loading_total_bytes", progress.total_bytes);
    page.line("loading_loaded_bytes", progress.loaded_bytes);
    page.line("loading_loaded_perc", format_args!("{:.2}", progress.percent()));
    page.line("loading_eta_seconds", progress.eta_seconds(unix_millis() / 1000));
}

/// Without persistence, the section looks like that of a Redis that has never saved.
pub fn persistence(facts: &Facts<'_>, page: &mut Page) {
    let (node, storage) = (facts.node, facts.node.durability.storage());
    loading(facts, page);
    page.line("async_loading", 0);
    // There is no fork. The copy-on-write fields report the data that writers have queued for the running snapshot.
    let running = storage.and_then(|storage| storage.running());
    let progress = || running.iter().flat_map(|running| &running.stores).map(|(_, progress)| progress);
    let waiting: u64 = progress().map(|progress| progress.waiting_bytes()).sum();
    let done: u64 = progress().map(|progress| progress.keys()).sum();
    let all: usize = running
        .iter()
        .flat_map(|running| &running.stores)
        .map(|(store, _)| node.registry.get(*store).map_or(0, |store| store.census().keys))
        .sum();
    let snapshot_statuses = storage.map(|storage| storage.snapshot_statuses());
    // Without storage, every change since startup is unsaved.
    let changes = snapshot_statuses.as_ref().map_or_else(
        || facts.counts.sums.changes,
        |snapshot_statuses| snapshot_statuses.values().map(|standing| standing.changes).sum(),
    );
    page.line("current_cow_peak", waiting);
    page.line("current_cow_size", waiting);
    page.line("current_cow_size_age", 0);
    page.line("current_fork_perc", "0.00");
    page.line("current_save_keys_processed", done);
    page.line("current_save_keys_total", all);
    // A requested save counts as in progress before it starts, so that a polling client does not think it has finished.
    let scheduled = storage.map(|storage| storage.scheduled()).unwrap_or_default();
    let is_rewrite = running.as_ref().is_some_and(|running| running.reason == Reason::Rewrite);
    let seconds = running.as_ref().map_or(-1, |running| running.since.elapsed().as_secs().cast_signed());
    let saving = running.is_some() && !is_rewrite || scheduled.contains(&Reason::Command);
    // As in Redis, a WAL that has just been enabled is complete when its first rewrite has ended.
    let is_incomplete = storage.is_some_and(|storage| !storage.incomplete_stores().is_empty());
    let rewriting = is_rewrite || is_incomplete || scheduled.contains(&Reason::Rewrite);
    let last = storage.and_then(|storage| storage.last_round());
    let snapshots = Saves {
        changes,
        running_seconds: saving.then_some(seconds),
        has_failed: last.as_ref().is_some_and(|round| round.error.is_some()),
        took: last.map(|round| round.took),
        count: storage.map_or(0, |storage| storage.rounds()),
    };
    saves(node, snapshots, page);
    let scheduled = scheduled.contains(&Reason::Rewrite);
    let rewrite = storage.and_then(|storage| storage.last_rewrite());
    let logs = storage.filter(|_| node.registry.all().any(|store| store.wal_policy().is_some()));
    let log = logs.map(|storage| &storage.log);
    let tally = log.map_or_else(Tally::default, |log| log.tally());
    // Redisson chooses `WAITAOF` by this field, and replicas cannot fsync a store that has no WAL.
    let has_wal = |store: &Store| node.router.is_none() || store.wal_policy().is_some();
    let is_enabled = log.is_some() && node.registry.get(facts.session.store).is_none_or(has_wal);
    page.line("aof_enabled", u8::from(is_enabled));
    page.line("aof_rewrite_in_progress", u8::from(rewriting));
    page.line("aof_rewrite_scheduled", u8::from(scheduled));
    let took = rewrite.as_ref().map_or(-1, |round| round.took.as_secs().cast_signed());
    page.line("aof_last_rewrite_time_sec", took);
    page.line("aof_current_rewrite_time_sec", if rewriting { seconds } else { -1 });
    page.line("aof_last_bgrewrite_status", status(rewrite.is_none_or(|round| round.error.is_none())));
    page.line("aof_last_write_status", status(log.is_none_or(|log| log.state() == LogState::Healthy)));
    page.line("aof_last_cow_size", 0);
    let snapshots = log
        .and(snapshot_statuses.as_ref())
        .into_iter()
        .flat_map(|snapshot_statuses| snapshot_statuses.values());
    page.line("aof_current_size", tally.size_bytes);
    page.line("aof_base_size", snapshots.map(|standing| standing.bytes).sum::<u64>());
    page.line("aof_pending_rewrite", u8::from(scheduled));
    page.line("aof_buffer_length", tally.pending_bytes);
    page.line("aof_pending_bio_fsync", 0);
    page.line("aof_delayed_fsync", tally.delayed_syncs);
    page.line("module_fork_in_progress", 0);
    page.line("module_fork_last_cow_size", 0);
    attempts(facts, page);
    captures(facts, page);
    scheduled_backups(facts, page);
}

/// The figures of the `rdb_*` fields.
struct Saves {
    changes: u64,
    running_seconds: Option<i64>,
    has_failed: bool,
    took: Option<Duration>,
    count: u64,
}

/// A node that writes an RDB file reports that file in place of its `snapshots`. A failure of either is reported.
fn saves(node: &NodeState, snapshots: Saves, page: &mut Page) {
    let file = node.rdb_file.get().map(|file| (file.status(), file.unsaved_changes()));
    let saves = match &file {
        Some((file, changes)) => Saves {
            changes: *changes,
            running_seconds: file.running_since.map(|since| since.elapsed().as_secs().cast_signed()),
            has_failed: file.error.is_some() || snapshots.has_failed,
            took: file.took,
            count: file.saves,
        },
        None => snapshots,
    };
    page.line("rdb_changes_since_last_save", saves.changes);
    page.line("rdb_bgsave_in_progress", u8::from(saves.running_seconds.is_some()));
    page.line("rdb_last_save_time", last_save(node));
    page.line("rdb_last_bgsave_status", status(!saves.has_failed));
    page.line("rdb_last_bgsave_time_sec", saves.took.map_or(-1, |took| took.as_secs().cast_signed()));
    page.line("rdb_current_bgsave_time_sec", saves.running_seconds.unwrap_or(-1));
    page.line("rdb_saves", saves.count);
    page.line("rdb_last_cow_size", 0);
    page.line("rdb_last_load_keys_expired", 0);
    page.line("rdb_last_load_keys_loaded", node.durability.storage().map_or(0, |it| it.loaded_keys()));
    if let Some((file, _)) = file {
        page.line("rdb_last_save_skipped_keys", file.skipped);
        page.line("rdb_last_save_error", file.error.unwrap_or_default().replace(char::is_control, " "));
    }
}

fn scheduled_backups(facts: &Facts<'_>, page: &mut Page) {
    let report = facts.node.backups.report();
    page.line("backup_enabled", u8::from(report.is_some()));
    let Some(report) = report else { return };
    page.line("backup_in_progress", u8::from(report.is_running));
    page.line("backup_next_time", report.next_time);
    page.line("backup_age_seconds", report.age);
    page.line("backup_last_archive", report.last.as_ref().map(|last| last.archive()).unwrap_or_default());
    let last = report.last.unwrap_or_default();
    page.line("backup_last_success_time", last.time);
    page.line("backup_last_keys", last.keys);
    page.line("backup_last_bytes", last.bytes);
    page.line("backup_missing_archives", report.missing);
    page.line("backup_last_status", status(report.failures == 0));
    page.line("backup_last_error", report.error.unwrap_or_default().replace(char::is_control, " "));
    page.line("backup_consecutive_failures", report.failures);
}

fn captures(facts: &Facts<'_>, page: &mut Page) {
    let status = facts.node.registry.captures.status();
    let words = |jobs: &[Work]| match jobs {
        [] => "none".to_owned(),
        _ => jobs.iter().map(|work| work.word()).collect::<Vec<_>>().join(","),
    };
    page.line("bulk_running", words(&status.running));
    page.line("bulk_waiting", words(&status.waiting));
    page.line("bulk_cancelled", status.cancelled);
}

fn attempts(facts: &Facts<'_>, page: &mut Page) {
    let attempts = facts.node.durability.storage().map(|storage| storage.attempts()).unwrap_or_default();
    let of_file = facts.node.rdb_file.get().map_or(0, |file| file.status().consecutive_failures);
    page.line("rdb_saves_consecutive_failures", attempts.consecutive_failures.max(of_file));
    page.line("aof_rewrites", attempts.rewrites);
    page.line("aof_rewrites_consecutive_failures", attempts.consecutive_rewrite_failures);
}

fn status(is_ok: bool) -> &'static str {
    if is_ok { "ok" } else { "err" }
}
