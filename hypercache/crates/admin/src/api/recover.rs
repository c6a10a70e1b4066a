//! `POST /api/cluster/recover`: brings unavailable partitions back online with the best remaining data.

use axum::Json;
use axum::http::HeaderMap;
use hypercache_cluster::ClusterMap;
use hypercache_cluster::map::PartitionId;
use hypercache_cluster::metadata::Change;
use hypercache_server_http::context::Context;
use hypercache_server_http::openapi::errors::{Conflict, Unavailable};
use hypercache_server_http::problem::Problem;
use hypercache_telemetry::Event;
use hypercache_telemetry::events::replication::DataLossAccepted;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::api::members;

#[derive(Debug, Default, Deserialize, IntoParams)]
#[serde(deny_unknown_fields, default)]
pub struct RecoverQuery {
    /// Must be true. It confirms that acknowledged writes may be lost.
    #[param(required = true)]
    accept_data_loss: bool,
    /// Partitions such as `2/5`, separated by commas. The default is all that are unavailable.
    partitions: Option<String>,
}

#[derive(Serialize, Deserialize, ToSchema)]
pub struct Recovered {
    pub partitions: Vec<String>,
}

/// Brings unavailable partitions back online with the best remaining data, and returns their names.
#[utoipa::path(post, path = "/api/cluster/recover", responses(Conflict, Unavailable))]
pub async fn post(context: Context<RecoverQuery>, headers: HeaderMap) -> Result<Json<Recovered>, Problem> {
    let query = context.query()?;
    let cluster = members::admit(&context, &headers)?;
    if !query.accept_data_loss {
        return Err(Problem::conflict(
            "NOT_CHANGED",
            "this can lose acknowledged writes; confirm with accept_data_loss=true",
        ));
    }
    let partitions = select(&cluster.status().metadata.map, query.partitions.as_deref())?;
    let names: Vec<String> = partitions.iter().map(|(id, _)| id.to_string()).collect();
    // Commit even an empty list, so that a node without a quorum cannot report success from an old map.
    members::decide(cluster, Change::AcceptLoss { partitions }, "").await?;
    if !names.is_empty() {
        let (user, client, client_id) = context.caller.audited();
        DataLossAccepted { partitions: names.len(), user, client, client_id }.emit();
    }
    Ok(Json(Recovered { partitions: names }))
}

/// The named partitions, or all that are unavailable, each with its generation.
fn select(map: &ClusterMap, names: Option<&str>) -> Result<Vec<(PartitionId, u32)>, Problem> {
    let unavailable = map.partitions().filter(|(_, partition)| partition.unavailable_because(map).is_some());
    let unavailable: Vec<_> = unavailable.map(|(id, partition)| (id, partition.generation)).collect();
    let Some(names) = names else { return Ok(unavailable) };
    let find = |name: &str| {
        let found = unavailable.iter().find(|(id, _)| id.to_string() == name.trim()).copied();
        found.ok_or_else(|| {
            Problem::conflict("NOT_CHANGED", format!("{name:?} is not an unavailable partition"))
        })
    };
    names.split(',').map(find).collect()
}
