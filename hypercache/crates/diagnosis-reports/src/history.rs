//! `/api/history`.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

#[derive(Serialize, Deserialize, ToSchema)]
pub struct History {
    pub from: u64,
    pub to: u64,
    pub step_seconds: u64,
    pub times: Vec<u64>,
    pub series: Vec<Series>,
}

#[derive(Serialize, Deserialize, ToSchema)]
pub struct Series {
    pub name: String,
    pub unit: Unit,
    pub store: Option<String>,
    pub subject: Option<String>,
    /// One for each time. Null where no node has a sample.
    pub values: Vec<Option<f64>>,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Unit {
    PerSecond,
    Count,
    Cores,
    Seconds,
    SecondsPerSecond,
    Bytes,
    BytesPerSecond,
}
