//! `FILTER INFO`.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

#[derive(Serialize, Deserialize, ToSchema)]
pub struct KeyFilter {
    pub items: u64,
    pub slots: u64,
    pub bytes: u64,
    pub fingerprint_bits: u64,
    pub negatives: u64,
    pub true_positives: u64,
    pub false_positives: u64,
    pub moves: u64,
    pub splits: u64,
    pub joins: u64,
    pub segments_built: u64,
    pub segments_unbuilt: u64,
    pub segments_overflown: u64,
    pub built: f64,
    pub wanted_rate: f64,
    pub expected_rate: f64,
    /// Null until the first lookup of a missing key.
    pub measured_rate: Option<f64>,
}
