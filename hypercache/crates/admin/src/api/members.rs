//! `/api/cluster/nodes/{node}`: drains, rejoins and removes cluster members.

use std::time::Duration;

use axum::Json;
use axum::http::HeaderMap;
use hypercache_cluster::Cluster;
use hypercache_cluster::map::MemberStatus;
use hypercache_cluster::metadata::Change;
use hypercache_cluster::raft::ProposeError;
use hypercache_server_http::context;
use hypercache_server_http::context::{Context, NoQuery, RequestContext};
use hypercache_server_http::openapi::errors::{Conflict, Unavailable};
use hypercache_server_http::problem::Problem;
use hypercache_telemetry::Event;
use hypercache_telemetry::events::cluster::{MemberChangeRefused, MemberChanged};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

/// How long the Raft group may take to commit the change.
const TIME: Duration = Duration::from_secs(5);
/// A user who may stop a node may also drain it.
const COMMAND: &str = "SHUTDOWN";

#[derive(Debug, Default, Deserialize, IntoParams)]
#[serde(deny_unknown_fields, default)]
pub struct RemoveQuery {
    /// Removes the node even if it holds the only replica of some data.
    force: bool,
}

#[derive(Serialize, Deserialize, ToSchema)]
pub struct MemberState {
    pub node: String,
    /// `up`, `draining` or `removed`.
    pub standing: String,
}

/// Drains a node: moves its partitions to other nodes, so that it can be stopped.
#[utoipa::path(post, path = "/api/cluster/nodes/{node}/drain", responses(Conflict, Unavailable))]
pub async fn drain(context: Context, headers: HeaderMap) -> Result<Json<MemberState>, Problem> {
    let NoQuery {} = context.query()?;
    change(&context, &headers, "draining", |node| Change::Stand { node, standing: MemberStatus::Draining })
        .await
}

/// Returns a draining or drained node to service.
#[utoipa::path(post, path = "/api/cluster/nodes/{node}/join", responses(Conflict, Unavailable))]
pub async fn join(context: Context, headers: HeaderMap) -> Result<Json<MemberState>, Problem> {
    let NoQuery {} = context.query()?;
    change(&context, &headers, "up", |node| Change::Stand { node, standing: MemberStatus::Up }).await
}

/// Removes a node that is down. A running node would rejoin.
#[utoipa::path(delete, path = "/api/cluster/nodes/{node}", responses(Conflict, Unavailable))]
pub async fn remove(context: Context<RemoveQuery>, headers: HeaderMap) -> Result<Json<MemberState>, Problem> {
    let RemoveQuery { force } = context.query()?;
    change(&context, &headers, "removed", |node| Change::Remove { node, force }).await
}

async fn change(
    context: &RequestContext,
    headers: &HeaderMap,
    becomes: &'static str,
    change_for: impl FnOnce(hypercache_cluster::NodeId) -> Change,
) -> Result<Json<MemberState>, Problem> {
    let cluster = admit(context, headers)?;
    let (name, status) = (context.node(), cluster.status());
    let known = status.metadata.map.members.values().find(|member| member.name == name);
    let member = known.ok_or_else(|| {
        let names: Vec<&str> = status.metadata.map.members.values().map(|member| &*member.name).collect();
        let detail = format!("no such node; cluster members: {}", names.join(", "));
        Problem::not_found("NO_SUCH_NODE", detail)
    })?;
    let change = change_for(member.id);
    let current = member.standing;
    let refusal = match (&change, current) {
        (Change::Remove { .. }, MemberStatus::Up | MemberStatus::Draining) => {
            Some("the node is running and would rejoin; drain it and stop it before you remove it")
        }
        (Change::Stand { .. }, MemberStatus::Down) => Some("the node is down"),
        _ => None,
    };
    let outcome = match refusal {
        Some(reason) => Err(Problem::conflict("NOT_CHANGED", format!("{name}: {reason}"))),
        None => decide(cluster, change, &format!("{name}: ")).await,
    };
    let (user, client, client_id) = context.caller.audited();
    match outcome {
        Ok(version) => {
            let old = current.word();
            MemberChanged { node: &name, old, new: becomes, user, client, client_id }.emit();
            // The next status request must show the change. It is committed even if this wait times out.
            let mut updates = cluster.metadata_updates();
            drop(tokio::time::timeout(TIME, updates.wait_for(|metadata| metadata.version >= version)).await);
            Ok(Json(MemberState { node: name, standing: becomes.to_owned() }))
        }
        Err(problem) => {
            MemberChangeRefused { node: &name, message: &problem.detail, user, client, client_id }.emit();
            Err(problem)
        }
    }
}

/// Authorizes a change to the cluster.
pub fn admit<'a>(context: &'a RequestContext, headers: &HeaderMap) -> Result<&'a Cluster, Problem> {
    context::reject_web_pages(headers)?;
    context.permit(COMMAND)?;
    let standalone = || Problem::conflict("NO_CLUSTER", "this node is standalone (cluster.enabled is false)");
    context.state.cluster.as_deref().ok_or_else(standalone)
}

/// Commits a change, and returns the metadata version. `prefix` precedes the reason for a refusal.
pub async fn decide(cluster: &Cluster, change: Change, prefix: &str) -> Result<u64, Problem> {
    cluster.decide(change, TIME).await.map_err(|error| match error {
        ProposeError::Refused(reason) => Problem::conflict("NOT_CHANGED", format!("{prefix}{reason}")),
        ProposeError::NoLeader => {
            Problem::unavailable("CLUSTERDOWN", format!("{error}; the change may still be applied"))
        }
    })
}
