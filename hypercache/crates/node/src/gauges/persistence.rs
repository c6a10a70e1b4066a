//! Gauges of the WAL, the snapshots and the disk.

use std::time::{Duration, SystemTime};

use hypercache_admin::NodeState;
use hypercache_base::epoch::since_epoch;
use hypercache_persistence::SnapshotStatus;
use hypercache_persistence::durability::longest_wait;
use hypercache_persistence::loading::Progress;
use hypercache_persistence_files::Log;
use hypercache_persistence_files::disk::{Disk, RealDisk};
use hypercache_persistence_files::log::{LogState, Tally};
use hypercache_store::Store;
use hypercache_telemetry::catalogue;
use hypercache_telemetry::definition::ABSENT;

pub(super) fn set(state: &NodeState) {
    let statuses = state.durability.storage().map(|storage| storage.snapshot_statuses()).unwrap_or_default();
    state.registry.all().for_each(|store| set_snapshots(store, statuses.get(&store.index())));
    if let Some(log) = state.durability.log() {
        set_log(log, longest_wait(state.registry.all().map(|store| store.rules().persistence.clone())));
    }
    let loaded = state.durability.loading.progress().as_ref().map_or(100.0, Progress::percent);
    catalogue::LOADED.of(&[]).set(loaded / 100.0);
    let space = RealDisk.space(&state.config.node.data_dir).ok();
    catalogue::DISK_FREE.of(&[]).set(space.map_or(ABSENT, |space| space.free as f64));
    catalogue::DISK_SIZE.of(&[]).set(space.map_or(ABSENT, |space| space.total as f64));
}

/// Sets a store's snapshot gauges. `status` is none if the store has no snapshots.
fn set_snapshots(store: &Store, status: Option<&SnapshotStatus>) {
    let name = &*store.name();
    let rules = &store.rules().persistence;
    let interval = status.filter(|_| rules.mode.snapshots()).map(|_| rules.snapshot_interval);
    catalogue::SNAPSHOT_INTERVAL.of(&[name]).set(interval.map_or(ABSENT, |time| time.as_secs_f64()));
    let known = |value: fn(&SnapshotStatus) -> f64| status.map_or(ABSENT, value);
    catalogue::SNAPSHOT_RUNNING.of(&[name]).set(known(|status| f64::from(u8::from(status.running))));
    catalogue::SNAPSHOT_LAST_SUCCESS.of(&[name]).set(known(|status| status.taken_at as f64 / 1e3));
    catalogue::SNAPSHOT_CHANGES.of(&[name]).set(known(|status| status.changes as f64));
    catalogue::SNAPSHOT_KEYS.of(&[name]).set(known(|status| status.keys as f64));
    catalogue::SNAPSHOT_SIZE.of(&[name]).set(known(|status| status.bytes as f64));
    // Creating the series at 0 makes the first failure visible as an increase.
    catalogue::SNAPSHOT_FAILURES.of(&[name]).increment(0);
}

fn set_log(log: &Log, longest_wait: Option<Duration>) {
    let now = log.state();
    for (word, is_so) in [
        ("whole", matches!(now, LogState::Healthy)),
        ("failing", matches!(now, LogState::Failing(_))),
        ("broken", matches!(now, LogState::Broken(_))),
        ("mending", matches!(now, LogState::Repairing(_))),
    ] {
        catalogue::LOG_STATE.of(&[word]).set(f64::from(u8::from(is_so)));
    }
    catalogue::LOG_SYNC_INTERVAL.of(&[]).set(longest_wait.map_or(ABSENT, |time| time.as_secs_f64()));
    let unsynced = longest_wait.and_then(|_| log.unsynced_since());
    catalogue::LOG_UNSYNCED.of(&[]).set(unsynced.map_or(ABSENT, unix_seconds));
    set_tally(&log.tally());
}

fn set_tally(tally: &Tally) {
    catalogue::LOG_RECORDS.of(&[]).absolute(tally.records);
    catalogue::LOG_RECORD_BYTES.of(&[]).absolute(tally.bytes);
    catalogue::LOG_WRITTEN.of(&[]).absolute(tally.written_bytes);
    catalogue::LOG_FRAMES.of(&[]).absolute(tally.frames);
    catalogue::LOG_WRITES.of(&[]).absolute(tally.writes);
    catalogue::LOG_SYNCS_DELAYED.of(&[]).absolute(tally.delayed_syncs);
    catalogue::LOG_ROTATIONS.of(&[]).absolute(tally.rotations);
    catalogue::LOG_SEGMENTS_REMOVED.of(&[]).absolute(tally.removed_segments);
    catalogue::LOG_PENDING.of(&[]).set(tally.pending_bytes as f64);
    catalogue::LOG_SEGMENTS.of(&[]).set(tally.segments as f64);
    catalogue::LOG_SIZE.of(&[]).set(tally.size_bytes as f64);
    catalogue::LOG_CONSECUTIVE_FAILURES.of(&[]).set(tally.consecutive_failures as f64);
    let last_success = (tally.last_success_ms > 0).then_some(tally.last_success_ms as f64 / 1e3);
    catalogue::LOG_LAST_SUCCESS.of(&[]).set(last_success.unwrap_or(ABSENT));
}

