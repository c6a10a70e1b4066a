//! The thread that removes expired keys.

use std::sync::Arc;

use crate::admin::NodeState;
use crate::background;
use crate::clock::unix_millis;
use crate::node::NodeError;
use crate::store::sweep::Sweeper;
use crate::telemetry::nanoseconds;

/// The thread that removes expired keys.
pub struct SweepThread {
    stop: std::sync::mpsc::Sender<()>,
    thread: std::thread::JoinHandle<()>,
}

impl SweepThread {
    /// Starts it.
    ///
    /// # Errors
    /// The system has no thread.
    pub fn start(state: &NodeState) -> Result<Self, NodeError> {
        let (stop, stopped) = std::sync::mpsc::channel();
        let registry = Arc::clone(&state.registry);
        let listener = Arc::clone(&state.notifier);
        let attendant = Arc::new(super::parts::engine(state).map_err(NodeError::Thread)?);
        let (diagnostics, settings) = (Arc::clone(&state.diagnostics), Arc::clone(&state.settings));
        let mut sweeper = Sweeper::new(Arc::clone(&registry), state.telemetry.clone(), listener, attendant);
        let run = move || {
            let mut wait = registry.sweep_interval();
            // The sender's end is also an end: the node is gone then.
            while stopped.recv_timeout(wait) == Err(std::sync::mpsc::RecvTimeoutError::Timeout) {
                wait = registry.sweep_interval();
                if !settings.active_expire() {
                    continue;
                }
                let sweep = sweeper.sweep(unix_millis());
                diagnostics.sweeps.count(nanoseconds(sweep.worked), sweep.left);
                diagnostics.latency.sample("expire-cycle", nanoseconds(sweep.longest));
                if sweep.left {
                    wait = sweep.pause;
                }
            }
        };
        let thread = background::spawn("expiry", run).map_err(NodeError::Thread)?;
        Ok(Self { stop, thread })
    }

    /// Ends it, and waits for that.
    pub fn stop(self) {
        drop(self.stop);
        // A panic in there has been told by the hook.
        drop(self.thread.join());
    }
}
