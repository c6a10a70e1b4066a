//! The two threads that record the history. One samples and evaluates, and the other waits for the disk.

use std::sync::{Arc, mpsc};
use std::time::Duration;

use hypercache_diagnosis::Diagnoser;
use hypercache_system::{allocator, background};
use tokio::sync::oneshot;

use crate::{NodeError, stoppable};

/// The writes that may wait for a slow disk.
const JOBS_MAX: usize = 4;
/// How long a stopping node waits for the last write.
const STOP_TIMEOUT: Duration = Duration::from_secs(1);

/// Dropping it also requests the stop, but does not wait.
pub struct HistoryThreads {
    stop: oneshot::Sender<()>,
    ended: oneshot::Receiver<()>,
}

impl HistoryThreads {
    pub fn start(diagnoser: &Arc<Diagnoser>) -> Result<Self, NodeError> {
        let (jobs, queued) = mpsc::sync_channel(JOBS_MAX);
        let ((stop, stopped), (end, ended)) = (oneshot::channel(), oneshot::channel::<()>());
        // Its own runtime keeps decoding the nodes' evidence away from the threads that serve clients.
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_time()
            .thread_name("history")
            .on_thread_start(allocator::disable_thread_cache)
            .build();
        let (runtime, recording) = (runtime.map_err(NodeError::Thread)?, Arc::clone(diagnoser).record(jobs));
        let record = move || {
            allocator::disable_thread_cache();
            runtime.block_on(async {
                tokio::select! {
                    () = recording => {}
                    _ = stopped => {}
                }
            });
            runtime.shutdown_background();
        };
        stoppable::spawn("history", Box::new(record))?;
        let diagnoser = Arc::clone(diagnoser);
        let persist = move || {
            allocator::disable_thread_cache();
            diagnoser.persist(&queued);
            drop((diagnoser, end));
        };
        background::spawn("history-file", persist).map_err(NodeError::Thread)?;
        Ok(Self { stop, ended })
    }

    /// Requests the stop immediately. The future waits for the last write, unless the disk is stalled.
    pub fn stop(self) -> impl Future<Output = ()> {
        drop(self.stop);
        let ended = tokio::time::timeout(STOP_TIMEOUT, self.ended);
        async { drop(ended.await) }
    }
}
