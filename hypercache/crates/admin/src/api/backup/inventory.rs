//! Describes the stores, partitions and memory limits of the whole cluster.

use std::collections::BTreeMap;

use axum::Json;
use axum::http::HeaderMap;
use axum::response::{IntoResponse, Response};
use hypercache_backup as backup;
use hypercache_backup::rpc;
use hypercache_cluster::survey::Query as _;
use hypercache_config::PlacementGroup;
use hypercache_persistence_files::backup::catalog::Functions;
use hypercache_persistence_files::backup::inventory::Inventory;
use hypercache_resp::frame::Frame;
use hypercache_server_http::context::Context;
use hypercache_server_http::openapi::errors::{Conflict, Unavailable};
use hypercache_server_http::problem::Problem;
use hypercache_server_http::restore::{BODY_BYTES_MAX, OnlyQuery, admit, is_unrestricted, unavailable};
use hypercache_store::Store;
use hypercache_store::clock::unix_millis;

/// The share of a request that is reserved for the commands before its largest one.
const RESERVED_BYTES: usize = 4 << 20;
/// The largest request that a node forwards to another.
const FORWARDED_BYTES_MAX: usize = 512 << 20;

/// Returns the stores, key counts, function libraries, partitions and memory limits of the whole cluster.
///
/// Fails while a partition has no leader. With `only`, other stores are listed only if that store does not exist.
#[utoipa::path(get, path = "/api/admin/inventory", responses(Conflict, Unavailable))]
pub async fn inventory(context: Context<OnlyQuery>, headers: HeaderMap) -> Result<Response, Problem> {
    let OnlyQuery { only } = context.query()?;
    let index = admit(&context, &headers, "backup", only.as_deref()).await?.map(Store::index);
    let state = &context.state;
    let mut catalog = backup::catalog(
        &state.registry,
        state.cluster.is_some(),
        Functions::of_libraries([]),
        (state.archived_settings)(),
    );
    let mut keys = BTreeMap::new();
    catalog.is_partial = only.is_some();
    for info in catalog.stores.iter().filter(|info| only.is_none() || index == Some(info.index)) {
        let store = state.registry.get(info.index).ok_or_else(|| unavailable("a store was dropped"))?;
        let counted =
            context.runner(store).run_internal(["DBSIZE"]).await.map_err(|problem| match problem.code {
                "CLUSTERDOWN" => unavailable(format!(
                    "a partition of store {} has no leader: {}",
                    info.name, problem.detail
                )),
                _ => problem,
            });
        let Frame::Integer(count) = counted? else { return Err(unavailable("cannot count the keys")) };
        keys.insert(info.index, count.unsigned_abs());
    }
    catalog.time = unix_millis();
    let following = &state.registry.following;
    let is_following = following.covers_all() || keys.keys().any(|index| following.covers(*index));
    let mut inventory = Inventory {
        catalog,
        keys,
        replicas: BTreeMap::from([(PlacementGroup::sharded(1), vec![vec![state.node.clone()]])]),
        nodes: BTreeMap::from([(
            state.node.clone(),
            rpc::Report.answer(&state.registry).map_err(unavailable)?,
        )]),
        databases: state.registry.database_count(),
        max_value_bytes: (BODY_BYTES_MAX - RESERVED_BYTES) as u64,
        accepts_parts: true,
        is_following,
        keeps_settings: !is_unrestricted(&context),
        can_compress: true,
        can_search: true,
    };
    if let Some(cluster) = &state.cluster {
        let forwarded = state.settings.request_limits(true).bulk_bytes;
        inventory.max_value_bytes = forwarded.min(FORWARDED_BYTES_MAX - RESERVED_BYTES) as u64;
        let capacity = backup::capacity(cluster, &state.registry).await.map_err(unavailable)?;
        (inventory.replicas, inventory.nodes) = (capacity.replicas, capacity.nodes);
    }
    index.into_iter().for_each(|index| inventory.keep_only(index));
    if is_unrestricted(&context) {
        let dumped = context.runner(context.store(None)?).run_internal(["FUNCTION", "DUMP"]).await?;
        let Frame::Bulk(payload) = dumped else {
            return Err(unavailable("cannot dump the function libraries"));
        };
        inventory.catalog.functions = Functions::of_payload(&payload);
    }
    Ok(Json(inventory).into_response())
}
