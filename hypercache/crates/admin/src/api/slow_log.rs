//! `/api/slowlog`: the entries of `SLOWLOG GET`, with their trace IDs.

use std::cmp::Reverse;

use axum::Json;
use hypercache_cluster::survey::Query;
use hypercache_command_engine::profiler::command_log::{LogEntry, LogKind};
use hypercache_server_http::context::Context;
use hypercache_server_http::problem::Problem;
use hypercache_server_http::survey::Covered;
use hypercache_server_http::{HttpState, page, survey};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

#[derive(Debug, Default, Deserialize, IntoParams)]
#[serde(deny_unknown_fields, default)]
pub struct SlowLogQuery {
    /// The maximum number of items, from 1 to 1000. The default is 100.
    count: Option<usize>,
    /// The only node to ask. All nodes if omitted.
    node: Option<String>,
}

#[derive(Serialize, Deserialize, ToSchema)]
pub struct SlowCommands {
    /// Null if the slow log is disabled.
    threshold_seconds: Option<f64>,
    pub commands: Vec<SlowCommand>,
}

#[derive(Serialize, Deserialize, ToSchema)]
pub struct SlowCommand {
    /// Increases until the node restarts.
    id: u64,
    /// When the command finished, in Unix milliseconds.
    at: u64,
    pub seconds: f64,
    /// The arguments, truncated, with secrets redacted.
    pub command: Vec<String>,
    /// In a cluster, the node that received the command.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub node: Option<String>,
    client: String,
    client_name: String,
    /// The trace ID of the command's span, or the client's.
    trace_id: Option<String>,
}

/// Returns the entries of the slow log, newest first.
#[utoipa::path(get, path = "/api/slowlog")]
pub async fn get(context: Context<SlowLogQuery>) -> Result<Json<Covered<SlowCommands>>, Problem> {
    let SlowLogQuery { count, node } = context.query()?;
    let (state, count) = (&context.state, page::limit(count, "count")?);
    context.permit("SLOWLOG GET")?;
    let mut logs = survey::ask(state, (SlowLogs { count }, state), node.as_deref()).await?;
    let mut commands: Vec<_> = logs.replies.iter_mut().flat_map(|(_, log)| log.commands.drain(..)).collect();
    if state.cluster.is_some() {
        commands.sort_by_key(|command| Reverse(command.at));
        commands.truncate(count);
    }
    let report = SlowCommands { threshold_seconds: logs.replies[0].1.threshold_seconds, commands };
    Ok(Json(survey::covered(report, state, &logs)))
}

/// Reads the newest entries of a node's slow log, with their trace IDs.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct SlowLogs {
    count: usize,
}

impl Query for SlowLogs {
    const NAME: &'static str = "slow-commands";
    type Source = HttpState;
    type Reply = SlowCommands;

    fn answer(&self, state: &HttpState) -> Result<Self::Reply, String> {
        let log = state.profiler.log.of(LogKind::Slow);
        let commands = log.newest(self.count).into_iter().map(|entry| describe(entry, state)).collect();
        Ok(SlowCommands { threshold_seconds: log.threshold().map(seconds), commands })
    }
}

fn describe(entry: LogEntry, state: &HttpState) -> SlowCommand {
    let trace_id = state.telemetry.slow_trace(entry.client_id, entry.execution_ns).or(entry.trace_id);
    SlowCommand {
        id: entry.id,
        at: entry.time,
        seconds: seconds(entry.value),
        // The arguments are already truncated and only for display, so a lossy conversion is fine.
        command: entry.args.iter().map(|argument| String::from_utf8_lossy(argument).into_owned()).collect(),
        node: state.cluster.is_some().then(|| state.node.clone()),
        client: entry.client,
        client_name: entry.client_name,
        trace_id: trace_id.map(|id| format!("{id:032x}")),
    }
}

fn seconds(micros: u64) -> f64 {
    micros as f64 / 1e6
}
