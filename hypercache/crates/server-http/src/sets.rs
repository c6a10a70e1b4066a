//! Sets: `/api/stores/{store}/sets/{key}` and their members.

use axum::http::StatusCode;
use hypercache_resp::frame::Frame;
use serde::Serialize;
use utoipa::ToSchema;

use crate::addition::Added;
use crate::body::JsonBody;
use crate::context::{Context, NoQuery};
use crate::item::{Items, KeyResult, MemberItem, keyed};
use crate::openapi::errors::{OutOfMemory, WrongType};
use crate::page::ScanQuery;
use crate::problem::Problem;
use crate::{addition, item, page};

#[derive(Serialize, ToSchema)]
pub struct Set {
    length: i64,
    items: Vec<MemberItem>,
    /// The cursor for the next page; null on the last page.
    cursor: Option<String>,
}

/// Returns a page of members.
#[utoipa::path(get, path = "/api/stores/{store}/sets/{key}", responses(WrongType))]
pub async fn get(context: Context<ScanQuery>) -> KeyResult<Set> {
    let (key, query, store) = (context.key()?, context.query()?.checked()?, context.store(None)?);
    let mut runner = context.runner(store);
    let length = page::length(&mut runner, "SCARD", &key).await?;
    let (found, cursor) = page::scan(&mut runner, &[b"SSCAN", &key], &query, &[]).await?;
    Ok(keyed(&key, store, Set { length, items: item::each(&found, MemberItem::new)?, cursor }))
}

/// Adds members.
#[utoipa::path(post, path = "/api/stores/{store}/sets/{key}", responses(WrongType))]
pub async fn add(context: Context, body: JsonBody<Items<MemberItem>>) -> KeyResult<Added> {
    addition::add(b"SADD", context, body).await
}

/// Checks whether a member exists.
#[utoipa::path(get, path = "/api/stores/{store}/sets/{key}/members/{member}", responses(WrongType))]
pub async fn member(context: Context) -> KeyResult<MemberItem> {
    let (key, member, NoQuery {}) = (context.key()?, context.part("member")?, context.query()?);
    let store = context.store(None)?;
    match context.runner(store).run([b"SISMEMBER", &key[..], &member]).await? {
        Frame::Integer(1) => Ok(keyed(&key, store, MemberItem::new(&member))),
        _ => Err(no_such_member()),
    }
}

#[derive(Serialize, ToSchema)]
pub struct MemberAdded {
    #[serde(flatten)]
    pub member: MemberItem,
    pub added: bool,
}

/// Adds a member.
#[utoipa::path(
    put,
    path = "/api/stores/{store}/sets/{key}/members/{member}",
    responses(WrongType, OutOfMemory)
)]
pub async fn put_member(context: Context) -> KeyResult<MemberAdded> {
    let (key, member, NoQuery {}) = (context.key()?, context.part("member")?, context.query()?);
    let store = context.store(None)?;
    let added = context.runner(store).run([b"SADD", &key[..], &member]).await?;
    let added = item::integer(&added)? == 1;
    Ok(keyed(&key, store, MemberAdded { member: MemberItem::new(&member), added }))
}

/// Removes a member.
#[utoipa::path(delete, path = "/api/stores/{store}/sets/{key}/members/{member}", responses(WrongType))]
pub async fn delete_member(context: Context) -> Result<StatusCode, Problem> {
    addition::remove(b"SREM", context, "member", no_such_member).await
}

pub fn no_such_member() -> Problem {
    Problem::not_found("NO_SUCH_MEMBER", "the key or the member does not exist")
}
