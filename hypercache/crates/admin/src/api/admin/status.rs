//! The status of the WAL, the snapshots and the disk. Times are Unix milliseconds.

use hypercache_persistence::{Round, Running, SnapshotStatus, Storage};
use hypercache_persistence_files::disk::{Disk, RealDisk};
use hypercache_persistence_files::log::LogState;
use hypercache_server_http::HttpState;
use hypercache_store::Store;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

#[derive(Serialize, ToSchema)]
pub struct Snapshot {
    bytes: u64,
    keys: u64,
    name: String,
    taken_at: u64,
}

#[derive(Serialize, Deserialize, ToSchema)]
pub struct PersistenceStatistics {
    /// Whether persistence is enabled. If not, only `stores` has data.
    pub kept: bool,
    loading: Option<Loading>,
    stores: Vec<StoreStatus>,
    log: Option<Log>,
    snapshots: Option<Rounds>,
    disk: Option<Space>,
}

#[derive(Serialize, Deserialize, ToSchema)]
struct Loading {
    percent: f64,
    bytes: u64,
    total_bytes: u64,
}

#[derive(Serialize, Deserialize, ToSchema)]
struct StoreStatus {
    name: String,
    mode: String,
    snapshot: Option<LastSnapshot>,
}

#[derive(Serialize, Deserialize, ToSchema)]
struct LastSnapshot {
    running: bool,
    taken_at: u64,
    changes: u64,
    keys: u64,
    bytes: u64,
}

#[derive(Serialize, Deserialize, ToSchema)]
struct Log {
    /// `whole`, `failing`, `broken` or `mending`.
    state: String,
    reason: Option<String>,
    last_record: u64,
    last_synced_record: u64,
    segments: u64,
    size_bytes: u64,
    pending_bytes: u64,
    records: u64,
    record_bytes: u64,
    written_bytes: u64,
    writes: u64,
    syncs: u64,
    delayed_syncs: u64,
    failures: u64,
    last_success_at: Option<u64>,
}

#[derive(Serialize, Deserialize, ToSchema)]
struct Rounds {
    succeeded: u64,
    last_success_at: Option<u64>,
    running: Option<RunningRound>,
    last: Option<EndedRound>,
    last_rewrite: Option<EndedRound>,
}

#[derive(Serialize, Deserialize, ToSchema)]
struct RunningRound {
    reason: String,
    seconds: f64,
    stores: Vec<Progress>,
}

#[derive(Serialize, Deserialize, ToSchema)]
struct Progress {
    name: Option<String>,
    keys: u64,
    bytes: u64,
}

#[derive(Serialize, Deserialize, ToSchema)]
struct EndedRound {
    reason: String,
    ended_at: u64,
    seconds: f64,
    error: Option<String>,
}

#[derive(Serialize, Deserialize, ToSchema)]
struct Space {
    folder: String,
    free_bytes: Option<u64>,
    size_bytes: Option<u64>,
}

/// The newest snapshots of these stores.
pub(super) fn snapshots(state: &HttpState, storage: &Storage, stores: &[usize]) -> Vec<Snapshot> {
    let statuses = storage.snapshot_statuses();
    let one = |index: &usize| {
        let &SnapshotStatus { bytes, keys, taken_at, .. } = statuses.get(index)?;
        Some(Snapshot { bytes, keys, name: state.registry.get(*index)?.name(), taken_at })
    };
    stores.iter().filter_map(one).collect()
}

pub(super) fn all(state: &HttpState) -> PersistenceStatistics {
    let progress = state.durability.loading.progress();
    let storage = state.durability.storage();
    let statuses = storage.map(|storage| storage.snapshot_statuses()).unwrap_or_default();
    PersistenceStatistics {
        kept: storage.is_some(),
        loading: progress.map(|it| Loading {
            percent: it.percent(),
            bytes: it.loaded_bytes,
            total_bytes: it.total_bytes,
        }),
        stores: state.registry.all().map(|store| of_store(store, statuses.get(&store.index()))).collect(),
        log: storage.map(|storage| of_log(storage)),
        snapshots: storage.map(|storage| of_rounds(state, storage)),
        disk: storage.map(|storage| of_disk(storage)),
    }
}

fn of_store(store: &Store, status: Option<&SnapshotStatus>) -> StoreStatus {
    let snapshot = status.map(|&SnapshotStatus { running, taken_at, changes, keys, bytes, .. }| {
        LastSnapshot { running, taken_at, changes, keys, bytes }
    });
    StoreStatus { name: store.name(), mode: store.persistence_mode().word().to_owned(), snapshot }
}

fn of_log(storage: &Storage) -> Log {
    let (log, tally) = (&storage.log, storage.log.tally());
    let (word, reason) = match log.state() {
        LogState::Healthy => ("whole", None),
        LogState::Failing(reason) => ("failing", Some(reason)),
        LogState::Broken(reason) => ("broken", Some(reason)),
        LogState::Repairing(reason) => ("mending", Some(reason)),
    };
    Log {
        state: word.to_owned(),
        reason,
        last_record: log.appended(),
        last_synced_record: log.synced(),
        segments: tally.segments,
        size_bytes: tally.size_bytes,
        pending_bytes: tally.pending_bytes,
        records: tally.records,
        record_bytes: tally.bytes,
        written_bytes: tally.written_bytes,
        writes: tally.writes,
        syncs: tally.syncs,
        delayed_syncs: tally.delayed_syncs,
        failures: tally.failures,
        last_success_at: (tally.last_success_ms > 0).then_some(tally.last_success_ms),
    }
}

fn of_rounds(state: &HttpState, storage: &Storage) -> Rounds {
    let running = storage.running().map(|Running { reason, since, stores }| {
        let name = |index: usize| state.registry.get(index).map(Store::name);
        let stores = stores.iter().map(|(index, it)| Progress {
            name: name(*index),
            keys: it.keys(),
            bytes: it.bytes(),
        });
        RunningRound {
            reason: reason.word().to_owned(),
            seconds: since.elapsed().as_secs_f64(),
            stores: stores.collect(),
        }
    });
    Rounds {
        succeeded: storage.rounds(),
        last_success_at: storage.last_success(),
        running,
        last: storage.last_round().map(of_round),
        last_rewrite: storage.last_rewrite().map(of_round),
    }
}

fn of_round(Round { reason, ended_at, took, error, .. }: Round) -> EndedRound {
    EndedRound { reason: reason.word().to_owned(), ended_at, seconds: took.as_secs_f64(), error }
}

fn of_disk(storage: &Storage) -> Space {
    let space = RealDisk.space(&storage.directory).ok();
    Space {
        folder: storage.directory.to_string_lossy().into_owned(),
        free_bytes: space.map(|space| space.free),
        size_bytes: space.map(|space| space.total),
    }
}
