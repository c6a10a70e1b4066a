//! Converts names and values between JSON and stored bytes.
//!
//! The name of a key, a field or a member is a JSON string. A name that is not UTF-8 is returned as `<what>_base64`,
//! and a request may use that form too. A value is JSON (see the `value` module), or `value_base64`.

use axum::Json;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use hypercache_resp::frame::Frame;
use hypercache_store::Store;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::value::RawValue;
use serde_json::{Map, Number, Value, json};
use utoipa::ToSchema;
use utoipa::openapi::schema::SchemaType;
use utoipa::openapi::{ObjectBuilder, Type};

use crate::context::check_name;
use crate::openapi::schema::{Schema, merge};
use crate::problem::Problem;
use crate::value;

/// The maximum number of items in one request.
pub const ITEMS_MAX: usize = 1000;

/// A response about a key: the `key` and `store` members, followed by those of `T`.
#[derive(Serialize)]
pub struct Keyed<T> {
    #[serde(flatten)]
    key: KeyName,
    store: String,
    #[serde(flatten)]
    members: T,
}

pub type KeyResult<T> = Result<Json<Keyed<T>>, Problem>;

pub fn keyed<T>(key: &[u8], store: &Store, members: T) -> Json<Keyed<T>> {
    Json(Keyed { key: KeyName::new(key), store: store.name(), members })
}

impl<T: Schema> Schema for Keyed<T> {
    fn named() -> (String, Value) {
        let (name, members) = T::named();
        let store = object("store", json!({ "type": "string" }));
        (name, merge(merge(store, &KeyName::named().1), &members))
    }
}

/// Reads the report that a command has returned, perhaps on another node.
pub fn report<T: DeserializeOwned>(reply: Frame) -> Result<T, Problem> {
    T::deserialize(&typed(reply)).map_err(|_| unexpected())
}

/// The schema of an object with one member.
fn object(member: &str, schema: Value) -> Value {
    json!({ "type": "object", "required": [member], "additionalProperties": false, "properties": { member: schema } })
}

/// Converts a double to JSON. Non-finite values become the strings `inf`, `-inf` and `nan`.
pub fn number(number: f64) -> Value {
    match Number::from_f64(number) {
        Some(number) => number.into(),
        None => hypercache_resp::reply::double_text(number, str::to_owned).into(),
    }
}

/// The schema of what `number` returns and `score` accepts.
pub fn number_schema() -> ObjectBuilder {
    ObjectBuilder::new()
        .schema_type(SchemaType::from_iter([Type::Number, Type::Integer, Type::String]))
        .description(Some("A number, or one of the strings `inf`, `-inf` and `nan`."))
}

/// The body of a request that adds to a collection.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, bound = "T: DeserializeOwned")]
pub struct Items<T> {
    /// From 1 to `ITEMS_MAX` items.
    pub items: Vec<T>,
}

/// Names the schema of `Items` for each type of item.
macro_rules! item_lists {
    ($($name:literal: $item:ty),+) => {$(
        impl Schema for Items<$item> {
            fn named() -> (String, Value) {
                let items = json!({ "type": "array", "maxItems": ITEMS_MAX, "items": <$item>::named().1 });
                ($name.to_owned(), object("items", items))
            }
        }
    )+};
}

item_lists!("Fields": FieldItem, "Members": MemberItem, "ScoredMembers": ScoredItem, "FilterItems": FilterItem);

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct FieldItem {
    field: Option<String>,
    field_base64: Option<String>,
    #[serde(default, deserialize_with = "given")]
    #[schema(value_type = Option<Value>)]
    value: Option<Box<RawValue>>,
    value_base64: Option<String>,
}

/// A value: JSON, or base64 if it is not UTF-8.
#[derive(Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ValueItem {
    #[serde(default, deserialize_with = "given", skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Value>)]
    value: Option<Box<RawValue>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_base64: Option<String>,
}

impl ValueItem {
    pub fn new(bytes: &[u8]) -> Self {
        let value = value::to_json(bytes);
        Self { value_base64: value.is_none().then(|| BASE64_STANDARD.encode(bytes)), value }
    }
}

