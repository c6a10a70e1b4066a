//! The `Keyspace` section of `INFO`.
//!
//! On the ordinary port of a cluster it counts the keys of all nodes, as `DBSIZE` does. If a partition's leader does not
//! answer in time, an in-sync replica's count is used. A partition with neither is left out, so `INFO` never fails.

use std::collections::BTreeMap;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::mpsc;
use std::time::Duration;
use std::time::Instant;

use bytes::Bytes;
use futures_util::future::join_all;
use tokio::runtime::Handle;
use tokio::runtime::RuntimeFlavor;

use crate::admin::NodeState;
use crate::admin::info::Facts;
use crate::admin::info::Page;
use crate::client::Session;
use crate::cluster::Cluster;
use crate::cluster::ClusterMap;
use crate::cluster::NodeId;
use crate::cluster::features::Level;
use crate::cluster::peers::Answer;
use crate::cluster::peers::Kind;
use crate::cluster::peers::Request;
use crate::cluster::peers::Respond;
use crate::config::PlacementGroup;
use crate::store::Registry;
use crate::store::Store;

/// The feature level that adds `Kind::Census`.
const LEVEL: Level = 3;
/// How long `INFO` waits for the other nodes.
const TIMEOUT: Duration = Duration::from_secs(1);
/// The same without a quorum, when failed nodes are never marked as down, and where waiting blocks a thread.
const SHORT_TIMEOUT: Duration = Duration::from_millis(250);

/// Keys, and keys with a TTL.
type Count = (usize, usize);
/// What one node holds: by store number, the count of each of the `cluster.partitions` slot ranges.
type Counts = BTreeMap<u64, Vec<Count>>;

/// `# Keyspace`, with the keys that this node leads.
pub fn local(facts: &Facts<'_>, page: &mut Page) {
    for store in facts.node.visible_stores(facts.session) {
        let census = facts.node.registry.own_census(store);
        line(page, store.index(), (census.keys, census.expiring));
    }
}

fn line(page: &mut Page, index: usize, (keys, expiring): Count) {
    if keys > 0 {
        page.line(&format!("db{index}"), format_args!("keys={keys},expires={expiring},avg_ttl=0"));
    }
}

fn counts(registry: &Registry) -> Counts {
    let shards = registry.shards_of_partition();
    let of_store = |store: &Store| {
        let of_range = |range: usize| {
            let all = (range * shards..(range + 1) * shards).map(|shard| store.keyspace().census_of(shard));
            all.fold((0, 0), |sum, census| (sum.0 + census.keys, sum.1 + census.expiring))
        };
        (store.shared_as(), (0..registry.partitions()).map(of_range).collect())
    };
    registry.all().map(of_store).collect()
}

/// Answers `Kind::Census`. It takes no lock.
pub struct CensusResponder(pub Arc<Registry>);

impl Respond for CensusResponder {
    fn respond(&self, _: NodeId, _: Request) -> Answer<String> {
        let body = serde_json::to_vec(&counts(&self.0)).map(Bytes::from).map_err(|error| error.to_string());
        Box::pin(std::future::ready(body))
    }
}

/// A count that needs other nodes.
pub struct Survey {
    cluster: Arc<Cluster>,
    registry: Arc<Registry>,
    map: Arc<ClusterMap>,
    /// The index, number and group of each store that the client may see.
    stores: Vec<(usize, u64, PlacementGroup)>,
    /// The other nodes that are up and have replicas of these stores.
    peers: BTreeSet<NodeId>,
}

impl Survey {
    /// Returns none if `local` is the answer: on the cluster port, if this node leads everything, and while a member runs
    /// an older build.
    pub fn plan(node: &NodeState, session: &Session) -> Option<Self> {
        let cluster = node.cluster.as_ref().filter(|_| !session.redirected)?;
        if cluster.agreed().borrow().feature_level < LEVEL {
            return None;
        }
        let (map, me) = (Arc::clone(&cluster.view().map()), cluster.me());
        let visible = node.visible_stores(session).into_iter();
        let stores: Vec<_> = visible.map(|store| (store.index(), store.shared_as(), store.group())).collect();
        let partitions = stores.iter().filter_map(|(_, _, group)| map.placements.get(group)).flatten();
        let remote: Vec<_> = partitions.filter(|partition| partition.leader != Some(me)).collect();
        if remote.is_empty() {
            return None;
        }
        let holders = remote.iter().flat_map(|partition| partition.leader.iter().chain(&partition.in_sync));
        let peers = holders.copied().filter(|peer| *peer != me && map.is_there(*peer)).collect();
        Some(Self { cluster: Arc::clone(cluster), registry: Arc::clone(&node.registry), map, stores, peers })
    }

    /// Asks the other nodes, and calls `done` with the section's lines on the cluster's runtime.
    pub fn start(self, done: impl FnOnce(String) + Send + 'static) {
        let has_lease = self.cluster.view().may_serve_at(Instant::now());
        self.spawn(if has_lease { TIMEOUT } else { SHORT_TIMEOUT }, done);
    }

    /// Blocks until it has the section's lines. For `EXEC` and HTTP, which cannot park a request.
    pub fn wait(self) -> String {
        let (sender, receiver) = mpsc::sync_channel(1);
        self.spawn(SHORT_TIMEOUT, move |lines| drop(sender.send(lines)));
        let wait = || receiver.recv().unwrap_or_default();
        if Handle::try_current().is_ok_and(|runtime| runtime.runtime_flavor() == RuntimeFlavor::MultiThread) {
            tokio::task::block_in_place(wait)
        } else {
            wait()
        }
    }

    fn spawn(self, timeout: Duration, done: impl FnOnce(String) + Send + 'static) {
        // The cluster's runtime ends only after the node has closed its connections.
        Arc::clone(&self.cluster).spawn(async move {
            let peers = self.cluster.peers();
            let calls = self.peers.iter().map(|&peer| {
                let request =
                    Request { kind: Kind::Census, body: Bytes::new(), deadline: timeout, trace: None };
                let call = tokio::time::timeout(timeout, peers.call(peer, request));
                async move { Some((peer, serde_json::from_slice::<Counts>(&call.await.ok()?.ok()?).ok()?)) }
            });
            let calls: Vec<_> = calls.collect();
            let mut answers: BTreeMap<_, _> = join_all(calls).await.into_iter().flatten().collect();
            answers.insert(self.cluster.me(), counts(&self.registry));
            done(self.lines(&answers));
        });
    }

    fn lines(&self, answers: &BTreeMap<NodeId, Counts>) -> String {
        let (mut page, ranges) = (Page { text: String::new() }, self.registry.partitions());
        for (index, number, group) in &self.stores {
            let Some(partitions) = self.map.placements.get(group) else { continue };
            let of_range = |range: usize| {
                let partition = partitions.get(range * partitions.len() / ranges)?;
                let mut holders = partition.leader.iter().chain(&partition.in_sync);
                holders.find_map(|node| answers.get(node)?.get(number)?.get(range).copied())
            };
            let total = (0..ranges).filter_map(of_range).fold((0, 0), |sum, it| (sum.0 + it.0, sum.1 + it.1));
            line(&mut page, *index, total);
        }
        page.text
    }
}
