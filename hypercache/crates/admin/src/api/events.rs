//! `/api/events`: the node's recent log lines.

use axum::Json;
use hypercache_cluster::survey::Query;
use hypercache_server_http::context::Context;
use hypercache_server_http::problem::Problem;
use hypercache_server_http::{HttpState, survey};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::{IntoParams, ToSchema};

#[derive(Debug, Default, Deserialize, IntoParams)]
#[serde(deny_unknown_fields, default)]
pub struct EventsQuery {
    /// The `last` value of the previous response, to get only newer events.
    after: u64,
    /// The node to ask instead of this one.
    node: Option<String>,
}

/// Log lines, exactly as they were written, with Elastic Common Schema field names.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct Events {
    #[schema(value_type = Vec<Object>)]
    events: Vec<Box<RawValue>>,
    last: u64,
}

/// Returns recent log events. Only unrestricted users also get audit events.
#[utoipa::path(get, path = "/api/events")]
pub async fn recent(context: Context<EventsQuery>) -> Result<Json<Events>, Problem> {
    let (query, viewer) = (context.query()?, context.viewer());
    context.permit("INFO")?;
    let unrestricted = context.caller.user.as_ref().is_some_and(|user| user.is_unrestricted());
    let events = RecentEvents { after: query.after, audit: unrestricted };
    let Events { events, last } = match query.node {
        Some(node) => survey::ask_one(&context.state, events, &node).await?,
        None => events.answer(&context.state).map_err(Problem::internal)?,
    };
    let events: Result<_, _> = events.into_iter().map(|line| viewer.log_line(line)).collect();
    Ok(Json(Events {
        events: events.map_err(|_| Problem::internal("a log line is not a JSON object"))?,
        last,
    }))
}

/// Reads a node's latest log lines.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct RecentEvents {
    after: u64,
    audit: bool,
}

impl Query for RecentEvents {
    const NAME: &'static str = "events";
    type Source = HttpState;
    type Reply = Events;

    fn answer(&self, state: &HttpState) -> Result<Self::Reply, String> {
        let recent = state.telemetry.recent_lines(self.after, self.audit);
        let events: Result<_, _> = recent.lines.iter().map(|line| serde_json::from_slice(line)).collect();
        Ok(Events { events: events.map_err(|_| "a log line is not valid JSON")?, last: recent.last })
    }
}
