//! `/api/slowlog`: the latest slow commands, as `SLOWLOG GET` tells them, with their traces.

use axum::Json;
use serde::Deserialize;
use serde_json::Value;
use serde_json::json;

use crate::diagnostics::command_log::LogEntry;
use crate::diagnostics::command_log::LogKind;
use crate::http::page;
use crate::http::place;
use crate::http::place::AskedQuery;
use crate::http::place::Place;
use crate::http::problem::Problem;
use crate::telemetry::Telemetry;

/// How many commands; unknown parameters are a problem.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct SlowLogQuery {
    count: Option<usize>,
}

/// The commands, the latest first, and from when on a command is slow; null: none is.
pub async fn get(place: Place, asked: AskedQuery<SlowLogQuery>) -> Result<Json<Value>, Problem> {
    let count = page::limit(place::query(asked)?.count, "count")?;
    place.permit("SLOWLOG GET")?;
    let log = place.state.diagnostics.log.of(LogKind::Slow);
    let commands: Value =
        log.newest(count).into_iter().map(|entry| shown(entry, &place.state.telemetry)).collect();
    Ok(Json(json!({ "threshold_seconds": log.threshold().map(seconds), "commands": commands })))
}

fn shown(entry: LogEntry, telemetry: &Telemetry) -> Value {
    let LogEntry { id, time, value, args, client, client_name, .. } = entry;
    let trace_id = telemetry.slow_trace(entry.client_id, entry.execution_ns).or(entry.trace_id);
    // They are cut already, and for people to read.
    let args: Value = args.iter().map(|argument| String::from_utf8_lossy(argument)).collect();
    json!({
        "id": id,
        "at": time,
        "seconds": seconds(value),
        "command": args,
        "client": client,
        "client_name": client_name,
        "trace_id": trace_id.map(|id| format!("{id:032x}")),
    })
}

fn seconds(micros: u64) -> f64 {
    micros as f64 / 1e6
}