/// Declares types that hold a name as a string, or as base64 if it is not UTF-8.
macro_rules! names {
    ($($(#[$attribute:meta])* $name:ident($text:ident, $base64:ident);)+) => {$(
        #[derive(Serialize, Deserialize, ToSchema)]
        #[serde(deny_unknown_fields)]
        $(#[$attribute])*
        pub struct $name {
            #[serde(skip_serializing_if = "Option::is_none")]
            $text: Option<String>,
            #[serde(skip_serializing_if = "Option::is_none")]
            $base64: Option<String>,
        }

        impl $name {
            pub fn new(bytes: &[u8]) -> Self {
                let $text = std::str::from_utf8(bytes).ok().map(str::to_owned);
                Self { $base64: $text.is_none().then(|| BASE64_STANDARD.encode(bytes)), $text }
            }
        }

        impl Arguments for $name {
            fn append(&self, parts: &mut Vec<Vec<u8>>) -> Result<(), Problem> {
                parts.push(name(stringify!($text), self.$text.as_ref(), self.$base64.as_ref())?);
                Ok(())
            }
        }
    )+};
}

names! {
    KeyName(key, key_base64);
    FieldName(field, field_base64);
    #[schema(as = Member)]
    MemberItem(member, member_base64);
    FilterItem(item, item_base64);
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ScoredItem {
    member: Option<String>,
    member_base64: Option<String>,
    #[schema(schema_with = number_schema)]
    score: Box<RawValue>,
}

/// An item that can be appended to a command as arguments.
pub trait Arguments {
    fn append(&self, parts: &mut Vec<Vec<u8>>) -> Result<(), Problem>;
}

impl Arguments for FieldItem {
    fn append(&self, parts: &mut Vec<Vec<u8>>) -> Result<(), Problem> {
        parts.push(name("field", self.field.as_ref(), self.field_base64.as_ref())?);
        parts.push(stored(self.value.as_deref(), self.value_base64.as_ref())?);
        Ok(())
    }
}

impl Arguments for ValueItem {
    fn append(&self, parts: &mut Vec<Vec<u8>>) -> Result<(), Problem> {
        parts.push(stored(self.value.as_deref(), self.value_base64.as_ref())?);
        Ok(())
    }
}

impl Arguments for ScoredItem {
    fn append(&self, parts: &mut Vec<Vec<u8>>) -> Result<(), Problem> {
        parts.push(score(&self.score)?);
        parts.push(name("member", self.member.as_ref(), self.member_base64.as_ref())?);
        Ok(())
    }
}

/// Builds a command from `begin` and the arguments of all items. Checks the number of items.
pub fn command<T: Arguments>(begin: &[&[u8]], items: &[T]) -> Result<Vec<Vec<u8>>, Problem> {
    check_count(items.len())?;
    let mut parts: Vec<Vec<u8>> = begin.iter().map(|part| part.to_vec()).collect();
    for (number, item) in items.iter().enumerate() {
        item.append(&mut parts).map_err(|problem| problem.about(&format!("item {number}")))?;
    }
    Ok(parts)
}

/// Checks that there are 1 to `ITEMS_MAX` items.
pub fn check_count(items: usize) -> Result<(), Problem> {
    match items {
        0 => Err(Problem::bad_request("the request contains no items")),
        1..=ITEMS_MAX => Ok(()),
        count => Err(Problem::bad_request(format!("too many items: {count} (the maximum is {ITEMS_MAX})"))),
    }
}

/// Converts a score to an argument: a JSON number as written, or a string such as `inf`.
pub fn score(score: &RawValue) -> Result<Vec<u8>, Problem> {
    let text = score.get();
    match text.as_bytes().first() {
        Some(b'-' | b'0'..=b'9') => Ok(text.as_bytes().to_vec()),
        Some(b'"') => serde_json::from_str::<String>(text)
            .map(String::into_bytes)
            .map_err(|error| Problem::bad_request(format!("invalid score: {error}"))),
        _ => Err(Problem::bad_request("a score must be a number, or a string such as \"inf\"")),
    }
}

/// Decodes the base64 text of a request member.
pub fn decoded(member: &str, base64: &str) -> Result<Vec<u8>, Problem> {
    BASE64_STANDARD
        .decode(base64)
        .map_err(|error| Problem::bad_request(format!("{member} is not valid base64: {error}")))
}

fn name(what: &str, text: Option<&String>, base64: Option<&String>) -> Result<Vec<u8>, Problem> {
    let name = match (text, base64) {
        (Some(text), None) => text.as_bytes().to_vec(),
        (None, Some(base64)) => decoded(&format!("{what}_base64"), base64)?,
        _ => return Err(Problem::bad_request(format!("specify exactly one of {what} and {what}_base64"))),
    };
    check_name(what, &name).map(|()| name)
}

fn stored(json: Option<&RawValue>, base64: Option<&String>) -> Result<Vec<u8>, Problem> {
    match (json, base64) {
        (Some(json), None) => Ok(value::stored(json)),
        (None, Some(base64)) => decoded("value_base64", base64),
        _ => Err(Problem::bad_request("specify exactly one of value and value_base64")),
    }
}

/// Deserializes a present member as `Some`, even if it is `null`.
fn given<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Box<RawValue>>, D::Error> {
    Box::<RawValue>::deserialize(deserializer).map(Some)
}

/// The bytes of a string reply, or none for any other type.
pub fn bytes(frame: &Frame) -> Option<&[u8]> {
    match frame {
        Frame::Bulk(bytes) | Frame::Simple(bytes) => Some(bytes),
        _ => None,
    }
}

/// Converts each element of a reply that is a list of strings.
pub fn each<T>(elements: &[Frame], convert: fn(&[u8]) -> T) -> Result<Vec<T>, Problem> {
    elements.iter().map(|element| bytes(element).map(convert).ok_or_else(unexpected)).collect()
}

pub fn integer(frame: &Frame) -> Result<i64, Problem> {
    match frame {
        Frame::Integer(number) => Ok(*number),
        _ => Err(unexpected()),
    }
}

pub fn truth(frame: &Frame) -> Result<bool, Problem> {
    match frame {
        Frame::Boolean(truth) => Ok(*truth),
        _ => Err(unexpected()),
    }
}

pub fn elements(frame: Frame) -> Result<Vec<Frame>, Problem> {
    match frame {
        Frame::Array(elements) | Frame::Set(elements) => Ok(elements),
        _ => Err(unexpected()),
    }
}

pub fn unexpected() -> Problem {
    Problem::internal("a command returned an unexpected reply type")
}

/// Converts a reply to JSON. The decoder has already limited its nesting depth.
pub fn typed(frame: Frame) -> Value {
    match frame {
        Frame::Simple(text) | Frame::Bulk(text) | Frame::Verbatim { text, .. } => string(&text),
        Frame::BigNumber(digits) => string(&digits),
        Frame::Error(text) | Frame::BulkError(text) => json!({ "error": String::from_utf8_lossy(&text) }),
        Frame::Integer(number) => number.into(),
        Frame::Double(number) => self::number(number),
        Frame::Boolean(truth) => truth.into(),
        Frame::Null => Value::Null,
        Frame::Array(items) | Frame::Set(items) | Frame::Push(items) => {
            items.into_iter().map(typed).collect()
        }
        Frame::Map(pairs) => map(pairs),
    }
}

fn string(bytes: &[u8]) -> Value {
    match std::str::from_utf8(bytes) {
        Ok(text) => text.into(),
        Err(_) => json!({ "base64": BASE64_STANDARD.encode(bytes) }),
    }
}

fn map(pairs: Vec<(Frame, Frame)>) -> Value {
    let count = pairs.len();
    let pairs: Vec<(Value, Value)> =
        pairs.into_iter().map(|(key, value)| (typed(key), typed(value))).collect();
    let object: Map<String, Value> =
        pairs.iter().filter_map(|(key, value)| Some((key.as_str()?.to_owned(), value.clone()))).collect();
    if object.len() == count {
        object.into()
    } else {
        pairs.into_iter().map(|(key, value)| json!([key, value])).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replies_become_json_by_type() {
        let bulk = |text: &'static str| Frame::Bulk(text.into());
        for (frame, expected) in [
            (Frame::Simple("OK".into()), json!("OK")),
            (Frame::Bulk(vec![0xff].into()), json!({"base64": "/w=="})),
            (Frame::Integer(i64::MIN), json!(i64::MIN)),
            (Frame::Double(1.5), json!(1.5)),
            (Frame::Double(f64::NEG_INFINITY), json!("-inf")),
            (Frame::Double(f64::NAN), json!("nan")),
            (Frame::Boolean(true), json!(true)),
            (Frame::Null, Value::Null),
            (Frame::BigNumber("123456789012345678901".into()), json!("123456789012345678901")),
            (Frame::Set(vec![bulk("a"), Frame::Null]), json!(["a", null])),
            (Frame::Error("ERR no".into()), json!({"error": "ERR no"})),
            (Frame::Verbatim { format: *b"txt", text: "hi".into() }, json!("hi")),
            (
                Frame::Map(vec![(bulk("b"), Frame::Integer(1)), (bulk("a"), Frame::Null)]),
                json!({"a": null, "b": 1}),
            ),
            (Frame::Map(vec![(Frame::Integer(1), bulk("x"))]), json!([[1, "x"]])),
            (
                Frame::Map(vec![(bulk("a"), bulk("x")), (bulk("a"), bulk("y"))]),
                json!([["a", "x"], ["a", "y"]]),
            ),
        ] {
            assert_eq!(typed(frame), expected);
        }
    }
}
