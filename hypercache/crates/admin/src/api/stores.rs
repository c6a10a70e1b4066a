//! Lists, creates, alters and drops stores. Changes run as `STORE` commands, so the same ACL rules apply.

mod settings;

use axum::Json;
use axum::http::{HeaderName, HeaderValue, StatusCode, header};
use hypercache_config::StoreChange;
use hypercache_server_http::body::JsonBody;
use hypercache_server_http::context::{Context, NoQuery, RequestContext};
use hypercache_server_http::problem::Problem;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};
use utoipa::ToSchema;

use crate::api::stats;
use crate::api::stats::report::Store;
use crate::api::stores::settings::{NewStore, StoreRules};

/// The size limit of a body. A store has few settings.
const BODY_BYTES_MAX: usize = 16 * 1024;

#[derive(Serialize, ToSchema)]
pub struct Stores {
    stores: Vec<Store>,
}

#[derive(Serialize, ToSchema)]
#[serde(untagged)]
pub enum CreatedStore {
    Present(Box<Store>),
    /// Another client has dropped it already.
    Dropped {
        name: String,
    },
}

/// Lists the stores with their statistics.
#[utoipa::path(get, path = "/api/stores")]
pub async fn list(context: RequestContext) -> Result<Json<Stores>, Problem> {
    context.permit("STORE LIST")?;
    Ok(Json(Stores { stores: stats::counted(&context, &stats::visible(&context)).await }))
}

/// Returns a store's settings and statistics.
#[utoipa::path(get, path = "/api/stores/{store}")]
pub async fn get(context: Context) -> Result<Json<Store>, Problem> {
    let (NoQuery {}, store) = (context.query()?, context.store(None)?);
    context.permit(&format!("STORE INFO {}", store.name()))?;
    Ok(Json(stats::store(&context, store).await))
}

/// Creates a store (`STORE CREATE`).
#[utoipa::path(
    post,
    path = "/api/stores",
    responses(
        (status = 201, description = "The store was created.", headers(("Location" = String))),
        (status = 409, description = "The name or the index is in use, or no index is free."),
    )
)]
pub async fn create(
    context: Context,
    body: JsonBody<NewStore>,
) -> Result<(StatusCode, [(HeaderName, HeaderValue); 1], Json<CreatedStore>), Problem> {
    let NoQuery {} = context.query()?;
    let NewStore(text) = parse(body).await?;
    let (change, index) = split_index(text.get())?;
    let name = change.name.clone().ok_or_else(|| Problem::bad_request("name: this field is required"))?;
    run(&context, "CREATE", name.as_bytes(), &change, index).await?;
    let location = HeaderValue::from_str(&format!("/api/stores/{name}"))
        .map_err(|_| Problem::internal("the store name is not valid in a Location header"))?;
    let created = match context.state.registry.find(name.as_bytes()) {
        Some(store) => CreatedStore::Present(Box::new(stats::store(&context, store).await)),
        None => CreatedStore::Dropped { name },
    };
    Ok((StatusCode::CREATED, [(header::LOCATION, location)], Json(created)))
}

/// Changes a store's settings atomically (`STORE ALTER`).
#[utoipa::path(
    patch,
    path = "/api/stores/{store}",
    responses((status = 409, description = "This change requires an empty store."))
)]
pub async fn alter(context: Context, body: JsonBody<StoreRules>) -> Result<Json<Store>, Problem> {
    let (NoQuery {}, store) = (context.query()?, context.store(None)?);
    let StoreRules(text) = parse(body).await?;
    let change = StoreChange::from_json(text.get()).map_err(Problem::bad_request)?;
    if change.name.is_some() {
        return Err(Problem::bad_request("name: a store cannot be renamed"));
    }
    if change.options().is_empty() {
        return Err(Problem::bad_request(
            "specify at least one of max_memory, eviction, no_evict_prefixes, default_ttl, cuckoo_filter, miss_history, key_journal, value_compression, persistence, replication_factor and sharded",
        ));
    }
    run(&context, "ALTER", store.name().as_bytes(), &change, None).await?;
    Ok(Json(stats::store(&context, store).await))
}

/// Drops a store and all its keys (`STORE DROP`).
#[utoipa::path(
    delete,
    path = "/api/stores/{store}",
    responses((status = 409, description = "The default store cannot be dropped."))
)]
pub async fn delete(context: Context) -> Result<StatusCode, Problem> {
    let (NoQuery {}, store) = (context.query()?, context.store(None)?);
    run(&context, "DROP", store.name().as_bytes(), &StoreChange::default(), None).await?;
    Ok(StatusCode::NO_CONTENT)
}

async fn parse<T: DeserializeOwned>(mut body: JsonBody<T>) -> Result<T, Problem> {
    body.limit = body.limit.min(BODY_BYTES_MAX);
    body.parse().await
}

/// Parses the body of a new store: its settings, and the index that it asks for.
fn split_index(body: &str) -> Result<(StoreChange, Option<String>), Problem> {
    let mut fields: Map<String, Value> = serde_json::from_str(body).unwrap_or_default();
    let index = fields.remove("index").map(|index| index.to_string());
    let settings = if index.is_some() { Value::from(fields).to_string() } else { body.to_owned() };
    Ok((StoreChange::from_json(&settings).map_err(Problem::bad_request)?, index))
}

/// Runs a `STORE` subcommand with the options for `change`. It runs in the default store, which always exists.
async fn run(
    context: &RequestContext,
    command: &str,
    store: &[u8],
    change: &StoreChange,
    index: Option<String>,
) -> Result<(), Problem> {
    let mut parts: Vec<Vec<u8>> = vec![b"STORE".to_vec(), command.into(), store.to_vec()];
    parts.extend(change.options().into_iter().flat_map(|(option, value)| [option.into(), value.into()]));
    parts.extend(index.into_iter().flat_map(|index| [b"INDEX".to_vec(), index.into()]));
    context.runner(context.default_store()).run(parts).await.map(|_| ())
}
