//! Makes the `BUSY` state of an unsharded store's leader visible through the other nodes.
//!
//! A forwarded command gets that error from the leader. `PING` and commands queued after `MULTI` are not forwarded, so
//! the leader reports its state. Other commands, such as `SELECT`, keep working, because other stores are still available.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use hypercache_cluster::NodeId;
use hypercache_command::spec::Flags;
use hypercache_command::{Call, ReplyError};
use hypercache_resp::Args;
use hypercache_session::Session;
use hypercache_store::script_gate::Overdue;
use parking_lot::Mutex;

use crate::Router;
use crate::forward::remote_session::STAY_INTERVAL;

/// The relayed message `BUSY node SCRIPT|FUNCTION|NO`. The node's ID has 4 bytes, little-endian.
pub(super) const BUSY: &[u8] = b"BUSY";
/// A report expires unless it is repeated, because the message that ends it can be lost.
const REPORT_TTL: Duration = STAY_INTERVAL.saturating_mul(2);

/// The other nodes on which a script has exceeded its time limit.
#[derive(Debug, Default)]
pub(super) struct BusyNodes {
    /// Whether `reports` has an entry.
    any: AtomicBool,
    reports: Mutex<BTreeMap<NodeId, (Overdue, Instant)>>,
    /// Held while this node reads and sends its own state, so that the newest state is sent last.
    sending: Mutex<()>,
}

impl BusyNodes {
    /// Applies a `BUSY` message. Returns none if it is malformed.
    pub(super) fn apply(&self, args: Args<'_>) -> Option<()> {
        let node = NodeId(u32::from_le_bytes(args.get(1)?.try_into().ok()?));
        let mut reports = self.reports.lock();
        match args.get(2)? {
            b"SCRIPT" => reports.insert(node, (Overdue::Script, Instant::now())),
            b"FUNCTION" => reports.insert(node, (Overdue::Function, Instant::now())),
            _ => reports.remove(&node),
        };
        self.any.store(!reports.is_empty(), Relaxed);
        Some(())
    }

    fn get(&self, node: NodeId) -> Option<Overdue> {
        let mut reports = self.reports.lock();
        reports.retain(|_, (_, at)| at.elapsed() < REPORT_TTL);
        self.any.store(!reports.is_empty(), Relaxed);
        reports.get(&node).map(|(overdue, _)| *overdue)
    }
}

impl Router {
    /// Reports each change of this node's state from now on.
    pub(super) fn share_busy_state(self: &Arc<Self>) {
        let router = Arc::downgrade(self);
        self.registry.script_gate.observe(move || {
            if let Some(router) = router.upgrade() {
                router.send_busy_state();
            }
        });
    }

    /// Repeats the report while this node is busy.
    pub(super) fn renew_busy_state(&self) {
        if self.registry.script_gate.overdue().is_some() {
            self.send_busy_state();
        }
    }

    fn send_busy_state(&self) {
        let (Some(relay), Some(me)) = (self.unsharded_relay(), self.view.me()) else { return };
        let _sending = self.busy.sending.lock();
        let state: &[u8] = match self.registry.script_gate.overdue() {
            Some(Overdue::Script) => b"SCRIPT",
            Some(Overdue::Function) => b"FUNCTION",
            None => b"NO",
        };
        relay.send_to_all(&[BUSY, &me.0.to_le_bytes(), state], drop);
    }

    /// Checks a command that this node answers on behalf of the selected store's leader.
    #[inline]
    pub fn check_leader_not_busy(&self, call: &Call<'_>, session: &Session) -> Result<(), ReplyError> {
        if self.busy.any.load(Relaxed) { self.check_busy_reports(call, session) } else { Ok(()) }
    }

    #[cold]
    fn check_busy_reports(&self, call: &Call<'_>, session: &Session) -> Result<(), ReplyError> {
        if session.redirected() || call.command.spec.flags.has(Flags::ALLOW_BUSY) {
            return Ok(());
        }
        let map = self.view.map();
        let planner = self.planner(&map);
        let overdue =
            planner.unsharded(session.store).and_then(|group| self.busy.get(planner.leader(group)?));
        overdue.map_or(Ok(()), |overdue| Err(ReplyError::busy(overdue)))
    }
}
