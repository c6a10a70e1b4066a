//! `/api/openapi.json`: the description of all routes.

use std::sync::LazyLock;

use axum::http::header;
use axum::response::{IntoResponse, Response};
use hypercache_command_engine::version::VERSION;
use hypercache_server_http::context::NAME_BYTES_MAX;
use hypercache_server_http::openapi::errors;
use hypercache_server_http::openapi::schema::Schema;
use hypercache_server_http::openapi::signature::{JSON, Operation};
use hypercache_server_http::routes::Endpoint;
use hypercache_server_http::{credentials, problem};
use serde_json::{Map, Value, json};

use crate::api::routes::RESOURCES;

const INTRODUCTION: &str = "Data, health and statistics of a node. HTTP and RESP clients share the same keys.\n\n\
    Values (strings, list elements and hash values) are JSON and are stored as JSON text. A JSON string is stored \
    without its quotes, unless its content is itself valid JSON. On reads, stored JSON is returned as JSON, other \
    text as a string, and binary data as `value_base64`.\n\n\
    Keys, fields and members are strings, percent-encoded in paths. Names that are not UTF-8 are returned as \
    `key_base64`, `field_base64` or `member_base64`. `/api/cache/stats` returns statistics, so write the key \
    `stats` as `%73tats`.\n\n\
    Errors are problem documents (RFC 9457) with the Redis error code in `code`. Every response has its trace ID \
    in `x-hypercache-trace-id`, and requests may send `traceparent`.\n\n\
    If the node has a password, every path requires it except the health checks and the console's files. If it \
    has none, browsers get 403 for cross-origin requests and for host names other than localhost, IP addresses \
    and those in `security.allowed_hosts`.";

/// Returns this OpenAPI document.
#[utoipa::path(get, path = "/api/openapi.json")]
pub async fn document() -> Response {
    static TEXT: LazyLock<String> = LazyLock::new(|| description().to_string());
    ([(header::CONTENT_TYPE, JSON)], TEXT.as_str()).into_response()
}

/// Builds the document.
pub fn description() -> Value {
    let mut schemas = Map::from_iter([problem::Document::named()]);
    let mut paths = json!({});
    for resource in RESOURCES.iter() {
        let item = &mut paths[resource.path];
        *item = json!({ "parameters": path_parameters(resource.path) });
        for endpoint in &resource.endpoints {
            for method in &endpoint.methods {
                let operation = operation(resource.path, method, endpoint);
                item[method.to_lowercase()] = operation.json;
                for (name, schema) in operation.schemas {
                    debug_assert!(
                        schemas.get(&name).is_none_or(|it| *it == schema),
                        "two types are named {name}"
                    );
                    schemas.insert(name, schema);
                }
            }
        }
    }
    let bearer =
        "The default user's password, or a password of at least 32 bytes that belongs to exactly one user.";
    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "HyperCache",
            "version": VERSION,
            "license": { "name": "MIT", "identifier": "MIT" },
            "description": INTRODUCTION,
        },
        "security": [{}, { "basic": [] }, { "bearer": [] }],
        "paths": paths,
        "components": {
            "securitySchemes": {
                "basic": { "type": "http", "scheme": "basic", "description": "An ACL user name and its password." },
                "bearer": { "type": "http", "scheme": "bearer", "description": bearer },
            },
            "responses": errors::components(),
            "schemas": schemas,
        },
    })
}

fn operation(path: &str, method: &str, endpoint: &Endpoint) -> Operation {
    let mut attribute = (endpoint.attribute)();
    // Without an operation ID, client generators name the method after its path. Adding an ID would rename the method.
    attribute.operation_id = None;
    let mut operation = Operation { json: json!(attribute), schemas: Vec::new() };
    for response in operation.responses(|status| status >= "400") {
        if response.get("$ref").is_none() && response.get("content").is_none() {
            response["content"] = errors::content();
        }
    }
    (endpoint.signature)(&mut operation);
    if operation.responses(|status| status < "300").next().is_none() {
        operation.success()["content"][JSON] = json!({});
    }
    if method == "HEAD" {
        operation.json["summary"] = "Returns the status and headers of a `GET`, without its body.".into();
        operation.success()["content"] = json!({});
    }
    if let Some(parameters) = operation.json.get_mut("parameters").and_then(Value::as_array_mut) {
        // A handler with two paths takes the store from the query only if the path has none.
        parameters.retain(|parameter| parameter["name"] != "store" || !path.contains("{store}"));
    }
    if path.contains('{') {
        operation.fails::<errors::NotFound>();
    }
    if credentials::is_open(path) {
        operation.json["security"] = json!([{}]);
    } else {
        operation.fails::<errors::Unauthorized>();
        operation.fails::<errors::Forbidden>();
    }
    operation.fails::<errors::Other>();
    operation
}

fn path_parameters(path: &str) -> Value {
    let parameter = |name: &str| {
        let description = match name {
            "store" => "The store's name or database number.".to_owned(),
            "id" => "The job's id.".to_owned(),
            "name" if path.starts_with("/api/rules/") => "The rule's name.".to_owned(),
            "node" | "file" => format!("The {name}'s name."),
            _ => format!("The {name}, percent-encoded; 1 to {NAME_BYTES_MAX} bytes."),
        };
        json!({ "name": name, "in": "path", "required": true, "description": description, "schema": { "type": "string" } })
    };
    path.split('/').filter_map(|part| part.strip_prefix('{')?.strip_suffix('}')).map(parameter).collect()
}
