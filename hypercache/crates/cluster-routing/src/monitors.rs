//! Lets `MONITOR` on any node show the commands of unsharded stores, whichever node runs them.
//!
//! A node that has a monitor asks all others for their lines, and repeats that until its last monitor has gone.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use hypercache_cluster::NodeId;
use hypercache_command::spec::{Run, SessionCommand};
use hypercache_command::{Command, Execution};
use hypercache_command_engine::profiler::Profiler;
use hypercache_resp::Args;
use hypercache_session::Session;
use hypercache_session::hold::Hold;
use hypercache_session::monitors::{Mirror, Origin};
use parking_lot::Mutex;

use crate::Router;
use crate::forward::remote_session::STAY_INTERVAL;
use crate::relay::Receipt;
use crate::routed::held;
use crate::unsharded::uses_store;

/// The relayed message `MONITOR node`, which asks for lines. The node's ID has 4 bytes, little-endian.
pub(super) const MONITOR: &[u8] = b"MONITOR";
/// The relayed message `MONITORED line`.
pub(super) const MONITORED: &[u8] = b"MONITORED";
/// A request for lines expires unless it is repeated.
const REQUEST_TTL: Duration = STAY_INTERVAL.saturating_mul(3);

/// The exchange of monitor lines with the other nodes.
#[derive(Debug, Default)]
pub(super) struct RemoteMonitors {
    profiler: OnceLock<Arc<Profiler>>,
    /// The nodes that want this node's lines, and when each has last asked.
    nodes: Mutex<BTreeMap<NodeId, Instant>>,
    /// When the other nodes have last confirmed a request for a new monitor.
    confirmed: Mutex<Option<Instant>>,
}

impl RemoteMonitors {
    /// Whether a client of any node monitors this one.
    pub(super) fn any(&self) -> bool {
        self.profiler.get().is_some_and(|profiler| profiler.monitors.any())
    }

    /// Applies a `MONITOR` or `MONITORED` message. Returns none if it is malformed.
    pub(super) fn apply(&self, args: Args<'_>) -> Option<()> {
        let (monitors, argument) = (&self.profiler.get()?.monitors, args.get(1)?);
        if args.get(0) == Some(MONITORED) {
            monitors.deliver(argument);
        } else {
            let mut nodes = self.nodes.lock();
            nodes.insert(NodeId(u32::from_le_bytes(argument.try_into().ok()?)), Instant::now());
            monitors.set_mirrored(true);
        }
        Some(())
    }
}

impl Router {
    /// Connects this node's monitors to the other nodes.
    pub fn share_monitors(self: &Arc<Self>, profiler: &Arc<Profiler>) {
        self.monitors.profiler.get_or_init(|| Arc::clone(profiler));
        let router = Arc::downgrade(self);
        profiler.monitors.mirror_to(Mirror(Box::new(move |command, store, origin, line| {
            if let Some(router) = router.upgrade()
                && router.is_unsharded(store)
                && is_shown_everywhere(command, origin)
                && let Some(relay) = router.relay.get()
            {
                let nodes = router.monitors.nodes.lock();
                nodes.keys().for_each(|node| relay.send_if_uncongested(*node, &[MONITORED, line]));
            }
        })));
    }

    /// Holds a `MONITOR` until the other nodes send their lines. Returns none if the command can go on.
    pub(super) fn prepare_monitor(self: &Arc<Self>, session: &mut Session) -> Option<Execution> {
        let is_confirmed = self.monitors.confirmed.lock().is_some_and(|at| at.elapsed() < STAY_INTERVAL);
        if is_confirmed || !session.may_wait() {
            return None;
        }
        let (receipts, router) = (self.request_lines(), Arc::clone(self));
        if receipts.is_empty() {
            return None;
        }
        session.hold = Some(Box::new(Hold::until(async move {
            for receipt in receipts {
                receipt.receivers().await;
            }
            *router.monitors.confirmed.lock() = Some(Instant::now());
        })));
        Some(held())
    }

    /// Repeats this node's request while it has monitors, and drops the expired requests of other nodes.
    pub(super) fn renew_monitors(&self) {
        let Some(profiler) = self.monitors.profiler.get() else { return };
        if profiler.monitors.count() > 0 {
            self.request_lines();
        }
        let mut nodes = self.monitors.nodes.lock();
        nodes.retain(|_, at| at.elapsed() < REQUEST_TTL);
        profiler.monitors.set_mirrored(!nodes.is_empty());
    }

    fn request_lines(&self) -> Vec<Receipt> {
        let mut receipts = Vec::new();
        if let (Some(relay), Some(me)) = (self.unsharded_relay(), self.view.me()) {
            relay.send_to_all(&[MONITOR, &me.0.to_le_bytes()], |receipt| receipts.push(receipt));
        }
        receipts
    }
}

/// Commands about a connection or a node stay local. Some of them run on every node, and would appear several times.
fn is_shown_everywhere(command: &Command, origin: Origin) -> bool {
    use SessionCommand::{Exec, Multi, Watch};
    uses_store(command)
        || matches!(origin, Origin::Script)
        || matches!(command.spec.run, Run::Session(Multi | Exec | Watch))
}
