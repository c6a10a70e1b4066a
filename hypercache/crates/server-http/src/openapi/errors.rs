//! The error responses that operations share. A handler lists them in `responses(…)`, unless its path or signature
//! implies them.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use utoipa::IntoResponses;
use utoipa::openapi::{Ref, RefOr, Response};

macro_rules! errors {
    ($($name:ident $status:literal $description:literal;)+) => {
        $(
            #[doc = $description]
            pub struct $name;

            impl IntoResponses for $name {
                fn responses() -> BTreeMap<String, RefOr<Response>> {
                    [($status.to_owned(), RefOr::Ref(Ref::from_response_name(stringify!($name))))].into()
                }
            }
        )+

        /// The document's `components.responses`.
        pub fn components() -> Value {
            let response = |(name, text): (&str, &str)| (name.to_owned(), json!({ "description": text, "content": content() }));
            Value::Object([$((stringify!($name), $description)),+].into_iter().map(response).collect())
        }
    };
}

errors! {
    BadRequest "400" "The request is invalid, or its command failed.";
    Unauthorized "401" "The credentials are missing or wrong.";
    Forbidden "403" "The user lacks permission, or the request came from a web page that may not send it.";
    NotFound "404" "The store, key, element, node or file that the request names does not exist.";
    WrongType "409" "The key holds a different type.";
    Conflict "409" "The request conflicts with the current state; `code` and `detail` give the reason.";
    ConditionFailed "412" "The `nx` or `xx` condition is not met.";
    TooLarge "413" "The body is too large.";
    UnsupportedBody "415" "The body's `Content-Type` or `Content-Encoding` is not supported.";
    Unavailable "503" "A node, a partition or the disk is unavailable, or the cluster has no quorum.";
    OutOfMemory "507" "The store or the node is at its memory limit.";
    Other "default" "Any other error.";
}

/// The content of an error response.
pub fn content() -> Value {
    json!({ "application/problem+json": { "schema": { "$ref": "#/components/schemas/Problem" } } })
}
