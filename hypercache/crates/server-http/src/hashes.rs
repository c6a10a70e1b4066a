//! Hashes: `/api/stores/{store}/hashes/{key}` and their fields.

use axum::http::{HeaderMap, StatusCode};
use hypercache_resp::frame::Frame;
use serde::Serialize;
use utoipa::ToSchema;

use crate::addition::Added;
use crate::body::JsonBody;
use crate::context::{Context, NoQuery};
use crate::item::{FieldItem, FieldName, Items, KeyResult, Keyed, ValueItem, keyed};
use crate::openapi::errors::WrongType;
use crate::page::ScanQuery;
use crate::problem::Problem;
use crate::strings::{BareValue, ValueResponse};
use crate::{addition, item, page, strings};

#[derive(Serialize, ToSchema)]
pub struct FieldValue {
    #[serde(flatten)]
    field: FieldName,
    #[serde(flatten)]
    value: ValueItem,
}

#[derive(Serialize, ToSchema)]
pub struct Hash {
    length: i64,
    items: Vec<FieldValue>,
    /// The cursor for the next page; null on the last page.
    cursor: Option<String>,
}

/// Returns a page of fields and their values.
#[utoipa::path(get, path = "/api/stores/{store}/hashes/{key}", responses(WrongType))]
pub async fn get(context: Context<ScanQuery>) -> KeyResult<Hash> {
    let (key, query, store) = (context.key()?, context.query()?.checked()?, context.store(None)?);
    let mut runner = context.runner(store);
    let length = page::length(&mut runner, "HLEN", &key).await?;
    let (found, cursor) = page::scan(&mut runner, &[b"HSCAN", &key], &query, &[]).await?;
    let item = |pair: &[Frame]| match pair {
        [Frame::Bulk(field), Frame::Bulk(value)] => {
            Ok(FieldValue { field: FieldName::new(field), value: ValueItem::new(value) })
        }
        _ => Err(item::unexpected()),
    };
    let items = found.chunks(2).map(item).collect::<Result<Vec<_>, _>>()?;
    Ok(keyed(&key, store, Hash { length, items, cursor }))
}

/// Sets the given fields and leaves the others unchanged.
#[utoipa::path(patch, path = "/api/stores/{store}/hashes/{key}", responses(WrongType))]
pub async fn patch(context: Context, body: JsonBody<Items<FieldItem>>) -> KeyResult<Added> {
    addition::add(b"HSET", context, body).await
}

/// Returns the value of a field.
#[utoipa::path(get, path = "/api/stores/{store}/hashes/{key}/fields/{field}", responses(WrongType))]
pub async fn field(
    context: Context,
    headers: HeaderMap,
) -> Result<ValueResponse<Keyed<FieldValue>>, Problem> {
    let (key, field, NoQuery {}) = (context.key()?, context.part("field")?, context.query()?);
    let store = context.store(None)?;
    let found = context.runner(store).run([b"HGET", &key[..], &field]).await?;
    let Frame::Bulk(value) = &found else { return Err(no_such_field()) };
    let field = FieldName::new(&field);
    Ok(ValueResponse::new(value, &headers, |value| keyed(&key, store, FieldValue { field, value })))
}

#[derive(Serialize, ToSchema)]
pub struct FieldAdded {
    #[serde(flatten)]
    field: FieldName,
    bytes: usize,
    added: bool,
}

/// Sets a field.
#[utoipa::path(
    put,
    path = "/api/stores/{store}/hashes/{key}/fields/{field}",
    request_body(content(("*/*"))),
    responses(WrongType)
)]
pub async fn put_field(context: Context, body: JsonBody<BareValue>) -> KeyResult<FieldAdded> {
    let (key, field, NoQuery {}) = (context.key()?, context.part("field")?, context.query()?);
    let value = strings::bare_value(body).await?;
    let store = context.store(None)?;
    let added = context.runner(store).run([b"HSET", &key[..], &field, &value]).await?;
    let (field, added) = (FieldName::new(&field), item::integer(&added)? == 1);
    Ok(keyed(&key, store, FieldAdded { field, bytes: value.len(), added }))
}

/// Deletes a field.
#[utoipa::path(delete, path = "/api/stores/{store}/hashes/{key}/fields/{field}", responses(WrongType))]
pub async fn delete_field(context: Context) -> Result<StatusCode, Problem> {
    addition::remove(b"HDEL", context, "field", no_such_field).await
}

fn no_such_field() -> Problem {
    Problem::not_found("NO_SUCH_FIELD", "the key or the field does not exist")
}
