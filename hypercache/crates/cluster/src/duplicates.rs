//! Looks for another process with this node's ID, and stops this one if the other is the established one.

use std::ops::ControlFlow::{self, Break, Continue};
use std::sync::Arc;
use std::time::Duration;

use hypercache_telemetry::Event;
use hypercache_telemetry::events::cluster::{AddressChanged, DuplicateFound};
use tokio::time::{Instant, sleep};

use crate::Shared;
use crate::admission::{self, Evidence, Reason, Verdict};
use crate::claim::Claim;
use crate::gossip::Gossip;
use crate::wire::Occupant;

/// How long a node at a new address listens to gossip before it takes part, if all seeds answer and if some do not.
const LISTEN: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(4)];
/// The interval between two checks meanwhile.
const LISTEN_INTERVAL: Duration = Duration::from_millis(200);
/// The interval between later checks.
const WATCH_INTERVAL: Duration = Duration::from_secs(1);

const MOVED: &str = "the node takes its old place unless its seeds know another running process with its ID. It contacts \
    only the nodes that it finds through cluster.seeds, and needs a majority of the voters among them";

impl Shared {
    /// Returns whether this process may take part in the cluster. A node at its recorded address only checks that the
    /// address leads to it, which it does not on a cloned machine.
    pub(super) async fn rule_out_duplicates(&self, gossip: &Gossip) -> bool {
        let own = gossip.claim();
        if own.lineage.is_some() && self.compare(gossip, vec![own.clone()], false).await.is_break() {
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
            // The failure detector has too few samples yet, so every process that gossip remembers is probed.
            match self.compare(gossip, twins(gossip, false).await, true).await {
                Break(()) => return false,
                Continue(Some(reason)) => {
                    AddressChanged { address: &own.rpc.to_string(), message: &reason.to_string() }.emit();
                }
                Continue(None) if has_listened => return true,
                Continue(None) => {}
            }
        }
    }

    /// Runs until this process has to exit.
    pub(super) async fn watch_for_duplicates(self: Arc<Self>, gossip: Arc<Gossip>, started_moved: bool) {
        sleep(WATCH_INTERVAL).await;
        while self.compare(&gossip, twins(&gossip, true).await, started_moved).await.is_continue() {
            sleep(WATCH_INTERVAL).await;
        }
    }

    /// Judges this process beside others with its ID. Makes it exit, or continues with any reason to wait.
    async fn compare(
        &self,
        gossip: &Gossip,
        twins: Vec<Claim>,
        started_moved: bool,
    ) -> ControlFlow<(), Option<Reason>> {
        let own = &gossip.judge();
        let mut probed = Vec::new();
        let mut wait = None;
        for other in &twins {
            let verdict =
                |occupant| admission::decide(Evidence::Twin { own, other, started_moved, occupant });
            // Gossip takes seconds to notice that a process has ended. A probe can be slow too, so it is made only if
            // it matters.
            if verdict(Occupant::Duplicate) == Verdict::Admit || probed.contains(&&other.rpc) {
                continue;
            }
            probed.push(&other.rpc);
            match verdict(self.wire.probe(&other.rpc).await) {
                Verdict::Admit => {}
                Verdict::Wait(reason) => wait = Some(reason),
                Verdict::Refuse(reason) => {
                    DuplicateFound { address: &other.rpc.to_string(), message: &reason.to_string() }.emit();
                    self.founder.exit_with(&reason);
                    return Break(());
                }
            }
        }
        Continue(wait)
    }
}

async fn twins(gossip: &Gossip, only_live: bool) -> Vec<Claim> {
    gossip.other_processes(gossip.id(), only_live).await.into_iter().map(|other| other.claim).collect()
}
