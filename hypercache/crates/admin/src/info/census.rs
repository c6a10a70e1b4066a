//! Counts the keys of all nodes for `INFO` on the ordinary port of a cluster, as `DBSIZE` does.
//!
//! If a partition's leader does not answer in time, an in-sync replica's count is used. A partition with neither is left
//! out, so `INFO` never fails.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use bytes::Bytes;
use hypercache_cluster::peers::{Answer, Kind, Request, Respond};
use hypercache_cluster::survey::Query;
use hypercache_cluster::{Cluster, ClusterMap, NodeId, survey};
use hypercache_config::PlacementGroup;
use hypercache_session::Session;
use hypercache_store::clock::unix_millis;
use hypercache_store::{Registry, Store};
use serde::{Deserialize, Serialize};

use crate::NodeState;
use crate::background::block_in_place;
use crate::info::keyspace::Count;

/// How long `INFO` waits for the other nodes.
const TIMEOUT: Duration = Duration::from_secs(1);
/// The same without a quorum, when failed nodes are never marked as down, and where waiting blocks a thread.
const SHORT_TIMEOUT: Duration = Duration::from_millis(250);

/// The body of a request. Without it, a node of 0.5.0 leaves out `Count::details`.
const DETAILS: &[u8] = b"details";

/// What one node holds: by store number, the count of each of the `cluster.partitions` slot ranges.
type Counts = BTreeMap<u64, Vec<Count>>;
/// The counts of the whole cluster, by store index.
type Totals = Vec<(usize, Count)>;

fn counts(registry: &Registry) -> Counts {
    let (shards, now) = (registry.shards_of_partition(), unix_millis());
    let of_store = |store: &Store| {
        let of_range = |range: usize| Count::of(store.keyspace(), range * shards..(range + 1) * shards, now);
        (store.shared_as(), (0..registry.partitions()).map(of_range).collect())
    };
    registry.all().map(of_store).collect()
}

/// Asks a node for its `Counts`.
#[derive(Clone, Serialize, Deserialize)]
struct CountKeys;

impl Query for CountKeys {
    const NAME: &'static str = "census";
    const KIND: Kind = Kind::Census;
    const BLOCKS: bool = false;
    type Source = Registry;
    type Reply = Counts;

    fn answer(&self, registry: &Registry) -> Result<Counts, String> {
        Ok(counts(registry))
    }

    fn body(&self) -> Result<Bytes, String> {
        Ok(DETAILS.into())
    }
}

/// Answers `Kind::Census`. It takes no lock.
pub struct CensusResponder(pub Arc<Registry>);

impl Respond for CensusResponder {
    fn respond(&self, _: NodeId, _: Request) -> Answer<String> {
        Box::pin(std::future::ready(CountKeys.encode_answer(&self.0)))
    }
}

/// A count that needs other nodes.
pub struct Census {
    cluster: Arc<Cluster>,
    registry: Arc<Registry>,
    map: Arc<ClusterMap>,
    /// The index, number and group of each store that the client may see.
    stores: Vec<(usize, u64, PlacementGroup)>,
    /// The other nodes that are up and have replicas of these stores.
    peers: BTreeSet<NodeId>,
}

impl Census {
    /// Returns none if the local count is the answer: on the cluster port, and if this node leads everything.
    pub fn plan(node: &NodeState, session: &Session) -> Option<Self> {
        let cluster = node.cluster.as_ref().filter(|_| !session.redirected())?;
        let (map, me) = (Arc::clone(&cluster.view().map()), cluster.me());
        let visible = node.visible_stores(session).into_iter();
        let stores: Vec<_> = visible.map(|store| (store.index(), store.shared_as(), store.group())).collect();
        let partitions = stores.iter().filter_map(|(_, _, group)| map.placements.get(group)).flatten();
        let remote: Vec<_> = partitions.filter(|partition| partition.leader != Some(me)).collect();
        if remote.is_empty() {
            return None;
        }
        let holders = remote.iter().flat_map(|partition| partition.leader.iter().chain(&partition.in_sync));
        let peers = holders.copied().filter(|peer| *peer != me && map.is_live(*peer)).collect();
        Some(Self { cluster: Arc::clone(cluster), registry: Arc::clone(&node.registry), map, stores, peers })
    }

    /// Asks the other nodes, and calls `done` with the totals on the cluster's runtime.
    pub fn start(self, done: impl FnOnce(Totals) + Send + 'static) {
        let has_lease = self.cluster.view().may_serve_at(Instant::now());
        self.spawn(if has_lease { TIMEOUT } else { SHORT_TIMEOUT }, done);
    }

    /// Blocks until it has the totals. For `EXEC` and HTTP, which cannot park a request.
    pub fn wait(self) -> Totals {
        let (sender, receiver) = mpsc::sync_channel(1);
        self.spawn(SHORT_TIMEOUT, move |totals| drop(sender.send(totals)));
        block_in_place(|| receiver.recv().unwrap_or_default())
    }

    fn spawn(self, timeout: Duration, done: impl FnOnce(Totals) + Send + 'static) {
        // The cluster's runtime ends only after the node has closed its connections.
        Arc::clone(&self.cluster).spawn(async move {
            let members = self.peers.iter().copied().chain([self.cluster.me()]).collect();
            let replies =
                survey::ask_members(&self.cluster, members, (&CountKeys, &self.registry), timeout).await;
            let answers = replies.into_iter().filter_map(|(node, reply)| Some((node, reply.ok()?))).collect();
            done(self.totals(&answers));
        });
    }

    fn totals(&self, answers: &BTreeMap<NodeId, Counts>) -> Totals {
        let (mut totals, ranges) = (Totals::new(), self.registry.partitions());
        for (index, number, group) in &self.stores {
            let Some(partitions) = self.map.placements.get(group) else { continue };
            let of_range = |range: usize| {
                let partition = partitions.get(range * partitions.len() / ranges)?;
                let mut holders = partition.leader.iter().chain(&partition.in_sync);
                holders.find_map(|node| answers.get(node)?.get(number)?.get(range))
            };
            totals.push((*index, Count::sum((0..ranges).filter_map(of_range))));
        }
        totals
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::Fixture;
    use crate::info::{Page, keyspace};

    #[test]
    fn the_answers_of_several_nodes_add_up() {
        let mut fixture = Fixture::with(|config| config.stores.truncate(1));
        fixture.raw("SET a 1");
        let answer = CountKeys.encode_answer(&fixture.node.registry).unwrap();
        let answers = [&answer; 2].map(|answer| serde_json::from_slice::<Counts>(answer).unwrap());
        let total = Count::sum(answers.iter().flat_map(BTreeMap::values).flatten());
        let mut page = Page { text: String::new() };
        keyspace::keyspace(&mut page, 0, &total);
        keyspace::key_sizes(&mut page, 0, &total);
        assert_eq!(
            page.text,
            "db0:keys=2,expires=0,avg_ttl=0,subexpiry=0\r\ndb0_distrib_strings_sizes:1=2\r\n"
        );
    }
}
