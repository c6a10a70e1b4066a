//! Stops a node. A script's writes cannot be undone, so a script that has written either finishes, or the process exits
//! before any of its writes is persisted or replicated.

use std::sync::Arc;
use std::time::{Duration, Instant};

use hypercache_admin::NodeState;
use hypercache_command_script::Running;
use hypercache_persistence::durability::ShutdownSnapshots;
use hypercache_server_resp::worker::Worker;
use hypercache_telemetry::events::lifecycle::{NodeStopped, NodeStopping};
use hypercache_telemetry::events::script::{ScriptAbandoned, ScriptAwaited};
use hypercache_telemetry::{Event, nanoseconds, operation};

use crate::stoppable::{StoppableThread, run_blocking};
use crate::{Node, consumers};

/// How long a stopping node waits for the commands that other nodes have forwarded to it.
const FORWARDED_DRAIN_TIMEOUT: Duration = Duration::from_secs(5);
/// A stopping node kills or abandons a script that has run for this long, or has exceeded the busy threshold.
const SCRIPT_GRACE: Duration = Duration::from_secs(5);
/// A script that has run for this long delays a handover, which needs its locks.
const SCRIPT_BLOCKS_AFTER: Duration = Duration::from_millis(100);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// A node whose threads cannot be stopped, because a script still holds its locks.
pub struct Abandoned(Arc<NodeState>);

impl Abandoned {
    /// Flushes the WAL, which has nothing of the script yet. The process must exit next, because later writes are not
    /// persisted.
    pub fn close_wal(self) -> Result<(), String> {
        self.0.durability.storage().map_or(Ok(()), |storage| storage.close_wal())
    }
}

impl Node {
    /// Shuts down gracefully: accepts no new clients, and lets in-flight requests finish. Returns the node if
    /// `SHUTDOWN NOSAVE` arrives during a long script that has written.
    pub async fn stop(self, reason: &str) -> Option<Abandoned> {
        let (state, stopping) = (Arc::clone(&self.state), self.stopping.clone());
        let mut in_order = Box::pin(self.stop_in_order(reason));
        tokio::select! {
            biased;
            () = &mut in_order => None,
            () = watch_scripts(&state) => {
                stopping.send_replace(true);
                // Dropping a half-stopped node could panic, or wait for the script.
                std::mem::forget(in_order);
                Some(Abandoned(state))
            }
        }
    }

    async fn stop_in_order(self, reason: &str) {
        let began = Instant::now();
        NodeStopping { reason, connections: self.state.clients.len() }.emit();
        let running = operation::NODE_STOP.start();
        // Stop the history first, or it would record the node's own shutdown as a failure.
        let history = self.history.stop();
        let backups = self.backups.stop();
        if let Some(replication) = &self.replication {
            replication.announce_stop().await;
        }
        let scripts = &self.state.scripting.running;
        // Meanwhile clients are served, and one of them may send `SHUTDOWN NOSAVE`.
        wait_for_script(scripts).await;
        let bulk_jobs = Arc::clone(&self.state.bulk_jobs);
        run_blocking(move || bulk_jobs.stop()).await;
        run_blocking(move || self.follower.stop()).await;
        if let Some(replication) = &self.replication {
            // Hand over the partitions while clients are still served.
            replication
                .hand_over_all(|| scripts.elapsed().is_some_and(|time| time > SCRIPT_BLOCKS_AFTER))
                .await;
            replication.await_other_stops().await;
            wait_for_script(scripts).await;
        }
        consumers::stop(&self.state).await;
        self.stopping.send_replace(true);
        let workers = self.resp.await.unwrap_or_default();
        run_blocking(move || workers.into_iter().for_each(Worker::join)).await;
        if let Some(http) = self.http {
            drop(http.await);
        }
        // In-flight commands, local or forwarded, may need the cluster to finish.
        if let Some(handler) = &self.handler {
            handler.close(FORWARDED_DRAIN_TIMEOUT).await;
        }
        // The scripts that are still queued have lost their clients.
        scripts.close();
        wait_for_script(scripts).await;
        if let Some(replication) = &self.replication {
            replication.await_stopping_leaders().await;
        }
        if let Some(cluster) = &self.state.cluster {
            cluster.stop().await;
        }
        if let Some(handler) = self.handler {
            run_blocking(move || handler.stop(FORWARDED_DRAIN_TIMEOUT)).await;
        }
        if let Some(file) = self.state.rdb_file.get().cloned() {
            // The last save must not wait for a backup or a Redis replica.
            self.state.registry.captures.close();
            let state = Arc::clone(&self.state);
            run_blocking(move || file.stop(&state)).await;
        }
        self.housekeeping.abort();
        self.maintenance.into_iter().for_each(StoppableThread::stop);
        self.evictor.stop();
        let positions = self.replication.map(|replication| {
            replication.stop();
            replication.seal()
        });
        // Storage stops last, when nothing writes any more.
        self.storage.stop(positions.unwrap_or_default());
        history.await;
        backups.await;
        running.succeed();
        NodeStopped { duration_ns: nanoseconds(began.elapsed()), connections_cut: self.state.clients.len() }
            .emit();
    }
}

/// Kills the long scripts that have not written. Returns when a script that has written must be abandoned.
async fn watch_scripts(state: &NodeState) {
    let mut reported = None;
    loop {
        let grace = state.registry.script_gate.overdue().map_or(SCRIPT_GRACE, |_| Duration::ZERO);
        if let Some((name, began)) = state.scripting.running.kill_after(grace) {
            let (script, duration_ns) = (name.as_str(), nanoseconds(began.elapsed()));
            if state.durability.ending() == ShutdownSnapshots::Nothing {
                ScriptAbandoned { script, duration_ns }.emit();
                return;
            }
            if reported.replace(began) != Some(began) {
                ScriptAwaited { script, duration_ns }.emit();
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Waits until the script that is running now has ended.
async fn wait_for_script(scripts: &Running) {
    let began = Instant::now();
    let is_running = || {
        let waited = began.elapsed();
        scripts.elapsed().is_some_and(|time| time >= waited)
    };
    while is_running() {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
