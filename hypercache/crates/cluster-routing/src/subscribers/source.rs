//! Answers the nodes that mirror this node's subscriber counts, and delays confirming a subscription until their
//! mirrors include it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use hypercache_cluster::NodeId;
use hypercache_session::pubsub::journal::Cursor;
use tokio::time::timeout;

use crate::Router;
use crate::forward::outbox::{FAILOVER_WAIT, PAUSE};
use crate::subscribers::{HOLD, LEASE, Message, SubscriberCounts, Update};

/// A lease has ended on its holder after this long, even if the clock rates differ.
const GRANT: Duration = LEASE.saturating_add(Duration::from_millis(200));

/// A node that mirrors this one.
#[derive(Debug)]
pub(super) struct Reader {
    /// The cursor of the reader's last request. `None` if the reader has given up its lease.
    cursor: Option<Cursor>,
    /// The reader's lease began no later than this.
    granted: Instant,
}

impl Reader {
    /// The reader's cursor, if the reader may still hold a lease.
    fn leased_cursor(&self) -> Option<Cursor> {
        self.cursor.filter(|_| self.granted.elapsed() < GRANT)
    }
}

impl SubscriberCounts {
    /// Answers a request of `Kind::Subscribers`.
    ///
    /// # Errors
    /// The request is malformed.
    pub async fn answer(self: Arc<Self>, from: NodeId, body: Bytes) -> Result<Bytes, serde_json::Error> {
        let (arrived, journal) = (Instant::now(), &self.broker.journal);
        let note = |cursor| {
            self.readers.send_modify(|readers| {
                readers.insert(from, Reader { cursor, granted: arrived });
            });
        };
        let Message::Read { cursor, waits, missed } = serde_json::from_slice(&body)? else {
            note(None);
            return Ok(Bytes::new());
        };
        note(Some(cursor));
        // The clients of a restarted node have not missed what was sent to its earlier process.
        if !missed.is_empty() && journal.has_issued(cursor) {
            let broker = Arc::clone(&self.broker);
            self.runtime.spawn(async move { broker.disconnect_subscribers_of(&missed) });
        }
        if waits {
            drop(timeout(HOLD, journal.changed_since(cursor)).await);
        }
        // The grant is recorded before the page is read, so that any change which the page lacks waits for this reader.
        let granted = Instant::now();
        self.readers.send_modify(|readers| {
            readers.entry(from).or_insert(Reader { cursor: Some(cursor), granted }).granted = granted;
        });
        serde_json::to_vec(&Update { waited: granted - arrived, page: journal.read(cursor) }).map(Bytes::from)
    }

    /// Drops the removals that no lease holder needs, and the readers that have left the cluster.
    pub(super) fn trim_journal(&self) {
        let map = self.view.map();
        let mut cursors = Vec::new();
        self.readers.send_if_modified(|readers| {
            readers.retain(|node, reader| map.members.contains_key(node) || reader.leased_cursor().is_some());
            cursors.extend(readers.values().filter_map(Reader::leased_cursor));
            false
        });
        self.broker.journal.trim(cursors.into_iter());
    }
}

impl Router {
    /// Waits until every live node's count of this node's subscribers includes the changes so far. That takes one round
    /// trip, or up to `GRANT` if a node does not answer. Returns false if this node has not joined its cluster, and so
    /// would get no messages.
    pub async fn share_subscriptions(&self) -> bool {
        let Some(counts) = self.subscribers.get() else { return true };
        if timeout(FAILOVER_WAIT, self.view.newer_than(0)).await.is_err() {
            return false;
        }
        let (version, mut readers) = (counts.broker.journal.version(), counts.readers.subscribe());
        // By then, every lease that was granted before the change has ended.
        let deadline = Instant::now() + GRANT;
        while Instant::now() < deadline && self.awaits_reader(counts, &readers.borrow_and_update(), version) {
            drop(timeout(PAUSE, readers.changed()).await);
        }
        true
    }

    fn awaits_reader(
        &self,
        counts: &SubscriberCounts,
        readers: &BTreeMap<NodeId, Reader>,
        version: u64,
    ) -> bool {
        let is_behind = |cursor| !counts.broker.journal.has_reached(cursor, version);
        if readers.values().filter_map(Reader::leased_cursor).any(is_behind) {
            return true;
        }
        // Other nodes may still consider this node down, or hold a lease from its previous process.
        let is_established = Instant::now().checked_sub(GRANT).is_some_and(|at| self.view.may_serve_at(at));
        let has_returned = !is_established && self.expects_lease();
        let lacks_change =
            |node| readers.get(&node).is_none_or(|reader| reader.cursor.is_some_and(is_behind));
        has_returned && self.view.map().live().filter(|node| Some(*node) != self.view.me()).any(lacks_change)
    }
}
