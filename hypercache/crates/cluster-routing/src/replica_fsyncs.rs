//! Asks the replicas to fsync a store's writes, and counts those that have, for `WAITAOF`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use hypercache_base::backoff::Backoff;
use hypercache_cluster::map::PartitionId;
use hypercache_cluster::{ClusterMap, NodeId};
use hypercache_cluster_replication::Replication;
use hypercache_cluster_replication::fsync_query::Writes;
use hypercache_config::PlacementGroup;
use hypercache_store::Store;
use parking_lot::Mutex;

use crate::Router;
use crate::forward::protocol::ForwardRequest;

/// How long a replica may take to fsync before it is asked again.
const DEADLINE: Duration = Duration::from_secs(10);
/// The first and the longest pause before a replica is asked again. Usually it has only not received the writes yet.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(1), Duration::from_millis(250));

/// What the replicas have confirmed.
#[derive(Debug, Default)]
pub struct Confirmations(Mutex<Confirmed>);

#[derive(Debug, Default)]
struct Confirmed {
    /// They hold for this version of the map only. A replica that fails or loses its data changes the map.
    map_version: u64,
    /// By replica, store and partition.
    writes: BTreeMap<(NodeId, u64, u16), Writes>,
}

impl Confirmations {
    fn has(&self, map: &ClusterMap, node: NodeId, writes: &Writes) -> bool {
        let confirmed = self.0.lock();
        let known = confirmed.writes.get(&(node, writes.store, writes.partition));
        confirmed.map_version == map.version && known.is_some_and(|known| known.include(writes))
    }

    fn add(&self, map: &ClusterMap, node: NodeId, fsynced: Vec<Writes>) {
        let mut confirmed = self.0.lock();
        if confirmed.map_version < map.version {
            *confirmed = Confirmed { map_version: map.version, writes: BTreeMap::new() };
        }
        if confirmed.map_version == map.version {
            for writes in fsynced {
                let known = confirmed.writes.entry((node, writes.store, writes.partition)).or_insert(writes);
                if !known.include(&writes) {
                    *known = writes;
                }
            }
        }
    }
}

/// The writes that one `WAITAOF` waits for.
#[derive(Debug)]
pub struct ReplicaFsyncs {
    router: Arc<Router>,
    group: PlacementGroup,
    writes: Vec<Writes>,
}

impl ReplicaFsyncs {
    /// For all writes so far to the partitions of a store that this node leads. None if no replica can fsync them.
    pub fn new(router: &Arc<Router>, replication: &Replication, store: &Store) -> Option<Self> {
        let writes =
            store.wal_policy().map(|_| replication.writes_so_far(store)).filter(|it| !it.is_empty())?;
        Some(Self { router: Arc::clone(router), group: store.group(), writes })
    }

    /// The number of replicas that are known to have fsynced them, in the partition that has the fewest.
    pub fn count(&self) -> usize {
        let map = self.router.view.map();
        let count = |writes: &Writes| {
            self.replicas(&map, writes).filter(|node| self.router.fsyncs.has(&map, *node, writes)).count()
        };
        self.writes.iter().map(count).min().unwrap_or(0)
    }

    /// Asks the replicas concurrently until `wanted` of them have fsynced the writes, and returns the count.
    pub async fn wait_for(&self, wanted: usize) -> usize {
        let (mut asked, mut queries) = (BTreeSet::new(), FuturesUnordered::new());
        loop {
            let map = Arc::clone(&self.router.view.map());
            let count = self.count();
            if count >= wanted {
                return count;
            }
            for node in self.writes.iter().flat_map(|writes| self.replicas(&map, writes)) {
                if !self.unconfirmed(&map, node).is_empty() && asked.insert(node) {
                    queries.push(self.ask_until_confirmed(node));
                }
            }
            tokio::select! {
                Some(node) = queries.next() => {
                    asked.remove(&node);
                }
                () = self.router.view.newer_than(map.version) => {}
            }
        }
    }

    /// Returns the node once it has confirmed more of the writes, or has none left to confirm.
    async fn ask_until_confirmed(&self, node: NodeId) -> NodeId {
        let mut backoff = BACKOFF;
        loop {
            let map = Arc::clone(&self.router.view.map());
            let unconfirmed = self.unconfirmed(&map, node);
            if unconfirmed.is_empty() {
                return node;
            }
            let answer =
                self.router.peers.call(node, ForwardRequest::Fsync(unconfirmed).alone(DEADLINE)).await;
            let fsynced: Vec<Writes> =
                answer.ok().and_then(|body| serde_json::from_slice(&body).ok()).unwrap_or_default();
            if !fsynced.is_empty() {
                self.router.fsyncs.add(&map, node, fsynced);
                return node;
            }
            tokio::time::sleep(backoff.next_delay()).await;
        }
    }

    fn unconfirmed(&self, map: &ClusterMap, node: NodeId) -> Vec<Writes> {
        let is_due = |writes: &&Writes| self.replicas(map, writes).any(|replica| replica == node);
        self.writes
            .iter()
            .filter(is_due)
            .filter(|it| !self.router.fsyncs.has(map, node, it))
            .copied()
            .collect()
    }

    /// The other live nodes that are in sync with a partition.
    fn replicas<'a>(&self, map: &'a ClusterMap, writes: &Writes) -> impl Iterator<Item = NodeId> + use<'a> {
        let (me, partition) =
            (self.router.view.me(), map.get(PartitionId { group: self.group, number: writes.partition }));
        let in_sync = partition.into_iter().flat_map(|partition| partition.in_sync.iter().copied());
        in_sync.filter(move |node| Some(*node) != me && map.is_live(*node))
    }
}
