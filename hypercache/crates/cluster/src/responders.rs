//! Handlers for the requests that the cluster module answers itself.

use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::watch;

use crate::NodeId;
use crate::peers::Answer;
use crate::peers::Request;
use crate::peers::Respond;
use crate::raft::RaftGroup;

/// Reads letters about the consensus.
pub(super) struct Reader(pub(super) Arc<RaftGroup>);

impl Respond for Reader {
    fn respond(&self, _: NodeId, request: Request) -> Answer<String> {
        let meta = Arc::clone(&self.0);
        Box::pin(async move { meta.read(&request.body).await })
    }
}

/// Answers once the node's stores are as agreed in the version that is asked for.
pub(super) struct Followed(pub(super) watch::Receiver<u64>);

impl Respond for Followed {
    fn respond(&self, _: NodeId, request: Request) -> Answer<String> {
        let mut followed = self.0.clone();
        Box::pin(async move {
            let version = request
                .body
                .first_chunk()
                .copied()
                .map(u64::from_le_bytes)
                .ok_or("the request has no metadata version")?;
            // Who has asked gives it up when its time is over.
            let seen = followed.wait_for(|seen| *seen >= version).await;
            seen.map(|_| Bytes::new()).map_err(|_| "the node is shutting down".to_owned())
        })
    }
}
