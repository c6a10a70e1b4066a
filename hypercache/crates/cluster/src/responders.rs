//! Handlers for the requests that the cluster module answers itself.

use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::watch;

use crate::NodeId;
use crate::peers::{Answer, Request, Respond};
use crate::raft::RaftGroup;

/// Handles Raft messages.
pub(super) struct RaftHandler(pub(super) Arc<RaftGroup>);

impl Respond for RaftHandler {
    fn respond(&self, _: NodeId, request: Request) -> Answer<String> {
        let raft_group = Arc::clone(&self.0);
        Box::pin(async move { raft_group.read(&request.body).await })
    }
}

/// Replies once the local stores match the requested metadata version.
pub(super) struct AppliedHandler {
    pub(super) followed: watch::Receiver<u64>,
    pub(super) awaited: watch::Sender<u64>,
}

impl Respond for AppliedHandler {
    fn respond(&self, _: NodeId, request: Request) -> Answer<String> {
        let (mut followed, awaited) = (self.followed.clone(), self.awaited.clone());
        Box::pin(async move {
            let version = request
                .body
                .first_chunk()
                .copied()
                .map(u64::from_le_bytes)
                .ok_or("the request has no metadata version")?;
            if version > *followed.borrow() {
                awaited.send_modify(|awaited| *awaited = version.max(*awaited));
            }
            // The caller cancels the request when it times out.
            let seen = followed.wait_for(|seen| *seen >= version).await;
            seen.map(|_| Bytes::new()).map_err(|_| "the node is shutting down".to_owned())
        })
    }
}
