//! Keeps this node's mirror current, with one request in flight to each live node.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use hypercache_cluster::NodeId;
use hypercache_cluster::peers::{Answer, CallError, Kind, Request};
use hypercache_session::pubsub::journal::Cursor;
use hypercache_session::pubsub::missed::Missed;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use crate::subscribers::{HOLD, LEASE, Message, SubscriberCounts, Update};

/// The pause after a failed request.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// A partial table is read again after this long, because the missing names may fit in memory by then.
const PARTIAL_RETRY_INTERVAL: Duration = Duration::from_secs(30);
/// How long a stopping node waits for the other nodes to acknowledge its `Message::Leave`.
const LEAVE_DEADLINE: Duration = Duration::from_millis(100);

impl SubscriberCounts {
    /// Runs one reader for each other member, and trims this node's journal.
    pub(super) async fn follow_members(self: Arc<Self>) {
        let mut tasks: BTreeMap<NodeId, JoinHandle<()>> = BTreeMap::new();
        loop {
            let map = Arc::clone(&self.view.map());
            tasks.retain(|_, task| !task.is_finished());
            for &node in map.members.keys().filter(|node| Some(**node) != self.view.me()) {
                tasks.entry(node).or_insert_with(|| tokio::spawn(Arc::clone(&self).follow(node)));
            }
            self.trim_journal();
            drop(timeout(HOLD, self.view.newer_than(map.version)).await);
            if self.left.is_cancelled() {
                return;
            }
        }
    }

    async fn follow(self: Arc<Self>, node: NodeId) {
        self.left.run_until_cancelled(self.read_while_member(node)).await;
        self.broker.mirror.remove(node.0);
    }

    async fn read_while_member(&self, node: NodeId) {
        let mirror = &self.broker.mirror;
        let (mut cursor, mut missed) = (Cursor::default(), Missed::default());
        let (mut lease, mut partial_since) = (Instant::now(), None);
        loop {
            let (asked, map) = (Instant::now(), Arc::clone(&self.view.map()));
            if !map.members.contains_key(&node) {
                return;
            }
            if !map.is_live(node) {
                // A node that rejoins waits for its readers before it confirms a subscription, so the empty table stays
                // valid briefly after this map is replaced. That holds only while this node has its lease. Without the
                // lease, this node's map could be of any age.
                mirror.clear(node.0, self.view.may_serve_at(asked).then(|| asked + 2 * HOLD));
                cursor = cursor.restarted();
                drop(timeout(HOLD, self.view.newer_than(map.version)).await);
                continue;
            }
            if partial_since
                .take_if(|since: &mut Instant| since.elapsed() >= PARTIAL_RETRY_INTERVAL)
                .is_some()
            {
                cursor = cursor.restarted();
            }
            missed.append(&self.relay.take_missed(node));
            let read = Message::Read { cursor, waits: asked + 2 * HOLD < lease, missed: missed.clone() };
            let answer = self.send(node, &read, LEASE).await.ok();
            let Some(Update { waited, page }) = answer.and_then(|body| serde_json::from_slice(&body).ok())
            else {
                sleep(RETRY_INTERVAL).await;
                continue;
            };
            (cursor, missed, lease) = (page.next, Missed::default(), asked + waited + LEASE);
            let bytes_max = mirror.admit(&page);
            let is_partial = mirror.apply(node.0, page, lease, bytes_max);
            partial_since = is_partial.then(|| partial_since.unwrap_or(asked));
        }
    }

    /// Gives up this node's leases, so that no confirmation waits for them to end.
    pub async fn leave(self: &Arc<Self>) {
        self.left.cancel();
        let (map, me) = (Arc::clone(&self.view.map()), self.view.me());
        // A reader may be applying its last page, so the tables are removed on its thread.
        let (this, members) = (Arc::clone(self), Vec::from_iter(map.members.keys().copied()));
        let remove = async move { members.iter().for_each(|node| this.broker.mirror.remove(node.0)) };
        drop(self.runtime.spawn(remove).await);
        let others = map.live().filter(|node| Some(*node) != me);
        let calls: Vec<_> = others.map(|node| self.send(node, &Message::Leave, LEAVE_DEADLINE)).collect();
        drop(timeout(LEAVE_DEADLINE, join_all(calls)).await);
    }

    fn send(&self, node: NodeId, message: &Message, deadline: Duration) -> Answer<CallError> {
        self.peers.call(node, Request::json(Kind::Subscribers, message, deadline))
    }
}
