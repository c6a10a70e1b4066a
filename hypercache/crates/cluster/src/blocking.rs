//! Metadata changes for callers outside the async runtime. Each method blocks its thread.

use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::Cluster;
use crate::metadata::shared::settings::Edit;
use crate::metadata::{Change, ClusterMetadata, Refused};
use crate::raft::ProposeError;

impl Cluster {
    /// Like `decide`, then waits until every reachable node has applied the change.
    pub fn change(&self, change: Change, within: Duration) -> Result<u64, ProposeError> {
        let version = self.block_on(self.decide(change, within)).unwrap_or(Err(ProposeError::NoLeader))?;
        self.await_members(version, within);
        Ok(version)
    }

    /// Replaces a cluster-wide setting atomically, unless `update` returns none. `update` is called again if another
    /// change comes first. Returns the new revision of the settings.
    pub fn update_setting(
        &self,
        name: &str,
        within: Duration,
        mut update: impl FnMut(&ClusterMetadata) -> Option<String>,
    ) -> Result<Option<u64>, ProposeError> {
        let deadline = Instant::now() + within;
        loop {
            let metadata = self.metadata();
            let Some(value) = update(&metadata) else { return Ok(None) };
            let (values, revision) =
                ([(name.to_owned(), Some(value))].into(), metadata.shared.settings.revision);
            let edit = Edit::new(self.me(), Some(revision), values);
            match self.change(Change::Configure(edit), within) {
                Err(ProposeError::Refused(Refused::Superseded)) if Instant::now() < deadline => {
                    std::thread::sleep(Duration::from_millis(10));
                }
                outcome => return outcome.map(|_| Some(revision + 1)),
            }
        }
    }

    /// Waits until every reachable node has applied a version of the metadata. A slow node applies it later; see
    /// `next_awaited_version`.
    pub fn await_members(&self, version: u64, within: Duration) {
        let shared = Arc::clone(&self.shared);
        self.block_on(async move {
            drop(tokio::time::timeout(within, shared.await_applied_on_all(version, within)).await);
        });
    }

    /// Runs a future on the cluster's runtime. Returns none if that has stopped.
    fn block_on<T: Send + 'static>(&self, future: impl Future<Output = T> + Send + 'static) -> Option<T> {
        let (sender, result) = std::sync::mpsc::sync_channel(1);
        self.runtime.lock().as_ref()?.spawn(async move { drop(sender.send(future.await)) });
        result.recv().ok()
    }
}
