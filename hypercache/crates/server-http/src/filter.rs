//! `/api/filter/{store}`: the status of a store's key filter, and membership queries.

use axum::Json;
use hypercache_diagnosis_reports::filter::KeyFilter;
use hypercache_resp::frame::Frame;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::body::JsonBody;
use crate::context::{Context, NoQuery, check_name};
use crate::item;
use crate::item::{KeyName, KeyResult, check_count, keyed};
use crate::problem::Problem;

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = FilterKeys)]
pub struct KeysBody {
    #[schema(max_items = 1000)]
    keys: Vec<String>,
}

#[derive(Serialize, ToSchema)]
pub struct StoreFilter {
    store: String,
    #[serde(flatten)]
    filter: KeyFilter,
}

/// Returns the statistics of a store's key filter, or 404 with the code `NOFILTER` if it has none.
#[utoipa::path(get, path = "/api/filter/{store}")]
pub async fn get(context: Context) -> Result<Json<StoreFilter>, Problem> {
    let (NoQuery {}, store) = (context.query()?, context.store(None)?);
    let fields = context.runner(store).run(["FILTER", "INFO"]).await?;
    Ok(Json(StoreFilter { store: store.name(), filter: item::report(fields)? }))
}

#[derive(Serialize, ToSchema)]
pub struct MayExist {
    may_exist: bool,
}

/// Checks whether a key may exist. There are no false negatives.
#[utoipa::path(get, path = "/api/filter/{store}/{key}")]
pub async fn key(context: Context) -> KeyResult<MayExist> {
    let (key, NoQuery {}, store) = (context.key()?, context.query()?, context.store(None)?);
    let may_exist = context.runner(store).run([b"FILTER", &b"EXISTS"[..], &key]).await?;
    Ok(keyed(&key, store, MayExist { may_exist: item::truth(&may_exist)? }))
}

#[derive(Serialize, ToSchema)]
pub struct FilterAnswer {
    #[serde(flatten)]
    key: KeyName,
    may_exist: bool,
}

#[derive(Serialize, ToSchema)]
pub struct FilterAnswers {
    store: String,
    items: Vec<FilterAnswer>,
}

/// Checks whether each of up to 1000 keys may exist.
#[utoipa::path(post, path = "/api/filter/{store}")]
pub async fn keys(context: Context, body: JsonBody<KeysBody>) -> Result<Json<FilterAnswers>, Problem> {
    let NoQuery {} = context.query()?;
    let KeysBody { keys } = body.parse().await?;
    check_count(keys.len())?;
    keys.iter().try_for_each(|key| check_name("key", key.as_bytes()))?;
    let store = context.store(None)?;
    let command = [&b"FILTER"[..], b"MEXISTS"].into_iter().chain(keys.iter().map(String::as_bytes));
    let answers = item::elements(context.runner(store).run(command).await?)?;
    let one = |(key, answer): (&String, &Frame)| {
        Ok(FilterAnswer { key: KeyName::new(key.as_bytes()), may_exist: item::truth(answer)? })
    };
    let items = keys.iter().zip(&answers).map(one).collect::<Result<Vec<_>, Problem>>()?;
    Ok(Json(FilterAnswers { store: store.name(), items }))
}
