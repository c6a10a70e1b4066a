//! Takes a node out of service while it cannot apply a change that a client is about to see acknowledged.
//!
//! The command that makes a change waits at least 3 seconds for each live node. A node that is merely busy, as with a
//! script, stays in service: refusing clients would also refuse `SCRIPT KILL`.

use std::sync::Arc;
use std::time::Duration;

use hypercache_admin::NodeState;
use hypercache_admin::shared_state::PROPOSAL_TIMEOUT;
use hypercache_base::human;
use hypercache_cluster::Cluster;
use hypercache_system::os::{SchedulerStats, ThreadId};
use hypercache_telemetry::Event;
use hypercache_telemetry::events::security::SharedStateFailed;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout};

use crate::membership::shared_state::{POLL_INTERVAL, RETRY_INTERVAL, catch_up, directory, write};

/// How long a change may take before the disk is tested.
const PROBE_DELAY: Duration = Duration::from_millis(500);
/// How long that test, or the Raft entry, may take.
const STALL_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a node only holds requests, before it also gives up its lease.
const LEASE_GRACE: Duration = Duration::from_secs(1);
const PROBE_FILE: &str = "probe";
/// A thread that has waited this many seconds for a CPU during one change is short of CPU time.
const CPU_WAIT_SECONDS_MAX: f64 = 0.5;

/// Runs for as long as the node does. Its data must be loaded.
pub(super) async fn guard(state: Arc<NodeState>, cluster: Arc<Cluster>) {
    let gate = &state.authenticator.catch_up;
    loop {
        let version = cluster.next_awaited_version().await;
        let cpu_wait = CpuWait::begin();
        tokio::select! {
            biased;
            () = cluster.await_applied(version) => continue,
            () = entry_overdue(&cluster, version) => {}
            () = disk_failure(&state) => {}
        }
        gate.fall_behind();
        let probe = Mutex::new(None);
        let mut recovery = Box::pin(recover(&state, &cluster, &probe));
        if timeout(LEASE_GRACE, &mut recovery).await.is_err() {
            let message = &explain(probe.lock().as_ref(), cpu_wait.map_or(0.0, |it| it.seconds()));
            SharedStateFailed { message }.emit();
            cluster.pause_lease(true);
            recovery.await;
            cluster.pause_lease(false);
        }
        let version = cluster.metadata().version;
        drop(timeout(PROPOSAL_TIMEOUT, cluster.await_applied(version)).await);
        gate.end(&gate.metadata);
    }
}

/// Returns only if Raft does not deliver a version in time. No command waits for a node without a lease.
async fn entry_overdue(cluster: &Cluster, version: u64) {
    let deadline = Instant::now() + STALL_TIMEOUT;
    while cluster.metadata().version < version {
        if Instant::now() >= deadline || cluster.view().lease_left().is_zero() {
            return;
        }
        sleep(POLL_INTERVAL).await;
    }
    std::future::pending().await
}

/// Returns only if the disk fails or stalls.
async fn disk_failure(state: &Arc<NodeState>) {
    loop {
        sleep(PROBE_DELAY).await;
        if timeout(STALL_TIMEOUT, test_disk(state)).await != Ok(Ok(())) {
            return;
        }
    }
}

/// Waits until the disk works and the node has the current metadata. `probe` gets the result of each disk test.
async fn recover(state: &Arc<NodeState>, cluster: &Cluster, probe: &Mutex<Option<Result<(), String>>>) {
    loop {
        let result = test_disk(state).await;
        if probe.lock().insert(result).is_ok() {
            break;
        }
        sleep(RETRY_INTERVAL).await;
    }
    catch_up(cluster).await;
}

async fn test_disk(state: &Arc<NodeState>) -> Result<(), String> {
    let state = Arc::clone(state);
    let probe = tokio::task::spawn_blocking(move || {
        let written = write(&state, PROBE_FILE, b"\n");
        drop(std::fs::remove_file(directory(&state).join(PROBE_FILE)));
        written
    });
    probe.await.unwrap_or_else(|error| Err(error.to_string()))
}

/// Measures how long the current thread waits for a CPU.
struct CpuWait {
    stats: SchedulerStats,
    seconds_before: f64,
}

impl CpuWait {
    /// Returns `None` if the system does not report it.
    fn begin() -> Option<Self> {
        let stats = SchedulerStats::open(ThreadId::current())?;
        Some(Self { seconds_before: stats.seconds()?.1, stats })
    }

    fn seconds(&self) -> f64 {
        self.stats.seconds().map_or(0.0, |(_, waited)| waited - self.seconds_before)
    }
}

/// Says what the node has observed. `probe` is the latest result of a disk test, if one has ended.
fn explain(probe: Option<&Result<(), String>>, cpu_wait_seconds: f64) -> String {
    let observed = match probe {
        Some(Err(error)) => {
            return format!("it refuses clients, because it cannot write to its disk: {error}");
        }
        Some(Ok(())) => "its disk accepts writes, but it has not caught up with a Raft quorum",
        None => "a test write to its disk has not finished",
    };
    if cpu_wait_seconds < CPU_WAIT_SECONDS_MAX {
        return format!("it refuses clients; {observed}");
    }
    let waited = human::duration(cpu_wait_seconds);
    format!("it refuses clients and is short of CPU time (a thread waited {waited} for a CPU); {observed}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_observed_cause_is_reported() {
        let full = explain(Some(&Err("No space left on device".to_owned())), 2.0);
        assert!(full.ends_with("cannot write to its disk: No space left on device"), "{full}");
        let starved = explain(Some(&Ok(())), 1.8);
        assert!(
            starved.contains("waited 1.8 s for a CPU") && starved.contains("disk accepts writes"),
            "{starved}"
        );
        assert_eq!(explain(None, 0.01), "it refuses clients; a test write to its disk has not finished");
    }
}
