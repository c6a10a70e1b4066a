//! The body of a `PUT`: either the raw value, or a JSON envelope such as `{"value": "10", "ttl_hours": 1}`.

use std::borrow::Cow;
use std::collections::BTreeMap;

use axum::http::HeaderMap;
use memchr::memmem;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::value::RawValue;
use utoipa::ToSchema;

use crate::problem::Problem;
use crate::ttl::Ttl;
use crate::{body, memory, value};

/// A value with at most one TTL.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = Put)]
pub struct Envelope {
    #[schema(value_type = Value)]
    value: Box<RawValue>,
    // The TTL members are read as any JSON, so that an error can name the member that has the wrong type.
    #[schema(value_type = Option<String>)]
    ttl: Option<Box<RawValue>>,
    #[schema(value_type = Option<f64>)]
    ttl_seconds: Option<Box<RawValue>>,
    #[schema(value_type = Option<f64>)]
    ttl_hours: Option<Box<RawValue>>,
}

/// Returns the bytes to store and the TTL in milliseconds, if the body sets one.
///
/// A body declared as JSON must be an envelope. An untyped body is an envelope if it looks like one; its string value
/// is stored without quotes, so that `INCR` accepts `"10"`. Any other body is the value itself.
pub fn open<'a>(headers: &HeaderMap, bytes: &'a [u8]) -> Result<(Cow<'a, [u8]>, Option<u64>), Problem> {
    let is_parsed =
        (body::is_json(headers) || body::is_untyped(headers)) && bytes.trim_ascii().starts_with(b"{");
    let _reserved = is_parsed.then(|| memory::reserve_parsing(bytes, 1)).transpose()?;
    let to_bytes = if body::is_json(headers) {
        value::stored
    } else if body::is_untyped(headers) && is_envelope(bytes) {
        value::unquoted
    } else {
        return Ok((bytes.into(), None));
    };
    let Envelope { value, ttl, ttl_seconds, ttl_hours } = body::json(bytes)?;
    let ttl = Ttl {
        ttl: typed(ttl, "ttl must be a string such as \"90s\" or \"1h\"; for a number, use ttl_seconds")?,
        ttl_seconds: typed(ttl_seconds, "ttl_seconds must be a number")?,
        ttl_hours: typed(ttl_hours, "ttl_hours must be a number")?,
    };
    Ok((to_bytes(&value).into(), ttl.millis()?))
}

fn typed<T: for<'a> Deserialize<'a>>(
    member: Option<Box<RawValue>>,
    expected: &str,
) -> Result<Option<T>, Problem> {
    member
        .map(|json| serde_json::from_str(json.get()))
        .transpose()
        .map_err(|_| Problem::bad_request(expected))
}

/// Whether the client meant an envelope: an object with `value` and otherwise only TTL members.
///
/// A misspelt TTL (`ttl_hour`) or a malformed one (`"ttl_hours": 1h`) counts too. It then causes an error, instead of
/// a key that holds the JSON text and never expires.
fn is_envelope(bytes: &[u8]) -> bool {
    let text = bytes.trim_ascii();
    if !(text.starts_with(b"{") && text.ends_with(b"}")) {
        return false;
    }
    if let Ok(members) = serde_json::from_slice::<BTreeMap<String, &RawValue>>(text) {
        let is_ttl = |name: &str| name.get(..3).is_some_and(|start| start.eq_ignore_ascii_case("ttl"));
        return members.contains_key("value") && members.keys().all(|name| name == "value" || is_ttl(name));
    }
    // Only the first document is parsed, so that JSON Lines stay raw data.
    let first = serde_json::Deserializer::from_slice(text).into_iter::<IgnoredAny>().next();
    let contains = |part: &[u8]| memmem::find(text, part).is_some();
    matches!(first, Some(Err(_))) && contains(b"\"value\"") && contains(b"\"ttl")
}
