//! Distinguishes a replica that is busy with a slow command from one that has failed. The query uses the control
//! connection, which the busy thread does not serve.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use hypercache_cluster::NodeId;
use hypercache_cluster::peers::Kind;

use super::{GRANTED, Message};
use crate::Replication;

const DEADLINE: Duration = Duration::from_millis(500);

impl Replication {
    /// Asks a late replica in the background. If it is applying this node's entries, that counts as progress.
    pub(crate) fn ask_if_applying(self: &Arc<Self>, node: NodeId) {
        if !self.memory.asked.lock().insert(node) {
            return;
        }
        let (call, replication) =
            (self.peers().call(node, Message::IsApplying.request(DEADLINE)), Arc::downgrade(self));
        self.handle.spawn(async move {
            let is_applying = call.await.is_ok_and(|answer| answer == GRANTED);
            let Some(replication) = replication.upgrade() else { return };
            replication.memory.asked.lock().remove(&node);
            for stream in replication.open_streams().filter(|_| is_applying) {
                if let Some(follower) = stream.state().followers.get_mut(&node).filter(|it| it.required) {
                    follower.since = Instant::now();
                }
            }
        });
    }

    /// Whether this node is working on a leader's entries, and waits neither for a lock nor for a stalled disk.
    pub(super) fn is_applying(&self, leader: NodeId) -> bool {
        let threads = self.followers.lock();
        !self.deps.durability.is_stalled()
            && threads
                .get(&(leader, Kind::Replicate as u8))
                .is_some_and(|thread| thread.is_applying.load(Relaxed))
    }
}
