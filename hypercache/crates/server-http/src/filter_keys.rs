//! Bloom and cuckoo filter keys and their items: `/api/stores/{store}/filters/{key}`.

use axum::http::StatusCode;
use hypercache_resp::frame::Frame;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::body::JsonBody;
use crate::context::{Context, NoQuery};
use crate::item;
use crate::item::{FilterItem, Items, KeyResult, bytes, keyed};
use crate::openapi::errors::{OutOfMemory, WrongType};
use crate::problem::Problem;
use crate::run::Runner;

#[derive(Debug, Default, Deserialize, IntoParams)]
#[serde(deny_unknown_fields, default)]
pub struct KindQuery {
    /// The kind of filter to create if the key does not exist. The default is `cuckoo`.
    #[param(inline)]
    kind: Option<Kind>,
}

/// The kind of filter, which selects the `BF.*` or `CF.*` commands.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    Bloom,
    Cuckoo,
}

impl Kind {
    /// The kind of the filter at `key`, or none if the key does not exist.
    async fn of(runner: &mut Runner<'_>, key: &[u8]) -> Result<Option<Self>, Problem> {
        match bytes(&runner.run([b"TYPE", key]).await?) {
            Some(b"none") => Ok(None),
            Some(b"MBbloom--") => Ok(Some(Self::Bloom)),
            Some(b"MBbloomCF") => Ok(Some(Self::Cuckoo)),
            _ => Err(hypercache_command::error::WRONG_TYPE.into()),
        }
    }

    /// Like `of`, but a missing key is an error.
    async fn present(runner: &mut Runner<'_>, key: &[u8]) -> Result<Self, Problem> {
        Self::of(runner, key).await?.ok_or_else(Problem::no_such_key)
    }
}

#[derive(Serialize, ToSchema)]
pub struct Filter {
    kind: Kind,
    #[serde(flatten)]
    info: FilterInfo,
}

/// The reply to `BF.INFO` or `CF.INFO`.
#[derive(Serialize, Deserialize, ToSchema)]
struct FilterInfo {
    #[serde(alias = "Size")]
    bytes: u64,
    #[serde(alias = "Number of filters")]
    tables: u64,
    #[serde(alias = "Number of items inserted")]
    items: u64,
    /// Null if the filter does not grow.
    #[serde(alias = "Expansion rate")]
    expansion: Option<u64>,
    #[serde(flatten)]
    layout: Layout,
}

#[derive(Serialize, Deserialize, ToSchema)]
#[serde(untagged)]
enum Layout {
    Bloom {
        #[serde(alias = "Capacity")]
        capacity: u64,
    },
    Cuckoo {
        #[serde(alias = "Number of buckets")]
        buckets: u64,
        #[serde(alias = "Number of items deleted")]
        items_deleted: u64,
        #[serde(alias = "Bucket size")]
        bucket_size: u64,
        #[serde(alias = "Max iterations")]
        iterations_max: u64,
    },
}

/// Returns the kind and size of a Bloom or cuckoo filter.
#[utoipa::path(get, path = "/api/stores/{store}/filters/{key}", responses(WrongType))]
pub async fn get(context: Context) -> KeyResult<Filter> {
    let (key, NoQuery {}, store) = (context.key()?, context.query()?, context.store(None)?);
    let mut runner = context.runner(store);
    let kind = Kind::present(&mut runner, &key).await?;
    let info: &[u8] = if kind == Kind::Bloom { b"BF.INFO" } else { b"CF.INFO" };
    Ok(keyed(&key, store, Filter { kind, info: item::report(runner.run([info, &key]).await?)? }))
}

#[derive(Serialize, ToSchema)]
pub struct FilterAdded {
    kind: Kind,
    added: usize,
    refused: usize,
}

