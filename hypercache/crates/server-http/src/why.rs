//! The `WHY` command as JSON. An unknown key is a normal result, not an error.

use hypercache_diagnosis_reports::why::Life;

use crate::context::{Context, NoQuery, RequestContext, StoreQuery};
use crate::item;
use crate::item::{KeyResult, keyed};

/// Explains a key (`WHY`): whether it exists, why it was removed and which client wrote it.
///
/// An unknown key has the state `never_seen` and is not an error. Times are Unix milliseconds. Only unrestricted users
/// see the identity of other clients.
#[utoipa::path(get, path = "/api/why/{key}")]
pub async fn of_query(context: Context<StoreQuery>) -> KeyResult<Life> {
    let query = context.query()?;
    about(&context, query.store.as_deref()).await
}

/// Explains a key, as `/api/why/{key}` does.
#[utoipa::path(get, path = "/api/stores/{store}/keys/{key}/why")]
pub async fn of_path(context: Context) -> KeyResult<Life> {
    let NoQuery {} = context.query()?;
    about(&context, None).await
}

async fn about(context: &RequestContext, store: Option<&str>) -> KeyResult<Life> {
    let (key, store) = (context.key()?, context.store(store)?);
    let known = context.runner(store).run([b"WHY", &key[..]]).await?;
    Ok(keyed(&key, store, item::report(known)?))
}
