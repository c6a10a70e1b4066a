//! Builds reports for tests. The tests of `admin` and `cli` include this file too.

use hypercache_server_http::openapi::schema::Schema;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

/// A report with these fields. The other ones are null, 0 or empty.
#[track_caller]
pub fn sample<T: Schema + DeserializeOwned>(mut fields: Value) -> T {
    complete(&mut fields, &T::named().1);
    serde_json::from_value(fields).unwrap()
}

fn complete(value: &mut Value, schema: &Value) {
    if value.is_null() {
        *value = match schema["type"].as_str() {
            Some("string") => schema["enum"][0].as_str().unwrap_or_default().into(),
            Some("integer" | "number") => json!(0),
            Some("boolean") => json!(false),
            Some("array") => json!([]),
            Some("object") => json!({}),
            _ => Value::Null,
        };
    }
    for item in value.as_array_mut().into_iter().flatten() {
        complete(item, &schema["items"]);
    }
    let Value::Object(fields) = value else { return };
    for name in schema["required"].as_array().into_iter().flatten() {
        fields.entry(name.as_str().unwrap()).or_insert(Value::Null);
    }
    for (name, field) in fields {
        complete(field, schema["properties"].get(name).unwrap_or(&schema["additionalProperties"]));
    }
}
