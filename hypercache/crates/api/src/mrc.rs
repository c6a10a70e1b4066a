//! `/api/stores/{store}/mrc`: the miss-ratio curve of a store.

use axum::Json;
use hypercache_cluster::survey::Query;
use hypercache_data::keyspace::miss_ratio::HALF_LIFE_TICKS;
use hypercache_http::context::Context;
use hypercache_http::problem::Problem;
use hypercache_http::survey::NodeQuery;
use hypercache_http::{HttpState, item, survey};
use hypercache_openapi::untyped::MissRatios;
use hypercache_store::prediction::SIZES;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

/// Returns the miss-ratio curve: the predicted hit ratio at other memory sizes, by default on this node.
#[utoipa::path(get, path = "/api/stores/{store}/mrc")]
pub async fn get(context: Context<NodeQuery>) -> Result<Json<MissRatios>, Problem> {
    let NodeQuery { node } = context.query()?;
    let store = context.store(None)?;
    // The command checks the permissions and counts the request.
    context.runner(store).run([b"MRC"]).await?;
    let curve = Curve { store: store.name() };
    let node = node.as_ref().unwrap_or(&context.state.node);
    Ok(Json(MissRatios(survey::ask_one(&context.state, curve, node).await?)))
}

/// Reads a node's curve for a store.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Curve {
    store: String,
}

impl Query for Curve {
    const NAME: &'static str = "miss-ratio-curve";
    type Source = HttpState;
    type Reply = Value;

    fn answer(&self, state: &HttpState) -> Result<Self::Reply, String> {
        let store = state.registry.find(self.store.as_bytes()).ok_or("does not have the store")?;
        let prediction = state.registry.prediction(store).ok_or("miss-ratio curves are disabled")?;
        let point = |(bytes, misses)| json!({ "bytes": bytes, "miss_ratio": item::number(misses) });
        let ratio = |(size, halves): (&str, _)| {
            (size.to_owned(), prediction.hit_ratio(halves).map(item::number).into())
        };
        Ok(json!({
            "store": self.store,
            "basis": prediction.basis.word(),
            "bytes": prediction.bytes,
            "lookups": prediction.curve.lookups_ever,
            "sampled_keys": prediction.curve.sampled_keys,
            "sampling_ratio": item::number(prediction.curve.sampling_ratio),
            "seconds": prediction.curve.ticks,
            "half_life_seconds": HALF_LIFE_TICKS,
            "hit_ratios": SIZES.into_iter().map(ratio).collect::<Map<_, _>>(),
            "curve": prediction.points().map(point).collect::<Value>(),
        }))
    }
}