fn unix_seconds(time: SystemTime) -> f64 {
    since_epoch(time).as_secs_f64()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use hypercache_config::{Compression, Fsync, Persistence, PersistenceMode};
    use hypercache_fixtures::faulty_disk::FaultyDisk;
    use hypercache_fixtures::node::Fixture;
    use hypercache_persistence_files::log::{AppendOptions, LogOptions};

    use super::*;

    fn page(fixture: &Fixture, set: impl Fn()) -> String {
        fixture.node.telemetry.scope(set);
        fixture.node.telemetry.render()
    }

    #[track_caller]
    fn has(page: &str, line: &str) {
        assert!(page.lines().any(|known| known == line), "{line} is not in\n{page}");
    }

    #[test]
    fn wal_metrics_appear_once_there_is_a_wal() {
        let fixture = Fixture::with(|config| {
            config.node.data_dir = std::env::temp_dir();
            config.stores[0].persistence.mode = PersistenceMode::AofOnly;
        });
        let node = Arc::clone(&fixture.node);
        let without = page(&fixture, || set(&node));
        assert!(!without.contains("\nhypercache_wal_state"), "{without}");
        has(&without, "hypercache_loaded_ratio 1");
        assert!(
            without.contains("\nhypercache_disk_free_bytes ")
                && without.contains("\nhypercache_disk_size_bytes ")
        );

        let log = Log::open(
            Arc::new(FaultyDisk::default()),
            "/log".as_ref(),
            1,
            LogOptions::default(),
            1,
            b"",
            None,
        );
        node.durability.set_log(Arc::new(log.unwrap()));
        let log = node.durability.log().unwrap();
        let handling = AppendOptions { store: 0, fsync: Fsync::Periodic, compression: Compression::None };
        log.append(b"record", handling);
        log.sync().unwrap();
        node.durability.loading.begin(1000, 400);
        node.durability.loading.advance(100, 1);
        let with = page(&fixture, || set(&node));
        for line in [
            "hypercache_wal_state{state=\"whole\"} 1",
            "hypercache_wal_state{state=\"broken\"} 0",
            "hypercache_wal_records_total 1",
            "hypercache_wal_record_bytes_total 6",
            "hypercache_wal_writes_total 1",
            "hypercache_wal_pending_bytes 0",
            "hypercache_wal_segments 1",
            "hypercache_wal_fsync_interval_seconds 1",
            "hypercache_loaded_ratio 0.25",
        ] {
            has(&with, line);
        }
        assert!(with.contains("\nhypercache_wal_last_success_timestamp_seconds 1"), "{with}");
        assert!(!with.contains("\nhypercache_wal_unsynced"), "everything is synced: {with}");
    }

    #[test]
    fn snapshot_metrics_appear_only_for_stores_with_snapshots() {
        let fixture = Fixture::with(|config| {
            config.stores[0].persistence.mode = PersistenceMode::AofAndSnapshot;
            config.stores[1].persistence.mode = PersistenceMode::AofOnly;
        });
        let node = Arc::clone(&fixture.node);
        let status = SnapshotStatus { running: true, taken_at: 1_500, changes: 3, keys: 4, bytes: 5 };
        let rendered = page(&fixture, || {
            node.registry.all().for_each(|store| set_snapshots(store, Some(&status)));
        });
        for line in [
            "hypercache_snapshot_running{store=\"default\"} 1",
            "hypercache_snapshot_last_success_timestamp_seconds{store=\"default\"} 1.5",
            "hypercache_snapshot_changes{store=\"default\"} 3",
            "hypercache_snapshot_keys{store=\"sessions\"} 4",
            "hypercache_snapshot_size_bytes{store=\"default\"} 5",
            "hypercache_snapshot_interval_seconds{store=\"default\"} 300",
            "hypercache_snapshot_failures_total{store=\"default\"} 0",
        ] {
            has(&rendered, line);
        }
        assert!(!rendered.contains("hypercache_snapshot_interval_seconds{store=\"sessions\"}"), "{rendered}");
        let gone = page(&fixture, || node.registry.all().for_each(|store| set_snapshots(store, None)));
        assert!(!gone.contains("hypercache_snapshot_keys{"), "{gone}");
    }

    #[test]
    fn the_sync_delay_is_unbounded_if_a_store_never_syncs() {
        let rules = |mode, fsync, seconds| Persistence {
            mode,
            fsync,
            fsync_interval: Duration::from_secs(seconds),
            ..Persistence::default()
        };
        let second = rules(PersistenceMode::AofOnly, Fsync::Periodic, 1);
        let longer = rules(PersistenceMode::AofAndSnapshot, Fsync::Always, 5);
        let unlogged = rules(PersistenceMode::SnapshotOnly, Fsync::Never, 9);
        let never = rules(PersistenceMode::AofOnly, Fsync::Never, 9);
        assert_eq!(longest_wait([unlogged.clone()].into_iter()), None);
        let all = [second, longer, unlogged];
        assert_eq!(longest_wait(all.clone().into_iter()), Some(Duration::from_secs(5)));
        assert_eq!(longest_wait(all.into_iter().chain([never])), None);
    }
}
