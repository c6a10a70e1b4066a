//! The routes that `hypercache backup` and `hypercache restore` use. They cover all stores of the cluster, or one.

pub mod inventory;
pub mod restore;

use std::sync::Arc;

use axum::body::Body;
use axum::http::{HeaderMap, header};
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use hypercache_backup::{ImageError, OpenError, Pages, Priority, Source};
use hypercache_cluster::features;
use hypercache_cluster::map::PartitionId;
use hypercache_config::PlacementGroup;
use hypercache_server_http::HttpState;
use hypercache_server_http::context::Context;
use hypercache_server_http::openapi::errors::{Conflict, NotFound, Unavailable};
use hypercache_server_http::problem::Problem;
use hypercache_server_http::restore::{admit, unavailable};
use hypercache_server_http::run::Caller;
use hypercache_store::Store;
use hypercache_telemetry::events::persistence::{BackupFailed, BackupPartitionRequested};
use hypercache_telemetry::operation::BACKUP_PARTITION;
use hypercache_telemetry::{Event, Operation};
use serde::Deserialize;
use utoipa::IntoParams;

#[derive(Debug, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub struct PartitionQuery {
    /// A placement group of the inventory; 1 on a standalone node.
    #[param(value_type = u32)]
    group: PlacementGroup,
    /// The partition's number in its group; 0 on a standalone node.
    number: u16,
    /// Limits the image to the store with this name or index.
    only: Option<String>,
}

/// Streams a point-in-time image of a partition from its leader.
///
/// If the capture fails after the response has begun, the response ends without its end frame.
#[utoipa::path(
    get,
    path = "/api/admin/partition",
    responses(
        (status = 200, description = "Key frames and an end frame.", content(("application/octet-stream"))),
        Conflict, NotFound, Unavailable,
    )
)]
pub async fn partition(context: Context<PartitionQuery>, headers: HeaderMap) -> Result<Response, Problem> {
    let PartitionQuery { group, number, only } = context.query()?;
    let only = admit(&context, &headers, "backup", only.as_deref()).await?.map(Store::name).or(only);
    let cluster = context.state.cluster.as_deref();
    // An older leader would send the keys of all stores.
    if only.is_some() && cluster.is_some_and(|it| it.metadata().feature_level < features::SAFE_DEFAULTS) {
        return Err(unavailable("a backup of one store needs 0.6.0 on every node"));
    }
    let (id, caller) = (PartitionId { group, number }, context.caller.clone());
    let pages = source(&context.state).open(cluster, id, only.clone(), Priority::Normal);
    let mut pages = pages.map_err(|error| match error {
        OpenError::Unknown(_) => Problem::not_found("NO_SUCH_PARTITION", error.to_string()),
        OpenError::NoLeader => unavailable(error.to_string()),
    })?;
    let stores = context.state.registry.names_where(|store| cluster.is_none() || store.group() == group);
    let mut running = Some(BACKUP_PARTITION.in_store(only.as_ref().unwrap_or(&stores)).start());
    let first = next_page(&mut pages, &caller, &mut running).await.map_err(|error| match error {
        ImageError::Busy => Problem::conflict("RUNNING", error.to_string()),
        ImageError::Failed(reason) => unavailable(reason),
    })?;
    let (user, client, client_id) = caller.audited();
    let _trace = running.as_ref().map(Operation::attach);
    BackupPartitionRequested { store: only.as_deref(), partition: &id.to_string(), user, client, client_id }
        .emit();
    let rest = stream::unfold((pages, caller, running), |(mut pages, caller, mut running)| async move {
        let page = next_page(&mut pages, &caller, &mut running).await;
        (!page.as_ref().is_ok_and(Bytes::is_empty)).then_some((page, (pages, caller, running)))
    });
    let body = Body::from_stream(stream::iter([Ok(first)]).chain(rest));
    Ok(([(header::CONTENT_TYPE, "application/octet-stream")], body).into_response())
}

/// Receives a page. The last page or a failure ends the operation.
async fn next_page(
    pages: &mut Pages,
    caller: &Caller,
    running: &mut Option<Operation>,
) -> Result<Bytes, ImageError> {
    let page = pages.recv().await;
    let page = page.unwrap_or_else(|| Err(ImageError::Failed("the capture has ended early".to_owned())));
    if let Err(ImageError::Failed(message)) = &page
        && let Some(running) = running.take()
    {
        let _trace = running.attach();
        running.fail("backup_failed", message);
        let (user, client, client_id) = caller.audited();
        BackupFailed { message, user, client, client_id }.emit();
    } else if let Some(running) = running.take_if(|_| page.as_ref().is_ok_and(Bytes::is_empty)) {
        running.succeed();
    }
    page
}

fn source(state: &HttpState) -> Source {
    Source {
        registry: Arc::clone(&state.registry),
        durability: Arc::clone(&state.durability),
        view: state.cluster.as_ref().map(|cluster| Arc::clone(cluster.view())),
        data_dir: state.data_dir.clone(),
    }
}
