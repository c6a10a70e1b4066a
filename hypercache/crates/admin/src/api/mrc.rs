//! `/api/stores/{store}/mrc`: the miss-ratio curve of a store.

use std::collections::BTreeMap;

use axum::Json;
use hypercache_cluster::survey::Query;
use hypercache_data::keyspace::miss_ratio::HALF_LIFE_TICKS;
use hypercache_diagnosis_workload::prediction::SIZES;
use hypercache_server_http::context::Context;
use hypercache_server_http::problem::Problem;
use hypercache_server_http::survey::NodeQuery;
use hypercache_server_http::{HttpState, survey};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

#[derive(Serialize, Deserialize, ToSchema)]
pub struct MissRatios {
    store: String,
    /// What `bytes` is based on: `store_limit`, `node_limit` or `used_bytes`.
    basis: String,
    /// The current size of the entries.
    bytes: u64,
    lookups: u64,
    sampled_keys: usize,
    sampling_ratio: f64,
    /// The time since the store was created.
    seconds: u64,
    half_life_seconds: u64,
    /// At `0.5`, `1`, `2` and `4` times `bytes`. Null if there have been no lookups.
    hit_ratios: BTreeMap<String, Option<f64>>,
    curve: Vec<Point>,
}

#[derive(Serialize, Deserialize, ToSchema)]
struct Point {
    bytes: u64,
    miss_ratio: f64,
}

/// Returns the miss-ratio curve: the predicted hit ratio at other memory sizes, by default on this node.
#[utoipa::path(get, path = "/api/stores/{store}/mrc")]
pub async fn get(context: Context<NodeQuery>) -> Result<Json<MissRatios>, Problem> {
    let NodeQuery { node } = context.query()?;
    let store = context.store(None)?;
    // The command checks the permissions and counts the request.
    context.runner(store).run([b"MRC"]).await?;
    let curve = Curve { store: store.name() };
    let node = node.as_ref().unwrap_or(&context.state.node);
    survey::ask_one(&context.state, curve, node).await.map(Json)
}

/// Reads a node's curve for a store.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Curve {
    store: String,
}

impl Query for Curve {
    const NAME: &'static str = "miss-ratio-curve";
    type Source = HttpState;
    type Reply = MissRatios;

    fn answer(&self, state: &HttpState) -> Result<Self::Reply, String> {
        let store = state.registry.find(self.store.as_bytes()).ok_or("does not have the store")?;
        let prediction = state.registry.prediction(store).ok_or("miss-ratio curves are disabled")?;
        Ok(MissRatios {
            store: self.store.clone(),
            basis: prediction.basis.word().to_owned(),
            bytes: prediction.bytes,
            lookups: prediction.curve.lookups_ever,
            sampled_keys: prediction.curve.sampled_keys,
            sampling_ratio: prediction.curve.sampling_ratio,
            seconds: prediction.curve.ticks,
            half_life_seconds: HALF_LIFE_TICKS,
            hit_ratios: SIZES.map(|(size, halves)| (size.to_owned(), prediction.hit_ratio(halves))).into(),
            curve: prediction.points().map(|(bytes, miss_ratio)| Point { bytes, miss_ratio }).collect(),
        })
    }
}
