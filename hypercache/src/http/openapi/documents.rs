//! The route of JSON documents.

use serde_json::Value;
use serde_json::json;

use crate::http::documents::MERGE_PATCH;
use crate::http::openapi::items;
use crate::http::openapi::object;
use crate::http::openapi::parameter;
use crate::http::openapi::problem;
use crate::http::openapi::schema;
use crate::http::openapi::stores::read;
use crate::http::openapi::stores::remove;
use crate::http::openapi::stores::without_content;
use crate::http::openapi::stores::write;

/// The end of the path below a store, and its operations.
pub fn route() -> (&'static str, Value) {
    let change = |summary| without_content(write(summary, "AnyJson", "Problem"));
    let mut operations = json!({
        "get": read("Get a JSON document, or the matches of a path", &[], "JsonDocument"),
        "put": change("Set a JSON document, or every match of a path"),
        "patch": change("Apply a merge patch (RFC 7396) to a JSON document, or to every match of a path"),
        "delete": remove("Delete a JSON document, or every match of a path"),
    });
    let path = parameter("path", "query", false, "string", "A JSONPath; the default is the whole document");
    for method in ["get", "put", "patch", "delete"] {
        operations[method]["parameters"] = json!([path]);
        operations[method]["responses"]["404"] = problem("The store, key or path does not exist");
    }
    operations["put"]["parameters"] = json!([
        path,
        parameter("nx", "query", false, "boolean", "Write only if the path does not exist"),
        parameter("xx", "query", false, "boolean", "Write only if the path exists"),
    ]);
    operations["put"]["responses"]["412"] = problem("The condition of nx or xx is not met");
    operations["patch"]["requestBody"]["content"][MERGE_PATCH] = schema("AnyJson");
    ("/json/{key}", operations)
}

/// Schemas of requests and responses by name.
pub fn schemas() -> Value {
    let text = json!({ "type": "string" });
    json!({
        "AnyJson": { "description": "Any JSON value" },
        "JsonDocument": object(
            &["store"],
            json!({
                "key": text, "key_base64": text, "store": text,
                "value": { "description": "The document, if the request has no path" },
                "matches": items(json!({ "description": "A value that the path matches" })),
            }),
        ),
    })
}