/// Adds items. A cuckoo filter also stores duplicates.
#[utoipa::path(post, path = "/api/stores/{store}/filters/{key}", responses(WrongType))]
pub async fn add(context: Context<KindQuery>, body: JsonBody<Items<FilterItem>>) -> KeyResult<FilterAdded> {
    let (key, KindQuery { kind }) = (context.key()?, context.query()?);
    let Items { items } = body.parse().await?;
    let store = context.store(None)?;
    let mut runner = context.runner(store);
    let kind = match kind {
        Some(kind) => kind,
        None => Kind::of(&mut runner, &key).await?.unwrap_or(Kind::Cuckoo),
    };
    let insert: &[u8] = if kind == Kind::Bloom { b"BF.INSERT" } else { b"CF.INSERT" };
    let answers = runner.run(item::command(&[insert, &key, b"ITEMS"], &items)?).await?;
    let answers = item::elements(answers)?;
    let added = answers.iter().filter(|answer| **answer == Frame::Boolean(true)).count();
    // A full filter returns an error for an item, or omits its result.
    let seen = |answer: &&Frame| kind == Kind::Bloom && **answer == Frame::Boolean(false);
    let refused = items.len() - added - answers.iter().filter(seen).count();
    Ok(keyed(&key, store, FilterAdded { kind, added, refused }))
}

#[derive(Serialize, ToSchema)]
pub struct MayContain {
    #[serde(flatten)]
    item: FilterItem,
    may_exist: bool,
}

/// Checks whether an item may exist. There are no false negatives.
#[utoipa::path(get, path = "/api/stores/{store}/filters/{key}/items/{item}", responses(WrongType))]
pub async fn item(context: Context) -> KeyResult<MayContain> {
    let (key, item, NoQuery {}) = (context.key()?, context.part("item")?, context.query()?);
    let store = context.store(None)?;
    let mut runner = context.runner(store);
    let kind = Kind::present(&mut runner, &key).await?;
    let exists: &[u8] = if kind == Kind::Bloom { b"BF.EXISTS" } else { b"CF.EXISTS" };
    let may_exist = item::truth(&runner.run([exists, &key, &item]).await?)?;
    Ok(keyed(&key, store, MayContain { item: FilterItem::new(&item), may_exist }))
}

#[derive(Serialize, ToSchema)]
pub struct FilterItemAdded {
    #[serde(flatten)]
    item: FilterItem,
    added: bool,
}

/// Adds an item unless it may already exist.
#[utoipa::path(
    put,
    path = "/api/stores/{store}/filters/{key}/items/{item}",
    responses(WrongType, OutOfMemory)
)]
pub async fn put_item(context: Context<KindQuery>) -> KeyResult<FilterItemAdded> {
    let (key, item) = (context.key()?, context.part("item")?);
    let (KindQuery { kind }, store) = (context.query()?, context.store(None)?);
    let mut runner = context.runner(store);
    let kind = match kind {
        Some(kind) => kind,
        None => Kind::of(&mut runner, &key).await?.unwrap_or(Kind::Cuckoo),
    };
    let add: &[u8] = if kind == Kind::Bloom { b"BF.ADD" } else { b"CF.ADDNX" };
    let added = item::truth(&runner.run([add, &key, &item]).await?)?;
    Ok(keyed(&key, store, FilterItemAdded { item: FilterItem::new(&item), added }))
}

/// Deletes one occurrence of an item from a cuckoo filter.
#[utoipa::path(delete, path = "/api/stores/{store}/filters/{key}/items/{item}", responses(WrongType))]
pub async fn delete_item(context: Context) -> Result<StatusCode, Problem> {
    let (key, item, NoQuery {}) = (context.key()?, context.part("item")?, context.query()?);
    let mut runner = context.runner(context.store(None)?);
    if Kind::present(&mut runner, &key).await? == Kind::Bloom {
        let detail = "a Bloom filter does not support deletion; use a cuckoo filter";
        return Err(Problem::conflict("NOT_REMOVABLE", detail));
    }
    if item::truth(&runner.run([b"CF.DEL", &key[..], &item]).await?)? {
        return Ok(StatusCode::NO_CONTENT);
    }
    Err(Problem::not_found("NO_SUCH_ITEM", "the item is not in the filter"))
}
