//! Lists: `/api/stores/{store}/lists/{key}`.

use hypercache_resp::frame::Frame;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::body::JsonBody;
use crate::context::{Context, NoQuery};
use crate::item::{KeyResult, ValueItem, keyed};
use crate::openapi::errors::WrongType;
use crate::problem::Problem;
use crate::{item, page};

#[derive(Debug, Default, Deserialize, IntoParams)]
#[serde(deny_unknown_fields, default)]
pub struct RangeQuery {
    /// The index of the first element. A negative index counts from the end.
    offset: i64,
    /// The maximum number of items, from 1 to 1000. The default is 100.
    limit: Option<usize>,
}

#[derive(Debug, Clone, Copy, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum Side {
    Left,
    Right,
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Push {
    side: Side,
    #[schema(max_items = 1000)]
    items: Vec<ValueItem>,
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Pop {
    side: Side,
    #[schema(minimum = 1, maximum = 1000)]
    count: Option<usize>,
}

#[derive(Serialize, ToSchema)]
pub struct List {
    length: i64,
    items: Vec<ValueItem>,
}

/// Returns a range of elements.
#[utoipa::path(get, path = "/api/stores/{store}/lists/{key}", responses(WrongType))]
pub async fn get(context: Context<RangeQuery>) -> KeyResult<List> {
    let (key, query, store) = (context.key()?, context.query()?, context.store(None)?);
    let limit = page::limit(query.limit, "limit")?;
    let last = query.offset.saturating_add(limit as i64 - 1);
    // A range with a negative offset must not wrap around past the last element.
    let last = if query.offset < 0 { last.min(-1) } else { last };
    let (first, last) = (query.offset.to_string(), last.to_string());
    let mut runner = context.runner(store);
    let length = page::length(&mut runner, "LLEN", &key).await?;
    let found = runner.run([b"LRANGE", &key[..], first.as_bytes(), last.as_bytes()]).await?;
    Ok(keyed(&key, store, List { length, items: values(found)? }))
}

#[derive(Serialize, ToSchema)]
pub struct Pushed {
    length: i64,
}

/// Pushes elements onto one end, in order.
#[utoipa::path(post, path = "/api/stores/{store}/lists/{key}", responses(WrongType))]
pub async fn push(context: Context, body: JsonBody<Push>) -> KeyResult<Pushed> {
    let (key, NoQuery {}) = (context.key()?, context.query()?);
    let Push { side, items } = body.parse().await?;
    let command: &[u8] = match side {
        Side::Left => b"LPUSH",
        Side::Right => b"RPUSH",
    };
    let store = context.store(None)?;
    let length = context.runner(store).run(item::command(&[command, &key], &items)?).await?;
    Ok(keyed(&key, store, Pushed { length: item::integer(&length)? }))
}

#[derive(Serialize, ToSchema)]
pub struct Popped {
    items: Vec<ValueItem>,
}

/// Pops elements from one end.
#[utoipa::path(post, path = "/api/stores/{store}/lists/{key}/pop", responses(WrongType))]
pub async fn pop(context: Context, body: JsonBody<Pop>) -> KeyResult<Popped> {
    let (key, NoQuery {}) = (context.key()?, context.query()?);
    let Pop { side, count } = body.parse().await?;
    let command: &[u8] = match side {
        Side::Left => b"LPOP",
        Side::Right => b"RPOP",
    };
    let count = page::limit(count.or(Some(1)), "count")?.to_string();
    let store = context.store(None)?;
    match context.runner(store).run([command, &key, count.as_bytes()]).await? {
        Frame::Null => Err(Problem::no_such_key()),
        taken => Ok(keyed(&key, store, Popped { items: values(taken)? })),
    }
}

fn values(found: Frame) -> Result<Vec<ValueItem>, Problem> {
    item::each(&item::elements(found)?, ValueItem::new)
}
