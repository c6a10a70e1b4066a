//! `/api/events`: what the node has lately told, as its log has it.

use axum::Json;
use serde::Deserialize;
use serde::Serialize;
use serde_json::value::RawValue;

use crate::http::place;
use crate::http::place::AskedQuery;
use crate::http::place::Place;
use crate::http::problem::Problem;

/// Which events; unknown parameters are a problem.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct EventsQuery {
    /// The `last` of the answer before.
    after: u64,
}

/// Lines of the log, each as it is written there.
#[derive(Debug, Serialize)]
pub struct Events {
    events: Vec<Box<RawValue>>,
    last: u64,
}

/// The events about the node for whoever may run `INFO`; who did what is for users without limits only.
pub async fn recent(place: Place, asked: AskedQuery<EventsQuery>) -> Result<Json<Events>, Problem> {
    let query = place::query(asked)?;
    place.permit("INFO")?;
    let unrestricted = place.caller().user.as_ref().is_some_and(|user| user.is_unrestricted());
    let recent = place.state.telemetry.recent_lines(query.after, unrestricted);
    let events: Result<_, _> = recent.lines.iter().map(|line| serde_json::from_slice(line)).collect();
    let events = events.map_err(|_| Problem::internal("a log line is not valid JSON"))?;
    Ok(Json(Events { events, last: recent.last }))
}
