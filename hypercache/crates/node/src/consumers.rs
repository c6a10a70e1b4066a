//! The first phase of a shutdown for the clients of job queues.
//!
//! Workers such as Celery's and RQ's take a job with a blocking command, and then record it with further commands. If all
//! connections closed together, a job that had just been delivered would be neither queued nor recorded.

use std::time::{Duration, Instant};

use hypercache_admin::NodeState;
use hypercache_command::table::table;
use hypercache_session::parked::WITHDRAWN;
use hypercache_session::pause::is_consumer;
use hypercache_store::pause_points::Point;

/// How long a worker has to record its last job.
const GRACE: Duration = Duration::from_secs(1);
/// How often the search for blocked clients is repeated, because a blocking command may have been in flight.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Closes each connection that waits for an element or sends a blocking command that consumes one. Serves the other
/// connections for up to `GRACE`. Returns immediately if no client has used such a command.
pub async fn stop(state: &NodeState) {
    state.pause.refuse_consumers();
    let has_served = state.telemetry.meters().called().keys().any(|id| is_consumer(table().all()[*id].spec));
    if !end_waits(state) && !has_served {
        return;
    }
    state.registry.pause_task_at(Point::ConsumersRefused).await;
    let end = Instant::now() + GRACE.min(state.config.network.shutdown_timeout);
    while Instant::now() < end {
        tokio::time::sleep(POLL_INTERVAL).await;
        end_waits(state);
    }
}

/// Returns whether a client was waiting for an element.
fn end_waits(state: &NodeState) -> bool {
    let parked = state.clients.in_any_order().into_iter().filter_map(|client| client.parked());
    let consumers: Vec<_> = parked.filter(|parked| is_consumer(parked.command.spec)).collect();
    for parked in &consumers {
        parked.refuse(&WITHDRAWN);
    }
    !consumers.is_empty()
}
