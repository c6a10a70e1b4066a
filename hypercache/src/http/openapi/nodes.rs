//! What the routes that ask other nodes have in common.

use serde_json::Value;
use serde_json::json;

use crate::http::openapi::object;
use crate::http::openapi::parameter;
use crate::http::openapi::problem;
use crate::http::openapi::simple;

/// Adds the `node` parameter and its errors to an operation. `default` says what it covers otherwise.
pub fn filtered(mut operation: Value, default: &str) -> Value {
    let node = parameter("node", "query", false, "string", &format!("Node name; {default} if omitted"));
    let others = operation["parameters"].as_array().into_iter().flatten().cloned();
    operation["parameters"] = others.chain([node]).collect();
    operation["responses"]["404"] = problem("The node or the store does not exist");
    operation["responses"]["503"] = problem("The node is unavailable");
    operation
}

/// `GET /stats`.
pub fn statistics() -> Value {
    let mut operation = simple("Get node or cluster statistics; counters are cumulative since startup");
    let scope = "node (the default), or cluster for the sum over all nodes";
    operation["parameters"] = json!([parameter("scope", "query", false, "string", scope)]);
    filtered(operation, "as `scope` says")
}

/// The schema of `nodes`.
pub fn covered() -> Value {
    json!({ "type": "array", "items": { "type": "string" }, "description": "In a cluster, the nodes that replied" })
}

/// The schema of `missing_nodes`.
pub fn missing() -> Value {
    let text = json!({ "type": "string" });
    let node = object(&["node", "reason"], json!({ "node": text, "reason": text }));
    json!({ "type": "array", "items": node, "description": "In a cluster, the nodes that did not reply" })
}
