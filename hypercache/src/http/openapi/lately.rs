//! What has lately happened: events, and commands that were slow.

use serde_json::Map;
use serde_json::Value;
use serde_json::json;

use crate::http::openapi::described;
use crate::http::openapi::nodes;
use crate::http::openapi::object;
use crate::http::openapi::parameter;
use crate::http::openapi::problem;

/// The paths with what they take and answer.
pub fn paths() -> Map<String, Value> {
    let after = parameter(
        "after",
        "query",
        false,
        "integer",
        "The `last` value of the previous response, to get only newer events; all retained events if omitted",
    );
    let count =
        parameter("count", "query", false, "integer", "Maximum number of commands, 1 to 1000 (default 100)");
    let events =
        telling("List recent log events; unrestricted users also get audit events", &after, "Events");
    let slow = telling("List slow log entries, newest first", &count, "SlowCommands");
    let operations = [
        ("/api/events", nodes::filtered(events, "this node")),
        ("/api/slowlog", nodes::filtered(slow, "all nodes")),
    ];
    operations.into_iter().map(|(path, get)| (path.to_owned(), json!({ "get": get }))).collect()
}

fn telling(summary: &str, parameter: &Value, answer: &str) -> Value {
    json!({
        "summary": summary,
        "parameters": [parameter],
        "responses": {
            "200": described("The retained entries", answer),
            "400": problem("Invalid request"),
            "403": problem("Permission denied"),
        },
    })
}

/// Schemas of the answers.
pub fn schemas() -> Value {
    let (text, count, seconds) =
        (json!({ "type": "string" }), json!({ "type": "integer" }), json!({ "type": "number" }));
    let command = object(
        &["id", "at", "seconds", "command", "client", "client_name", "trace_id"],
        json!({
            "id": { "type": "integer", "description": "Increases until the node restarts" },
            "at": { "type": "integer", "description": "When the command finished, in Unix milliseconds" },
            "seconds": seconds,
            "command": { "type": "array", "items": text, "description": "The arguments, truncated, with secrets redacted" },
            "node": { "type": "string", "description": "In a cluster, the node that received the command" },
            "client": text,
            "client_name": text,
            "trace_id": { "type": ["string", "null"], "description": "The trace ID of the command's span, or the one that the client sent; null if there is none" },
        }),
    );
    json!({
        "Events": object(
            &["events", "last"],
            json!({
                "events": {
                    "type": "array",
                    "items": { "type": "object", "description": "A log line with Elastic Common Schema field names" },
                },
                "last": count,
            }),
        ),
        "SlowCommands": object(
            &["threshold_seconds", "commands"],
            json!({
                "threshold_seconds": { "type": ["number", "null"], "description": "The slow log threshold; null if the slow log is disabled" },
                "commands": { "type": "array", "items": command },
                "nodes": nodes::covered(),
                "missing_nodes": nodes::missing(),
            }),
        ),
    })
}
