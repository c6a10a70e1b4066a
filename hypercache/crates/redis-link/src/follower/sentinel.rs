//! Obeys a Sentinel that monitors the source. A Sentinel sends `REPLICAOF` in a transaction, and is slow to repeat it.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use hypercache_command::ReplyError;
use hypercache_config::ServerAddress;

use crate::follower::Follower;
use crate::follower::backoff::{Attempt, LinkBackoff};

/// How long the transaction waits for the result.
const REPLY_TIMEOUT: Duration = Duration::from_secs(3);
/// With the pauses between them, these attempts take about as long as Sentinel's default `failover-timeout`.
const ATTEMPTS_MAX: usize = 40;

const PENDING: ReplyError =
    ReplyError::new("TRYAGAIN", "the change of the primary is not confirmed yet; see INFO replication");

/// What a Sentinel asks for.
#[derive(Debug, Clone)]
pub enum Order {
    /// `REPLICAOF host port`.
    Follow(ServerAddress),
    /// `REPLICAOF NO ONE` in a failover. Unlike a cut-over, a later failover may undo it.
    Promote,
    /// `REPLICAOF NO ONE` in the transaction of a client that is not a Sentinel, on a node with priority 0.
    CutOver,
}

impl Follower {
    /// Carries out an order on another thread, because the caller may hold shard locks. Waits briefly for the result.
    ///
    /// # Errors
    /// The order is refused, or it is not committed yet. An uncommitted order is retried until a later command replaces
    /// it.
    pub fn obey(self: &Arc<Self>, order: Order) -> Result<(), ReplyError> {
        if self.route().is_some() {
            return Err(ReplyError::err("one store follows a primary; send REPLICAOF outside a transaction"));
        }
        let (follower, number) = (Arc::clone(self), self.commands.fetch_add(1, Relaxed) + 1);
        let (sender, receiver) = mpsc::channel();
        let work = move || {
            let result = follower.node.telemetry.scope(|| follower.carry_out(&order, number));
            // The transaction may have stopped waiting.
            drop(sender.send(result));
        };
        let spawned = std::thread::Builder::new().name("replicaof".to_owned()).spawn(work);
        spawned.map_err(|error| ReplyError::with_prefix("TRYAGAIN", error.to_string()))?;
        receiver.recv_timeout(REPLY_TIMEOUT).unwrap_or(Err(PENDING))
    }

    fn carry_out(&self, order: &Order, number: u64) -> Result<(), ReplyError> {
        let mut backoff = LinkBackoff::default();
        for _ in 0..ATTEMPTS_MAX {
            let in_turn = self.obeying.lock();
            if self.commands.load(Relaxed) != number || self.is_stopping.load(Relaxed) {
                break;
            }
            let result = match order {
                Order::Follow(primary) => self.follow_for_sentinel(primary),
                Order::Promote => self.end_link(Some(self.me()), false),
                Order::CutOver => self.release(false),
            };
            drop(in_turn);
            // Any other error code means that the cluster or the disk is unavailable.
            if result.as_ref().err().is_none_or(|error| error.prefix == "ERR") {
                return result;
            }
            std::thread::sleep(backoff.after(Attempt::default()));
        }
        Err(PENDING)
    }

    fn follow_for_sentinel(&self, primary: &ServerAddress) -> Result<(), ReplyError> {
        self.check_ready()?;
        let is_unguarded = self.is_unguarded();
        // The link checks again before it replaces anything.
        let has_data = !is_unguarded && self.primary().is_none() && self.count_items()? > 0;
        let mut objection = None;
        self.update(|state| {
            let new = if is_unguarded {
                state.after_unguarded_sentinel(primary)
            } else {
                state.after_sentinel(primary, self.me(), has_data)
            };
            objection = new.as_ref().err().copied();
            new.ok().filter(|new| new != state)
        })?;
        objection.map_or(Ok(()), |objection| Err(objection.report("a Sentinel or a transaction", primary)))
    }

    /// Whether Sentinels should treat this server as down. After a cut-over, Sentinels would otherwise try to make this
    /// server a replica again. They could also promote it, because they do not read the priority of a primary. A
    /// link with a route is not theirs to change: they may monitor a source that was moved into another store.
    #[inline]
    pub fn has_left_sentinels(&self) -> bool {
        self.is_cut_over.load(Relaxed) && self.settings.lock().priority == 0
            || self.node.registry.following.only().is_some()
    }
}
