//! Numeric strings: `/api/stores/{store}/counters/{key}`.

use hypercache_resp::frame::Frame;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;
use utoipa::ToSchema;

use crate::body::JsonBody;
use crate::context::{Context, NoQuery};
use crate::item;
use crate::item::{KeyResult, bytes, keyed};
use crate::openapi::errors::WrongType;
use crate::problem::Problem;

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Increment {
    #[schema(schema_with = item::number_schema)]
    by: Option<Box<RawValue>>,
}

#[derive(Serialize, ToSchema)]
pub struct Counter {
    #[schema(schema_with = item::number_schema)]
    value: Value,
}

/// Returns a counter.
#[utoipa::path(get, path = "/api/stores/{store}/counters/{key}", responses(WrongType))]
pub async fn get(context: Context) -> KeyResult<Counter> {
    let (key, NoQuery {}, store) = (context.key()?, context.query()?, context.store(None)?);
    let found = context.runner(store).run([b"GET", &key[..]]).await?;
    let text = bytes(&found).ok_or_else(Problem::no_such_key)?;
    Ok(keyed(&key, store, Counter { value: number(text)? }))
}

/// Increments a counter by `by`, or by 1.
///
/// A new counter starts at 0. An integer amount uses `INCRBY`, and any other `INCRBYFLOAT`.
#[utoipa::path(post, path = "/api/stores/{store}/counters/{key}", responses(WrongType))]
pub async fn increment(context: Context, body: JsonBody<Increment>) -> KeyResult<Counter> {
    let (key, NoQuery {}) = (context.key()?, context.query()?);
    let Increment { by } = body.parse().await?;
    let by = by.map_or_else(|| Ok(b"1".to_vec()), |by| item::score(&by))?;
    let is_integer = by.iter().all(|byte| matches!(byte, b'-' | b'0'..=b'9'));
    let command: &[u8] = if is_integer { b"INCRBY" } else { b"INCRBYFLOAT" };
    let store = context.store(None)?;
    let value = match context.runner(store).run([command, &key, &by]).await? {
        Frame::Integer(value) => value.into(),
        frame => number(bytes(&frame).ok_or_else(item::unexpected)?)?,
    };
    Ok(keyed(&key, store, Counter { value }))
}

fn number(text: &[u8]) -> Result<Value, Problem> {
    let parsed = std::str::from_utf8(text).ok().and_then(|text| {
        text.parse::<i64>().map(Value::from).or_else(|_| text.parse::<f64>().map(item::number)).ok()
    });
    parsed.ok_or_else(|| Problem::conflict("NOT_A_NUMBER", "the value is not a number"))
}
