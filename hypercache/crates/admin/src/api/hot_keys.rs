//! `/api/hotkeys`: a store's top keys by accesses, bytes transferred or size.

use axum::Json;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use hypercache_command::families::top_keys::{By, RankedKey, Ranking};
use hypercache_data::value::view::TYPE_NAMES;
use hypercache_diagnosis::top_keys::ranking;
use hypercache_diagnosis_workload::traffic::HALF_LIFE_SECONDS;
use hypercache_resp::OwnedArgs;
use hypercache_server_http::context::Context;
use hypercache_server_http::problem::Problem;
use hypercache_server_http::survey;
use hypercache_server_http::survey::Covered;
use hypercache_server_http::top_keys::ask;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

#[derive(Debug, Default, Deserialize, IntoParams)]
#[serde(deny_unknown_fields, default)]
pub struct HotKeysQuery {
    /// The store's name or database number. The user's starting store if omitted.
    store: Option<String>,
    /// The ranking: `count` (accesses, the default), `bytes` (transferred) or `size`.
    by: Option<String>,
    /// The maximum number of keys, from 1 to 64; per type when ranking by size. The default is 10.
    count: Option<u32>,
    /// The only node to ask. All nodes if omitted.
    node: Option<String>,
}

#[derive(Serialize, Deserialize, ToSchema)]
pub struct HotKeys {
    store: String,
    /// `count`, `bytes` or `size`.
    by: String,
    pub keys: Vec<HotKey>,
    #[serde(flatten)]
    sample: Option<Sample>,
}

#[derive(Serialize, Deserialize, ToSchema)]
struct Sample {
    /// The total over all keys.
    total: u64,
    half_life_seconds: u64,
    /// True if the figures come from a sample.
    estimated: bool,
}

#[derive(Serialize, Deserialize, ToSchema)]
pub struct HotKey {
    /// A string, or `{"base64": …}` if the key is not UTF-8.
    pub key: Bytes,
    #[serde(flatten)]
    pub amount: Amount,
}

#[derive(Serialize, Deserialize, ToSchema)]
#[serde(untagged)]
pub enum Bytes {
    Text(String),
    Binary { base64: String },
}

impl Bytes {
    pub fn of(bytes: &[u8]) -> Self {
        match str::from_utf8(bytes) {
            Ok(text) => Self::Text(text.to_owned()),
            Err(_) => Self::Binary { base64: BASE64_STANDARD.encode(bytes) },
        }
    }
}

#[derive(Serialize, Deserialize, ToSchema)]
#[serde(untagged)]
pub enum Amount {
    Count { count: u64, share: f64 },
    Bytes { bytes: u64, share: f64 },
    Size { r#type: String, size: u64 },
}

/// Returns the top keys by recent accesses or bytes transferred, or the largest keys of each type.
#[utoipa::path(get, path = "/api/hotkeys")]
pub async fn get(context: Context<HotKeysQuery>) -> Result<Json<Covered<HotKeys>>, Problem> {
    let query = context.query()?;
    let store = context.store(query.store.as_deref())?;
    let (by, count) = (query.by.as_deref().unwrap_or("count"), query.count.unwrap_or(10).to_string());
    let filter = query.node.iter().flat_map(|node| ["NODE", node]);
    let args = OwnedArgs::new(["HOTKEYS", "TOP", "BY", by, "COUNT", &count].into_iter().chain(filter));
    let (query, mut rankings) = ask(&context, store, &args).await?;
    let Ranking { total, keys } = ranking(&query, &mut rankings, &context.viewer());
    let key = |RankedKey { key, kind, amount }| {
        let share = amount as f64 / total.max(1) as f64;
        HotKey {
            key: Bytes::of(&key),
            amount: match query.by {
                By::Count => Amount::Count { count: amount, share },
                By::Bytes => Amount::Bytes { bytes: amount, share },
                By::Size => Amount::Size { r#type: TYPE_NAMES[kind].to_owned(), size: amount },
            },
        }
    };
    let report = HotKeys {
        by: query.by.word().to_owned(),
        keys: keys.into_iter().map(key).collect(),
        sample: (query.by != By::Size).then_some(Sample {
            total,
            half_life_seconds: HALF_LIFE_SECONDS,
            estimated: true,
        }),
        store: query.store,
    };
    Ok(Json(survey::covered(report, &context.state, &rankings)))
}
