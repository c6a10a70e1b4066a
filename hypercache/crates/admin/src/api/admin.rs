//! `/api/admin`: snapshots, WAL rewrites, local backups and persistence statistics.
//!
//! The caller needs permission for the equivalent command. The work runs on a blocking thread, and continues if the
//! client disconnects.

pub mod status;

use std::sync::Arc;
use std::time::Instant;

use axum::Json;
use axum::http::HeaderMap;
use hypercache_cluster::survey::Query;
use hypercache_command::error::LOADING;
use hypercache_persistence::{Backup, Reason, SnapshotError, Storage};
use hypercache_server_http::context::{Context, NoQuery, RequestContext};
use hypercache_server_http::openapi::errors::{Conflict, Unavailable};
use hypercache_server_http::problem::Problem;
use hypercache_server_http::survey::NodeQuery;
use hypercache_server_http::{HttpState, context, survey};
use hypercache_store::Store;
use hypercache_telemetry::events::persistence::{BackupFailed, BackupMade};
use hypercache_telemetry::operation::BACKUP_CREATE;
use hypercache_telemetry::{Event, nanoseconds};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::api::admin::status::PersistenceStatistics;

/// How to enable snapshots and the WAL.
const ENABLE: &str = "set persistence.mode (HYPERCACHE_PERSISTENCE) to aof+snapshot";

#[derive(Debug, Default, Deserialize, IntoParams)]
#[serde(deny_unknown_fields, default)]
pub struct SnapshotQuery {
    /// The store's name or database number. All persistent stores if omitted.
    store: Option<String>,
}

#[derive(Serialize, ToSchema)]
pub struct SnapshotsWritten {
    duration_seconds: f64,
    stores: Vec<status::Snapshot>,
}

/// Snapshots one store, or all persistent stores. Returns when the snapshots are on disk.
#[utoipa::path(post, path = "/api/admin/snapshot", responses(Conflict, Unavailable))]
pub async fn snapshot(
    context: Context<SnapshotQuery>,
    headers: HeaderMap,
) -> Result<Json<SnapshotsWritten>, Problem> {
    let query = context.query()?;
    let storage = admit(&context, &headers, "SAVE")?;
    let stores = match query.store.as_deref().map(|name| context.store(Some(name))).transpose()? {
        None => storage.persistent_stores(),
        Some(store) if store.disk_id() == 0 => return Err(persistence_disabled("store")),
        Some(store) => vec![store.index()],
    };
    take_snapshots(&context, storage, stores, Reason::Command).await
}

/// Snapshots all persistent stores and truncates the WAL. Returns when that is done.
#[utoipa::path(post, path = "/api/admin/aof-rewrite", responses(Conflict, Unavailable))]
pub async fn rewrite(context: Context, headers: HeaderMap) -> Result<Json<SnapshotsWritten>, Problem> {
    let NoQuery {} = context.query()?;
    let storage = admit(&context, &headers, "BGREWRITEAOF")?;
    if !context.state.registry.all().any(|store| store.wal_policy().is_some()) {
        let detail = format!("no store writes to the WAL, so there is nothing to rewrite; {ENABLE}");
        return Err(Problem::conflict("NOTHING_LOGGED", detail));
    }
    let stores = storage.persistent_stores();
    take_snapshots(&context, storage, stores, Reason::Rewrite).await
}

#[derive(Serialize, Deserialize, ToSchema)]
#[schema(as = BackupMade)]
pub struct BackupReport {
    bytes: u64,
    files: u64,
    /// The backup's directory, with the layout of a data directory.
    #[serde(rename = "folder")]
    pub directory: String,
    pub name: String,
    /// The stores that have keys but no persistence.
    pub omitted_stores: Vec<String>,
    /// The last WAL record in the backup.
    record: u64,
}

