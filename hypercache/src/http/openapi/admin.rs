//! What is below `/api/admin`.

use serde_json::Map;
use serde_json::Value;
use serde_json::json;

use crate::http::openapi::described;
use crate::http::openapi::nodes;
use crate::http::openapi::object;
use crate::http::openapi::problem;
use crate::http::openapi::store;

/// The paths with what they take and answer.
pub fn paths() -> Map<String, Value> {
    let mut snapshot = change(
        "Snapshot all persistent stores, or one; returns when the snapshots are on disk",
        "SnapshotsWritten",
    );
    let mut query = store();
    query["description"] = "Store name or database number; all stores if omitted".into();
    snapshot["parameters"] = json!([query]);
    snapshot["responses"]["404"] = problem("The store does not exist");
    let statistics = json!({
        "summary": "Get the status of the WAL, the snapshots and the disk",
        "responses": {
            "200": described("Current status", "PersistenceStatistics"),
            "403": problem("The user lacks permission for INFO"),
        },
    });
    let described = [
        ("/api/admin/snapshot", json!({ "post": snapshot })),
        (
            "/api/admin/aof-rewrite",
            json!({ "post": change("Snapshot all persistent stores and truncate the WAL; returns when done", "SnapshotsWritten") }),
        ),
        (
            "/api/admin/backup",
            json!({ "post": change("Create a backup inside the data directory; the caller copies it and then deletes it", "BackupMade") }),
        ),
        ("/api/admin/persistence-stats", json!({ "get": nodes::filtered(statistics, "this node") })),
    ];
    described.into_iter().map(|(path, operations)| (path.to_owned(), operations)).collect()
}

fn change(summary: &str, answer: &str) -> Value {
    json!({
        "summary": summary,
        "responses": {
            "200": described("Success", answer),
            "403": problem("Permission denied, or the request came from a web page"),
            "409": problem("Persistence is disabled, or a snapshot is in progress"),
            "503": problem("A disk write failed, or the node is loading data"),
        },
    })
}

/// Schemas of the answers.
pub fn schemas() -> Value {
    let (text, count, seconds) =
        (json!({ "type": "string" }), json!({ "type": "integer" }), json!({ "type": "number" }));
    let written = object(
        &["name", "keys", "bytes", "taken_at"],
        json!({ "name": text, "keys": count, "bytes": count, "taken_at": count }),
    );
    json!({
        "SnapshotsWritten": object(
            &["stores", "duration_seconds"],
            json!({ "stores": { "type": "array", "items": written }, "duration_seconds": seconds }),
        ),
        "BackupMade": object(
            &["name", "folder", "record", "files", "bytes"],
            json!({
                "name": text,
                "folder": { "type": "string", "description": "The backup's directory, with the layout of a data directory" },
                "record": { "type": "integer", "description": "The last WAL record in the backup" },
                "files": count,
                "bytes": count,
                "omitted_stores": { "type": "array", "items": text, "description": "Stores that have keys but no persistence" },
            }),
        ),
        "PersistenceStatistics": statistics(),
    })
}

fn statistics() -> Value {
    let (text, count) = (json!({ "type": "string" }), json!({ "type": "integer" }));
    let (seconds, truth) = (json!({ "type": "number" }), json!({ "type": "boolean" }));
    let maybe = |kind: &str| json!({ "type": [kind, "null"] });
    let round = optional(object(
        &["reason", "ended_at", "seconds", "error"],
        json!({ "reason": text, "ended_at": count, "seconds": seconds, "error": maybe("string") }),
    ));
    let snapshot = optional(object(
        &["running", "taken_at", "changes", "keys", "bytes"],
        json!({ "running": truth, "taken_at": count, "changes": count, "keys": count, "bytes": count }),
    ));
    let one =
        object(&["name", "mode", "snapshot"], json!({ "name": text, "mode": text, "snapshot": snapshot }));
    let written =
        object(&["name", "keys", "bytes"], json!({ "name": maybe("string"), "keys": count, "bytes": count }));
    let running = optional(object(
        &["reason", "seconds", "stores"],
        json!({ "reason": text, "seconds": seconds, "stores": { "type": "array", "items": written } }),
    ));
    let mut log = json!({ "state": text, "reason": maybe("string"), "last_success_at": maybe("integer") });
    for name in LOG_COUNTS {
        log[name] = count.clone();
    }
    let loading = json!({ "percent": seconds, "bytes": count, "total_bytes": count });
    let rounds = json!({
        "succeeded": count,
        "last_success_at": maybe("integer"),
        "running": running,
        "last": round,
        "last_rewrite": round,
    });
    let disk = json!({ "folder": text, "free_bytes": maybe("integer"), "size_bytes": maybe("integer") });
    object(
        &["kept", "loading", "stores", "log", "snapshots", "disk"],
        json!({
            "kept": { "type": "boolean", "description": "Whether persistence is enabled; if not, the other members except `stores` are null" },
            "loading": optional(object(&["percent", "bytes", "total_bytes"], loading)),
            "stores": { "type": "array", "items": one },
            "log": optional(object(&["state", "reason", "last_record"], log)),
            "snapshots": optional(object(&["succeeded", "running", "last"], rounds)),
            "disk": optional(object(&["folder"], disk)),
        }),
    )
}

/// Numbers that are told of the log.
const LOG_COUNTS: [&str; 12] = [
    "last_record",
    "last_synced_record",
    "segments",
    "size_bytes",
    "pending_bytes",
    "records",
    "record_bytes",
    "written_bytes",
    "writes",
    "syncs",
    "delayed_syncs",
    "failures",
];

fn optional(mut schema: Value) -> Value {
    schema["type"] = json!(["object", "null"]);
    schema
}
