//! Takes a node out of service while it cannot apply a change that a client is about to see acknowledged.
//!
//! The command that makes a change waits at least 3 seconds for each live node. A node that is merely busy, as with a
//! script, stays in service: refusing clients would also refuse `SCRIPT KILL`.

use std::sync::Arc;
use std::time::Duration;

use hypercache_admin::NodeState;
use hypercache_admin::shared_state::PROPOSAL_TIMEOUT;
use hypercache_cluster::Cluster;
use hypercache_telemetry::Event;
use hypercache_telemetry::events::security::SharedStateFailed;
use tokio::time::{Instant, sleep, timeout};

use crate::membership::shared_state::{POLL_INTERVAL, RETRY_INTERVAL, catch_up, directory, write};

/// How long a change may take before the disk is tested.
const PROBE_DELAY: Duration = Duration::from_millis(500);
/// How long that test, or the Raft entry, may take.
const STALL_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a node only holds requests, before it also gives up its lease.
const LEASE_GRACE: Duration = Duration::from_secs(1);
const PROBE_FILE: &str = "probe";

/// Runs for as long as the node does. Its data must be loaded.
pub(super) async fn guard(state: Arc<NodeState>, cluster: Arc<Cluster>) {
    let gate = state.authenticator.catch_up();
    loop {
        let version = cluster.next_awaited_version().await;
        tokio::select! {
            biased;
            () = cluster.await_applied(version) => continue,
            () = entry_overdue(&cluster, version) => {}
            () = disk_failure(&state) => {}
        }
        gate.fall_behind();
        let mut recovery = Box::pin(recover(&state, &cluster));
        if timeout(LEASE_GRACE, &mut recovery).await.is_err() {
            let message = "this node cannot apply a cluster-wide change and refuses clients; check its disk";
            SharedStateFailed { message }.emit();
            cluster.pause_lease(true);
            recovery.await;
            cluster.pause_lease(false);
        }
        let version = cluster.metadata_updates().borrow().version;
        drop(timeout(PROPOSAL_TIMEOUT, cluster.await_applied(version)).await);
        gate.end(&gate.metadata);
    }
}

/// Returns only if Raft does not deliver a version in time. No command waits for a node without a lease.
async fn entry_overdue(cluster: &Cluster, version: u64) {
    let deadline = Instant::now() + STALL_TIMEOUT;
    while cluster.metadata_updates().borrow().version < version {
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
        if timeout(STALL_TIMEOUT, can_write(state)).await != Ok(true) {
            return;
        }
    }
}

/// Waits until the disk works and the node has the current metadata.
async fn recover(state: &Arc<NodeState>, cluster: &Cluster) {
    while !can_write(state).await {
        sleep(RETRY_INTERVAL).await;
    }
    catch_up(cluster).await;
}

async fn can_write(state: &Arc<NodeState>) -> bool {
    let state = Arc::clone(state);
    let probe = tokio::task::spawn_blocking(move || {
        let written = write(&state, PROBE_FILE, b"\n");
        drop(std::fs::remove_file(directory(&state).join(PROBE_FILE)));
        written.is_ok()
    });
    probe.await.unwrap_or(false)
}
