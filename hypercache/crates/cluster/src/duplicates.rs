//! Looks for another process with this node's ID, and stops this one if the other is the established one.

use std::sync::Arc;
use std::time::Duration;

use hypercache_telemetry::Event;
use hypercache_telemetry::events::cluster::{AddressChanged, DuplicateFound};
use tokio::time::{Instant, sleep};

use crate::Shared;
use crate::claim::Claim;
use crate::gossip::Gossip;
use crate::map::Endpoint;
use crate::wire::Occupant;

/// How long a node at a new address listens to gossip before it takes part, if all seeds answer and if some do not.
const LISTEN: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(4)];
/// The interval between two checks meanwhile.
const LISTEN_INTERVAL: Duration = Duration::from_millis(200);
/// The interval between later checks.
const WATCH_INTERVAL: Duration = Duration::from_secs(1);

const ADVICE: &str = "To start this one as a new node, give it an empty data directory, its own node.id and its own \
    addresses. To start a new cluster from copies, give them their own addresses, and cluster.seeds that name only each \
    other; if fewer than a majority of the nodes were copied, run `hypercache cluster force-quorum` on one copy first. \
    To replace the other process with this one, stop the other first";

const MOVED: &str = "the node takes its old place unless its seeds know another running process with its ID. It contacts \
    only the nodes that it finds through cluster.seeds, and needs a majority of the voters among them";

impl Shared {
    /// Returns whether this process may take part in the cluster. A node at its recorded address only checks that the
    /// address leads to it, which it does not on a cloned machine.
    pub(super) async fn rule_out_duplicates(&self, gossip: &Gossip) -> bool {
        let own = gossip.claim();
        if own.lineage.is_some() && self.wire.probe(&own.rpc).await == Occupant::Duplicate {
            self.exit_for(&own.rpc);
            return false;
        }
        if !own.is_moved {
            return true;
        }
        AddressChanged { address: &own.rpc.to_string(), message: MOVED }.emit();
        let began = Instant::now();
        loop {
            gossip.contact_seeds();
            sleep(LISTEN_INTERVAL).await;
            let has_listened = began.elapsed() >= LISTEN[usize::from(!gossip.seeds().have_all_replied())];
            let mut is_stalled = false;
            // The failure detector has too few samples yet, so every process that gossip remembers is probed.
            for address in rivals(gossip, &own, true, false).await {
                match self.wire.probe(&address).await {
                    Occupant::Duplicate => {
                        self.exit_for(&address);
                        return false;
                    }
                    Occupant::Stalled => is_stalled = true,
                    Occupant::None => {}
                }
            }
            if is_stalled {
                let message = "waiting, because the node's previous process accepts connections but does not answer; \
                    stop that process if this one is to replace it";
                AddressChanged { address: &own.rpc.to_string(), message }.emit();
            } else if has_listened {
                return true;
            }
        }
    }

    /// Runs until this process has to exit.
    pub(super) async fn watch_for_duplicates(self: Arc<Self>, gossip: Arc<Gossip>, started_moved: bool) {
        loop {
            sleep(WATCH_INTERVAL).await;
            for address in rivals(&gossip, &gossip.claim(), started_moved, true).await {
                // Gossip takes seconds to notice that a process has ended.
                if self.wire.probe(&address).await == Occupant::Duplicate {
                    return self.exit_for(&address);
                }
            }
        }
    }

    fn exit_for(&self, address: &Endpoint) {
        let message = format!(
            "another process with this node's ID is running at {address}, so one data directory is a copy of the other. \
             {ADVICE}"
        );
        DuplicateFound { address: &address.to_string(), message: &message }.emit();
        self.founder.exit_with(message);
    }
}

/// The addresses of the processes with this node's ID that would take precedence.
async fn rivals(gossip: &Gossip, own: &Claim, started_moved: bool, only_live: bool) -> Vec<Endpoint> {
    let (seeded, mut addresses) = (gossip.seeded_lineages(), Vec::new());
    for other in gossip.other_processes(gossip.id(), only_live).await {
        let other = other.claim;
        // Of two processes that advertise one address, the probe finds the one that has it.
        let is_rival = other.rpc == own.rpc || own.yields_to(&other, started_moved, &seeded);
        if is_rival && !addresses.contains(&other.rpc) {
            addresses.push(other.rpc);
        }
    }
    addresses
}
