//! Each connection takes a descriptor, and the system lets a process have only so many.

use crate::admin::NodeState;
use crate::background;
use crate::cluster::wire::OWN_LINES_MAX;
use crate::telemetry::Event;
use crate::telemetry::events::config::ConfigWarned;

/// Descriptors that are kept for files, listeners, the sender of spans and the runtimes that are always there.
const OWN: u64 = 32;
/// Descriptors that each thread for connections takes for itself: what it waits with, what wakes it, and what tells how it fares.
const OF_THREAD: u64 = 5;
/// Descriptors of a thread that answers other nodes: what it waits with, and what wakes it.
const OF_HOST: u64 = 4;
/// Descriptors for each other node, beside the lines of the threads for connections: six further lines each way, and the threads for its entries and copies.
const OF_PEER: u64 = 12 + 2 * OF_HOST;
/// Descriptors that are kept for HTTP, so that a node whose clients take all places can still be looked at.
const HTTP: u64 = 32;

/// Lets no more clients in than there are descriptors for, has room made for theirs, and tells where that is less than was configured.
pub fn limit_connections(state: &NodeState, descriptors: Option<u64>) {
    let Some(descriptors) = descriptors else { return };
    let network = &state.config.network;
    let peers = state.router.is_some().then(|| state.config.cluster.expect.saturating_sub(1));
    let ceiling = connections(descriptors, network.io_threads, peers);
    state.settings.limit_connections(ceiling);
    reserve(descriptors.saturating_sub(ceiling.saturating_sub(network.max_connections) as u64));
    if network.max_connections > ceiling {
        let message = format!(
            "is {}, but the open file limit is {descriptors}, which allows at most {ceiling} clients; \
             raise the limit (ulimit -n)",
            network.max_connections
        );
        ConfigWarned { name: "network.max_connections", message: &message }.emit();
    }
}

/// Has the system's table of descriptors made large enough for so many, up to 65,536, on a thread that nobody waits for.
///
/// Linux doubles it when it is full. In a process with threads it waits for a grace period of RCU then, and nobody is accepted for milliseconds.
fn reserve(descriptors: u64) {
    let last = u16::try_from(descriptors.saturating_sub(1)).unwrap_or(u16::MAX);
    // The table stays when the descriptor is closed. Where any of this is refused, the table grows later.
    let grow = move || drop(rustix::io::fcntl_dupfd_cloexec(std::io::stderr(), last.into()));
    drop(background::spawn("descriptors", grow));
}

/// Clients that so many descriptors are enough for; at least 1. `peers`: the other nodes, where it is one of a cluster.
fn connections(descriptors: u64, io_threads: usize, peers: Option<usize>) -> usize {
    let (threads, lines) = (io_threads as u64, io_threads.min(OWN_LINES_MAX) as u64);
    let of_cluster = peers.map_or(0, |peers| OF_HOST * threads + (OF_PEER + 2 * lines) * peers as u64);
    let kept = OWN + HTTP + OF_THREAD * threads + of_cluster;
    usize::try_from(descriptors.saturating_sub(kept)).unwrap_or(usize::MAX).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_the_node_needs_itself_is_kept() {
        assert_eq!(connections(1024, 4, None), 1024 - 32 - 32 - 20);
        assert_eq!(connections(1024, 4, Some(2)), 1024 - 32 - 32 - 20 - 16 - 2 * 28);
        assert_eq!(connections(10, 4, None), 1);
        assert_eq!(connections(u64::MAX, 1, None), (u64::MAX - 69) as usize);
    }
}
