//! Describes an operation from the types that its handler takes and returns.

use axum::Json;
use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::Response;
use serde_json::{Value, json};
use utoipa::IntoResponses;
use utoipa::openapi::path::Parameter;

use crate::openapi::errors;
use crate::openapi::schema::Schema;

pub const JSON: &str = "application/json";

/// An OpenAPI operation, and the schemas that it refers to.
pub struct Operation {
    pub json: Value,
    pub schemas: Vec<(String, Value)>,
}

impl Operation {
    pub fn responses(&mut self, filter: fn(&str) -> bool) -> impl Iterator<Item = &mut Value> {
        let responses = self.json["responses"].as_object_mut().into_iter().flatten();
        responses.filter(move |(status, _)| filter(status)).map(|(_, response)| response)
    }

    /// The successful response that the attribute declares, or else 200.
    pub fn success(&mut self) -> &mut Value {
        if self.responses(|status| status < "300").next().is_none() {
            self.json["responses"]["200"] = json!({ "description": "Success." });
        }
        self.responses(|status| status < "300").next().expect("there is a successful response")
    }

    /// Adds a shared error, unless the attribute declares its status.
    pub fn fails<E: IntoResponses>(&mut self) {
        for (status, response) in E::responses() {
            if self.json["responses"].get(&status).is_none() {
                self.json["responses"][status] = json!(response);
            }
        }
    }

    pub fn takes_query(&mut self, parameters: &[Parameter]) {
        let has = |name: &str| parameters.iter().any(|parameter| parameter.name == name);
        self.fails::<errors::BadRequest>();
        if has("store") || has("node") {
            self.fails::<errors::NotFound>();
        }
        if has("node") {
            self.fails::<errors::Unavailable>();
        }
        self.json["parameters"] = json!(parameters);
    }

    pub fn takes_body(&mut self, schema: (String, Value)) {
        let (media, raw) =
            (self.media(schema), json!({ "schema": { "type": "string", "format": "binary" } }));
        let body = &mut self.json["requestBody"];
        body["required"] = true.into();
        body["content"][JSON] = Value::Null;
        for (content_type, content) in body["content"].as_object_mut().into_iter().flatten() {
            content.clone_from(if content_type == "*/*" { &raw } else { &media });
        }
        self.fails::<errors::TooLarge>();
        self.fails::<errors::UnsupportedBody>();
        self.fails::<errors::OutOfMemory>();
    }

    /// Registers a schema, and returns a media type object that refers to it. A plain `Value` has no schema.
    fn media(&mut self, (name, schema): (String, Value)) -> Value {
        if schema == json!({}) {
            return schema;
        }
        let media = json!({ "schema": { "$ref": format!("#/components/schemas/{name}") } });
        self.schemas.push((name, schema));
        media
    }
}

/// A handler whose arguments are `A`.
pub trait Signature<A> {
    fn describe(operation: &mut Operation);
}

macro_rules! signatures {
    ($(($($argument:ident)*))+) => {$(
        impl<F, R, $($argument: Part),*> Signature<($($argument,)*)> for F
        where
            F: Fn($($argument),*) -> R,
            R: Future<Output: Part>,
        {
            fn describe(operation: &mut Operation) {
                $($argument::describe(operation);)*
                <R::Output as Part>::describe(operation);
            }
        }
    )+};
}

signatures!(() (A) (A B) (A B C) (A B C D));

/// An argument or the result of a handler.
pub trait Part {
    fn describe(_: &mut Operation) {}
}

impl Part for HeaderMap {}
impl Part for Uri {}
impl Part for Body {}
impl Part for Response {}
impl<S> Part for State<S> {}
impl<T> Part for axum::Extension<T> {}

impl<T: Part, E> Part for Result<T, E> {
    fn describe(operation: &mut Operation) {
        T::describe(operation);
    }
}

impl<T: Schema> Part for Json<T> {
    fn describe(operation: &mut Operation) {
        let media = operation.media(T::named());
        operation.success()["content"][JSON] = media;
    }
}

/// A JSON response whose status and headers the attribute declares.
impl<H, T: Schema> Part for (StatusCode, H, Json<T>) {
    fn describe(operation: &mut Operation) {
        Json::<T>::describe(operation);
    }
}

/// Handlers return a bare status only for 204.
impl Part for StatusCode {
    fn describe(operation: &mut Operation) {
        operation.json["responses"]["204"] = json!({ "description": "Success." });
    }
}
