//! Sorted sets: `/api/stores/{store}/zsets/{key}` and their members.

use axum::http::StatusCode;
use hypercache_resp::frame::Frame;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;
use utoipa::{IntoParams, ToSchema};

use crate::addition::Added;
use crate::body::JsonBody;
use crate::context::{Context, NoQuery};
use crate::item::{Items, KeyResult, MemberItem, ScoredItem, keyed};
use crate::openapi::errors::WrongType;
use crate::problem::Problem;
use crate::sets::{MemberAdded, no_such_member};
use crate::{addition, item, page};

#[derive(Debug, Default, Deserialize, IntoParams)]
#[serde(deny_unknown_fields, default)]
pub struct RangeQuery {
    /// The minimum score. A leading `(` makes it exclusive.
    min: Option<String>,
    /// The maximum score, in the same syntax.
    max: Option<String>,
    /// Whether the highest score comes first.
    reverse: bool,
    /// The number of members to skip.
    offset: u32,
    /// The maximum number of items, from 1 to 1000. The default is 100.
    limit: Option<usize>,
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Score {
    #[schema(schema_with = item::number_schema)]
    score: Box<RawValue>,
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = ScoreIncrement)]
pub struct Increment {
    #[schema(schema_with = item::number_schema)]
    by: Box<RawValue>,
}

#[derive(Serialize, ToSchema)]
pub struct Scored {
    #[serde(flatten)]
    member: MemberItem,
    #[schema(schema_with = item::number_schema)]
    score: Value,
}

impl Scored {
    fn new(member: &[u8], score: f64) -> Self {
        Self { member: MemberItem::new(member), score: item::number(score) }
    }
}

#[derive(Serialize, ToSchema)]
pub struct SortedSet {
    length: i64,
    items: Vec<Scored>,
}

/// Returns a range of members, ordered by score.
#[utoipa::path(get, path = "/api/stores/{store}/zsets/{key}", responses(WrongType))]
pub async fn get(context: Context<RangeQuery>) -> KeyResult<SortedSet> {
    let (key, query, store) = (context.key()?, context.query()?, context.store(None)?);
    let limit = page::limit(query.limit, "limit")?;
    let (offset, last) = (query.offset.to_string(), (u64::from(query.offset) + limit as u64 - 1).to_string());
    let limit = limit.to_string();
    let (min, max) = (query.min.as_deref().unwrap_or("-inf"), query.max.as_deref().unwrap_or("+inf"));
    let (from, to) = if query.reverse { (max, min) } else { (min, max) };
    let mut parts: Vec<&[u8]> = vec![b"ZRANGE", &key];
    if query.min.is_some() || query.max.is_some() {
        parts.extend([from.as_bytes(), to.as_bytes(), b"BYSCORE"]);
        parts.extend([b"LIMIT", offset.as_bytes(), limit.as_bytes()]);
    } else {
        parts.extend([offset.as_bytes(), last.as_bytes()]);
    }
    if query.reverse {
        parts.push(b"REV");
    }
    parts.push(b"WITHSCORES");
    let mut runner = context.runner(store);
    let length = page::length(&mut runner, "ZCARD", &key).await?;
    let found = item::elements(runner.run(parts).await?)?;
    let items = found.into_iter().map(scored).collect::<Result<Vec<_>, _>>()?;
    Ok(keyed(&key, store, SortedSet { length, items }))
}

fn scored(pair: Frame) -> Result<Scored, Problem> {
    match <[Frame; 2]>::try_from(item::elements(pair)?) {
        Ok([Frame::Bulk(member), Frame::Double(score)]) => Ok(Scored::new(&member, score)),
        _ => Err(item::unexpected()),
    }
}

/// Adds members, or updates their scores.
#[utoipa::path(post, path = "/api/stores/{store}/zsets/{key}", responses(WrongType))]
pub async fn add(context: Context, body: JsonBody<Items<ScoredItem>>) -> KeyResult<Added> {
    addition::add(b"ZADD", context, body).await
}

#[derive(Serialize, ToSchema)]
pub struct Ranked {
    #[serde(flatten)]
    scored: Scored,
    /// 0 for the lowest score.
    rank: i64,
}

/// Returns a member's score and rank.
#[utoipa::path(get, path = "/api/stores/{store}/zsets/{key}/members/{member}", responses(WrongType))]
pub async fn member(context: Context) -> KeyResult<Ranked> {
    let (key, member, NoQuery {}) = (context.key()?, context.part("member")?, context.query()?);
    let store = context.store(None)?;
    let found = context.runner(store).run([b"ZRANK", &key[..], &member, b"WITHSCORE"]).await?;
    if found == Frame::Null {
        return Err(no_such_member());
    }
    match <[Frame; 2]>::try_from(item::elements(found)?) {
        Ok([Frame::Integer(rank), Frame::Double(score)]) => {
            Ok(keyed(&key, store, Ranked { scored: Scored::new(&member, score), rank }))
        }
        _ => Err(item::unexpected()),
    }
}

/// Adds a member, or updates its score.
#[utoipa::path(put, path = "/api/stores/{store}/zsets/{key}/members/{member}", responses(WrongType))]
pub async fn put_member(context: Context, body: JsonBody<Score>) -> KeyResult<MemberAdded> {
    let (key, member, NoQuery {}) = (context.key()?, context.part("member")?, context.query()?);
    let Score { score } = body.parse().await?;
    let (store, score) = (context.store(None)?, item::score(&score)?);
    let added = context.runner(store).run([b"ZADD", &key[..], &score, &member]).await?;
    let added = item::integer(&added)? == 1;
    Ok(keyed(&key, store, MemberAdded { member: MemberItem::new(&member), added }))
}

/// Increments a member's score, which starts at 0.
#[utoipa::path(post, path = "/api/stores/{store}/zsets/{key}/members/{member}", responses(WrongType))]
pub async fn increment(context: Context, body: JsonBody<Increment>) -> KeyResult<Scored> {
    let (key, member, NoQuery {}) = (context.key()?, context.part("member")?, context.query()?);
    let Increment { by } = body.parse().await?;
    let (store, by) = (context.store(None)?, item::score(&by)?);
    match context.runner(store).run([b"ZINCRBY", &key[..], &by, &member]).await? {
        Frame::Double(score) => Ok(keyed(&key, store, Scored::new(&member, score))),
        _ => Err(item::unexpected()),
    }
}

/// Removes a member.
#[utoipa::path(delete, path = "/api/stores/{store}/zsets/{key}/members/{member}", responses(WrongType))]
pub async fn delete_member(context: Context) -> Result<StatusCode, Problem> {
    addition::remove(b"ZREM", context, "member", no_such_member).await
}
