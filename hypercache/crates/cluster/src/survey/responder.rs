//! Answers the queries of other nodes.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use serde_json::value::RawValue;

use crate::NodeId;
use crate::peers::{Answer, Request, RespondShared};
use crate::refusal::{OLDER_VERSION, Reason, Refusal};
use crate::survey::{Query, run_blocking};

type Handler = Arc<dyn Fn(&RawValue) -> Result<Bytes, String> + Send + Sync>;

/// The queries that this node answers, by name.
#[derive(Default)]
pub struct Responder(BTreeMap<&'static str, Handler>);

impl Responder {
    /// Adds a query. The reference to its source is weak, because a source may own the cluster that owns this
    /// responder.
    #[must_use]
    pub fn with<Q: Query>(mut self, source: &Arc<Q::Source>) -> Self {
        let source = Arc::downgrade(source);
        let handler = move |body: &RawValue| {
            let query: Q = serde_json::from_str(body.get()).map_err(invalid)?;
            let source = source.upgrade().ok_or("shutting down")?;
            query.encode_answer(&source)
        };
        let previous = self.0.insert(Q::NAME, Arc::new(handler));
        assert!(previous.is_none(), "two queries are named {}", Q::NAME);
        self
    }

    fn find(&self, body: &[u8]) -> Result<(Handler, Box<RawValue>), Refusal> {
        let (name, query): (&str, _) = serde_json::from_slice(body).map_err(invalid)?;
        let handler = self.0.get(name).ok_or_else(|| Refusal::new(Reason::Unsupported, OLDER_VERSION))?;
        Ok((Arc::clone(handler), query))
    }
}

fn invalid(error: serde_json::Error) -> String {
    format!("invalid query: {error}")
}

impl RespondShared for Responder {
    fn respond(self: Arc<Self>, _: NodeId, request: Request) -> Answer<Refusal> {
        let found = self.find(&request.body);
        Box::pin(async move {
            let (handler, query) = found?;
            Ok(run_blocking(move || handler(&query)).await?)
        })
    }
}
