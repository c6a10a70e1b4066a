//! Which nodes of a cluster a report covers.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// It is empty on a standalone node.
#[derive(Default, Serialize, Deserialize, ToSchema)]
pub struct Coverage {
    /// In a cluster, the nodes that replied.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub nodes: Option<Vec<String>>,
    /// In a cluster, the nodes that did not reply.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub missing_nodes: Option<Vec<MissingNode>>,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct MissingNode {
    pub node: String,
    pub reason: String,
}

impl Coverage {
    pub fn missing(&self) -> &[MissingNode] {
        self.missing_nodes.as_deref().unwrap_or_default()
    }
}
