//! The routes of `hypercache backup` and `hypercache restore`.

use serde_json::Map;
use serde_json::Value;
use serde_json::json;

use crate::http::openapi::json_content;
use crate::http::openapi::parameter;
use crate::http::openapi::problem;
use crate::http::openapi::store;

/// The paths with their parameters and responses.
pub fn paths() -> Map<String, Value> {
    let binary = json!({ "application/octet-stream": {} });
    let inventory = operation(
        "Get the stores, key counts, function libraries, partitions and memory limits of the whole cluster",
        ("200", json_content("The inventory")),
    );
    let mut partition = operation(
        "Stream a point-in-time image of one partition from its leader",
        ("200", json!({ "description": "Key frames and an end frame, as in an archive", "content": binary })),
    );
    partition["parameters"] = json!([
        parameter(
            "group",
            "query",
            true,
            "integer",
            "A placement group of the inventory; 1 on a standalone node"
        ),
        parameter("number", "query", true, "integer", "0 on a standalone node"),
    ]);
    let mut prepare = operation(
        "Begin a restore: create stores, load function libraries and optionally delete all keys",
        ("204", json!({ "description": "The cluster is ready for the keys" })),
    );
    prepare["requestBody"] = json_content("The members `replace`, `stores` and `functions`");
    let mut keys = operation(
        "Write a batch of keys of a restore",
        ("204", json!({ "description": "Every key was written" })),
    );
    keys["parameters"] = json!([store()]);
    keys["requestBody"] = json!({ "description": "RESTORE commands in RESP", "content": binary });
    let described = [
        ("/api/admin/inventory", json!({ "get": inventory })),
        ("/api/admin/partition", json!({ "get": partition })),
        ("/api/admin/restore", json!({ "post": prepare })),
        ("/api/admin/restore/keys", json!({ "post": keys })),
    ];
    described.into_iter().map(|(path, operations)| (path.to_owned(), operations)).collect()
}

fn operation(summary: &str, (status, success): (&str, Value)) -> Value {
    json!({
        "summary": summary,
        "responses": {
            status: success,
            "403": problem("The user has restrictions, or the request came from a web page"),
            "409": problem("A node runs an older build, or the request conflicts with the current state"),
            "503": problem("A partition has no leader, or the node is loading data"),
        },
    })
}
