//! Counts a store's keys as `DBSIZE` does, for `INFO`, `STORE` and HTTP: on all nodes, except on the cluster port.
//!
//! A node counts its own keys if it leads them or has a read lease for them. Otherwise it asks the other nodes. If a
//! partition's leader does not answer in time, an in-sync replica's count is used. A partition with neither is
//! reported as missing, so `INFO` never fails.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use bytes::Bytes;
use hypercache_cluster::peers::{Answer, Kind, Request, Respond};
use hypercache_cluster::survey::Query;
use hypercache_cluster::{Cluster, ClusterMap, NodeId, survey};
use hypercache_command::Flow;
use hypercache_config::PlacementGroup;
use hypercache_data::keyspace::entry::UnixMillis;
use hypercache_data::keyspace::key_stats::Count;
use hypercache_resp::ReplyWriter;
use hypercache_store::clock::unix_millis;
use hypercache_store::{Registry, Store};
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;

use crate::background::{ParkedReply, block_in_place, can_wait};
use crate::{Context, Outcome};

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
/// A store with its keys.
pub type Counted<'a> = (&'a Store, Count);

/// Calls `write` with the count of each store, in order. The client is parked while other nodes are asked.
pub fn reply_with(
    cx: &mut Context<'_>,
    stores: &[&Store],
    reply: &mut ReplyWriter,
    write: impl FnOnce(&[Counted<'_>], &mut ReplyWriter) + Send + 'static,
) -> Outcome {
    let (registry, began) = (&cx.node.registry, Instant::now());
    let cluster = cx.node.cluster.as_ref().filter(|_| !cx.session.redirected());
    let has_all = |store: &&Store| registry.has_confirmed_writes(store, began);
    if cluster.is_some() && cx.node.settings.replica_reads() && stores.iter().all(has_all) {
        write(&Vec::from_iter(stores.iter().map(|&store| (store, whole(store, cx.session.now())))), reply);
        return Ok(Flow::Continue);
    }
    match Census::plan(cluster, registry, stores) {
        None => write(&local(registry, stores, cx.session.now()), reply),
        Some(census) if !can_wait(cx.session) => write(&census.wait(stores), reply),
        Some(census) => {
            let (took, mut answer) = (began.elapsed(), ParkedReply::park(cx.call, cx.session, None));
            let registry = Arc::clone(registry);
            census.start(move |totals| {
                let counted = totals.into_iter().map(|(index, count)| (&registry.slots()[index], count));
                write(&Vec::from_iter(counted), &mut answer.reply);
                answer.finish(Ok(Flow::Continue), took);
            });
            return Ok(Flow::Wait);
        }
    }
    Ok(Flow::Continue)
}

/// The count of each store, in order, for an HTTP route.
pub async fn count<'a>(
    cluster: Option<&Arc<Cluster>>,
    registry: &Arc<Registry>,
    stores: &[&'a Store],
) -> Vec<Counted<'a>> {
    let Some(census) = Census::plan(cluster, registry, stores) else {
        return local(registry, stores, unix_millis());
    };
    let (sender, receiver) = oneshot::channel();
    census.start(move |totals| drop(sender.send(totals)));
    paired(stores, receiver.await.unwrap_or_default())
}

fn paired<'a>(stores: &[&'a Store], totals: Totals) -> Vec<Counted<'a>> {
    let counts = totals.into_iter().map(|(_, count)| count).chain(std::iter::repeat_with(Count::default));
    stores.iter().copied().zip(counts).collect()
}

/// The keys that this node leads.
fn local<'a>(registry: &Registry, stores: &[&'a Store], now: UnixMillis) -> Vec<Counted<'a>> {
    let led = |store: &Store| {
        if registry.streams().is_none() {
            return whole(store, now);
        }
        let shards = registry.shards_per_partition(store.group());
        let firsts = (0..store.keyspace().shards()).step_by(shards).filter(|it| registry.leads(store, *it));
        Count::sum(Vec::from_iter(firsts.map(|it| Count::of(store.keyspace(), it..it + shards, now))).iter())
    };
    stores.iter().map(|&store| (store, led(store))).collect()
}

fn whole(store: &Store, now: UnixMillis) -> Count {
    Count::of(store.keyspace(), 0..store.keyspace().shards(), now)
}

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
struct Census {
    cluster: Arc<Cluster>,
    registry: Arc<Registry>,
    map: Arc<ClusterMap>,
    /// The index, number and group of each store.
    stores: Vec<(usize, u64, PlacementGroup)>,
    /// The other nodes that are up and have replicas of these stores.
    peers: BTreeSet<NodeId>,
}

impl Census {
    /// Returns none if the local count is the answer: without a cluster, and if this node leads everything.
    fn plan(cluster: Option<&Arc<Cluster>>, registry: &Arc<Registry>, stores: &[&Store]) -> Option<Self> {
        let cluster = cluster?;
        let (map, me) = (Arc::clone(&cluster.view().map()), cluster.me());
        let stores: Vec<_> =
            stores.iter().map(|store| (store.index(), store.shared_as(), store.group())).collect();
        let partitions = stores.iter().filter_map(|(_, _, group)| map.placements.get(group)).flatten();
        let remote: Vec<_> = partitions.filter(|partition| partition.leader != Some(me)).collect();
        if remote.is_empty() {
            return None;
        }
        let holders = remote.iter().flat_map(|partition| partition.leader.iter().chain(&partition.in_sync));
        let peers = holders.copied().filter(|peer| *peer != me && map.is_live(*peer)).collect();
        Some(Self { cluster: Arc::clone(cluster), registry: Arc::clone(registry), map, stores, peers })
    }

    /// Asks the other nodes, and calls `done` with the totals on the cluster's runtime.
    fn start(self, done: impl FnOnce(Totals) + Send + 'static) {
        let has_lease = self.cluster.view().may_serve_at(Instant::now());
        self.spawn(if has_lease { TIMEOUT } else { SHORT_TIMEOUT }, done);
    }

    /// Blocks until it has the totals. For `EXEC` and HTTP, which cannot park a request.
    fn wait<'a>(self, stores: &[&'a Store]) -> Vec<Counted<'a>> {
        let (sender, receiver) = mpsc::sync_channel(1);
        self.spawn(SHORT_TIMEOUT, move |totals| drop(sender.send(totals)));
        paired(stores, block_in_place(|| receiver.recv().unwrap_or_default()))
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
            let partitions = self.map.placements.get(group).map(Vec::as_slice).unwrap_or_default();
            let of_range = |range: usize| {
                let partition = partitions.get(range * partitions.len() / ranges)?;
                let mut holders = partition.leader.iter().chain(&partition.in_sync);
                holders.find_map(|node| answers.get(node)?.get(number)?.get(range))
            };
            let missing_ranges = (0..ranges).filter(|range| of_range(*range).is_none()).count();
            let missing_partitions = (missing_ranges * partitions.len()).div_ceil(ranges);
            totals
                .push((*index, Count { missing_partitions, ..Count::sum((0..ranges).filter_map(of_range)) }));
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
        let store = fixture.node.registry.get(0).unwrap();
        keyspace::keyspace(&mut page, store, &total);
        keyspace::key_sizes(&mut page, store, &total);
        assert_eq!(
            page.text,
            "db0:keys=2,expires=0,avg_ttl=0,subexpiry=0\r\ndb0_distrib_strings_sizes:1=2\r\n"
        );
    }
}
