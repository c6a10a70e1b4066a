//! Turns the schemas that utoipa derives into self-contained objects, which client generators handle best.

use serde_json::{Map, Value, json};
use utoipa::openapi::RefOr;
use utoipa::{ToSchema, openapi};

/// The type of a request or response body.
pub trait Schema {
    /// The name in `components.schemas`, and the JSON Schema.
    fn named() -> (String, Value);
}

impl<T: ToSchema> Schema for T {
    fn named() -> (String, Value) {
        let mut nested = Vec::new();
        T::schemas(&mut nested);
        (T::name().into_owned(), self_contained(&T::schema(), nested))
    }
}

fn self_contained(schema: &RefOr<openapi::Schema>, nested: Vec<(String, RefOr<openapi::Schema>)>) -> Value {
    inline(json!(schema), &nested.into_iter().map(|(name, schema)| (name, json!(schema))).collect())
}

/// Replaces references and `allOf`, which come from nested and flattened types, by what they stand for.
fn inline(mut schema: Value, nested: &Map<String, Value>) -> Value {
    let mut take = |keyword: &str| schema.as_object_mut().and_then(|schema| schema.remove(keyword));
    let [reference, parts, choices] = ["$ref", "allOf", "oneOf"].map(&mut take);
    let inline_all = |schemas: Option<Value>| -> Vec<_> {
        schemas.iter().filter_map(Value::as_array).flatten().map(|it| inline(it.clone(), nested)).collect()
    };
    match &inline_all(choices)[..] {
        [] => {}
        // An `Option` of a nested type.
        [null, some] | [some, null] if null["type"] == "null" => {
            schema = some.clone();
            schema["type"] = json!([some["type"], "null"]);
        }
        choices => schema["oneOf"] = choices.into(),
    }
    for keyword in ["items", "additionalProperties"] {
        if let Some(inner) = schema.get_mut(keyword).filter(|inner| inner.is_object()) {
            *inner = inline(inner.take(), nested);
        }
    }
    if schema["type"] == "object" && schema["properties"].is_object() {
        inline_properties(&mut schema, nested);
    }
    if let Some(target) = reference.and_then(|reference| nested.get(reference.as_str()?.rsplit('/').next()?))
    {
        schema = merge(schema, &inline(target.clone(), nested));
    }
    inline_all(parts).iter().fold(schema, flatten)
}

/// A request, which denies unknown fields, leaves an `Option` out. A response has null instead, unless the field is
/// marked `#[schema(nullable = false)]`.
fn inline_properties(schema: &mut Value, nested: &Map<String, Value>) {
    let is_request = schema["additionalProperties"] == false;
    let mut required = schema["required"].as_array().cloned().unwrap_or_default();
    for (name, property) in schema["properties"].as_object_mut().into_iter().flatten() {
        *property = inline(property.take(), nested);
        if property["type"][1] == "null" && is_request {
            property["type"] = property["type"][0].take();
        } else if property["type"][1] == "null" && !required.iter().any(|known| known == name) {
            required.push(name.as_str().into());
        }
    }
    schema["additionalProperties"] = false.into();
    if !required.is_empty() {
        schema["required"] = required.into();
    }
}

/// Adds a flattened field. The properties of an `Option` or an enum may be absent.
fn flatten(schema: Value, part: &Value) -> Value {
    let variants = match part["oneOf"].as_array() {
        Some(variants) => variants,
        None if part["type"][1] == "null" => std::slice::from_ref(part),
        None => return merge(schema, part),
    };
    variants.iter().fold(schema, |schema, it| merge(schema, &json!({ "properties": it["properties"] })))
}

/// Adds the properties and constraints of `part` to `schema`.
pub fn merge(mut schema: Value, part: &Value) -> Value {
    for (keyword, more) in part.as_object().into_iter().flatten().filter(|(name, _)| *name != "description") {
        match (&mut schema[keyword], more) {
            (Value::Object(properties), Value::Object(more)) => properties.extend(more.clone()),
            (Value::Array(required), Value::Array(more)) => required.extend_from_slice(more),
            (other, more) => other.clone_from(more),
        }
    }
    schema
}
