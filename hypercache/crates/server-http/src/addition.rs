//! The shared handlers for routes that add items to a collection, or remove one.

use axum::http::StatusCode;
use hypercache_resp::frame::Frame;
use serde::Serialize;
use serde::de::DeserializeOwned;
use utoipa::ToSchema;

use crate::body::JsonBody;
use crate::context::{Context, NoQuery};
use crate::item;
use crate::item::{Arguments, Items, KeyResult, keyed};
use crate::problem::Problem;

#[derive(Serialize, ToSchema)]
pub struct Added {
    /// The number of items that were new.
    added: i64,
}

/// Runs `command` on the key with the items in the body, and returns how many were new.
pub async fn add<T: Arguments + DeserializeOwned>(
    command: &[u8],
    context: Context,
    body: JsonBody<Items<T>>,
) -> KeyResult<Added> {
    let (key, NoQuery {}) = (context.key()?, context.query()?);
    let Items { items } = body.parse().await?;
    let store = context.store(None)?;
    let added = context.runner(store).run(item::command(&[command, &key], &items)?).await?;
    Ok(keyed(&key, store, Added { added: item::integer(&added)? }))
}

/// Runs `command` on the key and the `part` in the path. `missing` is the error if it removes nothing.
pub async fn remove(
    command: &[u8],
    context: Context,
    part: &str,
    missing: fn() -> Problem,
) -> Result<StatusCode, Problem> {
    let (key, part, NoQuery {}) = (context.key()?, context.part(part)?, context.query()?);
    let removed = context.runner(context.store(None)?).run([command, &key, &part]).await?;
    if removed == Frame::Integer(1) { Ok(StatusCode::NO_CONTENT) } else { Err(missing()) }
}