/// Creates a backup inside the data directory. The caller copies it and then deletes it.
#[utoipa::path(post, path = "/api/admin/backup", responses(Conflict, Unavailable))]
pub async fn backup(context: Context, headers: HeaderMap) -> Result<Json<BackupReport>, Problem> {
    let NoQuery {} = context.query()?;
    let storage = admit(&context, &headers, "SAVE")?;
    let began = Instant::now();
    let result = run_blocking(move || storage.back_up()).await?;
    let stores = context.state.registry.names_where(|store| store.disk_id() != 0);
    let (user, client, client_id) = context.caller.audited();
    let Backup { name, directory, record, files, bytes } = result.map_err(|error| {
        if error.must_wait() {
            return refused(error);
        }
        let message = &*error.to_string();
        let log = || BackupFailed { message, user, client, client_id }.emit();
        context.state.telemetry.failed(
            BACKUP_CREATE.in_store(&stores),
            Some(began.elapsed()),
            ("backup_failed", message),
            log,
        );
        refused(error)
    })?;
    // An absolute path does not depend on the node's working directory.
    let directory = std::path::absolute(&directory).unwrap_or(directory);
    let directory = directory.to_string_lossy();
    let duration_ns = nanoseconds(began.elapsed());
    let log =
        || BackupMade { directory: &directory, record, bytes, user, client, client_id, duration_ns }.emit();
    context.state.telemetry.succeeded_with(BACKUP_CREATE.in_store(&stores), began.elapsed(), log);
    let is_omitted = |store: &&Store| store.disk_id() == 0 && store.census().keys > 0;
    let omitted_stores = context.state.registry.all().filter(is_omitted).map(Store::name).collect();
    Ok(Json(BackupReport { bytes, files, directory: directory.into_owned(), name, omitted_stores, record }))
}

/// Returns the status of the WAL, the snapshots and the disk, by default on this node.
#[utoipa::path(get, path = "/api/admin/persistence-stats")]
pub async fn statistics(context: Context<NodeQuery>) -> Result<Json<PersistenceStatistics>, Problem> {
    let NodeQuery { node } = context.query()?;
    context.permit("INFO")?;
    let state = Arc::clone(&context.state);
    Ok(Json(match node {
        Some(node) => survey::ask_one(&state, PersistenceStats, &node).await?,
        None => run_blocking(move || status::all(&state)).await?,
    }))
}

/// Reads the status of a node's WAL, snapshots and disk.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct PersistenceStats;

impl Query for PersistenceStats {
    const NAME: &'static str = "persistence-stats";
    type Source = HttpState;
    type Reply = PersistenceStatistics;

    fn answer(&self, state: &HttpState) -> Result<Self::Reply, String> {
        Ok(status::all(state))
    }
}

/// Authorizes a request that writes to disk, and returns the storage.
fn admit(context: &RequestContext, headers: &HeaderMap, command: &str) -> Result<Arc<Storage>, Problem> {
    context::reject_web_pages(headers)?;
    context.permit(command)?;
    let durability = &context.state.durability;
    match durability.storage() {
        Some(storage) => Ok(Arc::clone(storage)),
        None if durability.loading.is_active() => Err(LOADING.into()),
        None => Err(persistence_disabled("node")),
    }
}

fn persistence_disabled(scope: &str) -> Problem {
    let detail = format!("persistence is disabled for this {scope}, so nothing was written; {ENABLE}");
    Problem::conflict("NOTHING_KEPT", detail)
}

async fn take_snapshots(
    context: &RequestContext,
    storage: Arc<Storage>,
    stores: Vec<usize>,
    reason: Reason,
) -> Result<Json<SnapshotsWritten>, Problem> {
    let (began, state) = (Instant::now(), Arc::clone(&context.state));
    let written = move || {
        storage.save(&stores, reason)?;
        Ok(status::snapshots(&state, &storage, &stores))
    };
    let stores = run_blocking(written).await?.map_err(refused)?;
    Ok(Json(SnapshotsWritten { duration_seconds: began.elapsed().as_secs_f64(), stores }))
}

/// Runs slow work on a blocking thread.
async fn run_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, Problem> {
    let done = tokio::task::spawn_blocking(work).await;
    // The panic hook has already logged the panic.
    done.map_err(|_| Problem::internal("internal error; see the node's log"))
}

fn refused(error: SnapshotError) -> Problem {
    match error {
        SnapshotError::Running => {
            Problem::conflict("RUNNING", "a snapshot is already in progress; retry when it has finished")
        }
        SnapshotError::Busy(error) => error.into(),
        error => Problem::unavailable("NOT_WRITTEN", error.to_string()),
    }
}
