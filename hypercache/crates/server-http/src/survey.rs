//! Runs a `survey::Query` for an HTTP request.

use std::sync::Arc;

use hypercache_cluster::survey::{Query, Scope, Survey, describe};
use hypercache_diagnosis::missing_nodes;
use hypercache_diagnosis_reports::coverage::Coverage;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::IntoParams;

use crate::HttpState;
use crate::openapi::schema::{Schema, merge};
use crate::problem::Problem;

/// The query string of a route whose only parameter selects a node.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[serde(deny_unknown_fields, default)]
pub struct NodeQuery {
    /// The name of the only node to ask.
    pub node: Option<String>,
}

/// Asks `node`, or else every node. The result has at least one reply.
pub async fn ask<Q: Query>(
    state: &HttpState,
    (query, source): (Q, &Arc<Q::Source>),
    node: Option<&str>,
) -> Result<Survey<Q::Reply>, Problem> {
    let scope = Scope::all(&state.node, state.cluster.as_deref()).filter(node);
    let scope = scope.map_err(|error| Problem::not_found("NO_SUCH_NODE", error.to_string()))?;
    let survey = scope.ask(query, Arc::clone(source)).await;
    if survey.replies.is_empty() {
        return Err(Problem::unavailable("NODE_MISSING", describe(&survey.missing)));
    }
    Ok(survey)
}

/// Asks one node.
pub async fn ask_one<Q: Query<Source = HttpState>>(
    state: &Arc<HttpState>,
    query: Q,
    node: &str,
) -> Result<Q::Reply, Problem> {
    Ok(ask(state, (query, state), Some(node)).await?.replies.swap_remove(0).1)
}

/// A report, with the nodes that it covers.
#[derive(Serialize)]
pub struct Covered<T> {
    #[serde(flatten)]
    pub report: T,
    #[serde(flatten)]
    pub coverage: Coverage,
}

impl<T: Schema> Schema for Covered<T> {
    fn named() -> (String, Value) {
        let (name, report) = T::named();
        (name, merge(report, &Coverage::named().1))
    }
}

pub fn covered<T, R>(report: T, state: &HttpState, survey: &Survey<R>) -> Covered<T> {
    let coverage = state.cluster.is_some().then(|| Coverage {
        nodes: Some(survey.replies.iter().map(|(node, _)| node.clone()).collect()),
        missing_nodes: Some(missing_nodes(&survey.missing)),
    });
    Covered { report, coverage: coverage.unwrap_or_default() }
}
