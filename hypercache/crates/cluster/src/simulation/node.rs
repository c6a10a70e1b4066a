//! A simulated node. The cluster code is real, and small stubs replace the clients and the data.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hypercache_config as config;
use hypercache_config::Secret;
use hypercache_fixtures::faulty_disk::FaultyDisk;
use parking_lot::Mutex;
use rand::seq::IndexedRandom;
use tokio::time::{Instant, sleep};

use super::ledger::Ledger;
use super::links;
use super::links::PORTS;
use super::traffic::Traffic;
use crate::map::{MemberStatus, Partition, PartitionId};
use crate::peers::Respond;
use crate::recovery::Verdict;
use crate::stores::Rules;
use crate::*;

/// The length of a simulation step. The nodes check their state in each one.
pub(super) const STEP: Duration = Duration::from_millis(1);
/// The timeout for a metadata change.
const WITHIN: Duration = Duration::from_secs(3);

/// An injected bug, to show that the simulation finds it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum InjectedBug {
    /// Nodes serve without a lease.
    AnswersForever,
    /// Nodes execute each request twice.
    DoesTwice,
    /// Nodes lose their Raft log.
    Forgets,
    /// Nodes use the recovery rules of `old_entries`.
    OldRecovery,
}

impl InjectedBug {
    pub(super) const ALL: [Self; 4] =
        [Self::AnswersForever, Self::DoesTwice, Self::Forgets, Self::OldRecovery];
}

/// The configuration and state that a simulated node starts with.
#[derive(Clone)]
pub(super) struct NodeSetup {
    /// Counts from 1.
    pub(super) number: usize,
    /// The number of nodes, and how many of them form the cluster.
    pub(super) nodes: usize,
    pub(super) founders: usize,
    pub(super) disk: FaultyDisk,
    /// The node's wall clock, which may jump backwards.
    pub(super) clock: u64,
    /// The replication factors of the initial stores, and their number of partitions.
    pub(super) factors: &'static [u8],
    pub(super) partitions: usize,
    /// Whether the node generates load besides managing its partitions.
    pub(super) is_busy: bool,
    pub(super) election_timeout: Duration,
    pub(super) flaw: Option<InjectedBug>,
    /// Requests a clean shutdown.
    pub(super) must_stop: Arc<AtomicBool>,
    /// The node's map version, while the node considers the cluster healthy.
    pub(super) is_healthy: Arc<Mutex<Option<u64>>>,
    pub(super) ledger: Arc<Mutex<Ledger>>,
    pub(super) traffic: Arc<Traffic>,
}

fn address(node: usize) -> String {
    turmoil::lookup(name(node)).to_string()
}

pub(super) fn name(node: usize) -> String {
    format!("node-{node}")
}

fn now() -> Duration {
    turmoil::sim_elapsed().expect("the caller runs in the simulation")
}

impl NodeSetup {
    fn setup(&self) -> Setup {
        let at = |port| Endpoint { host: address(self.number), port };
        let [rpc, gossip] = PORTS;
        let store = |factor: u8| {
            let mut store = config::Store::named(format!("store-{factor}"));
            store.replication_factor = factor;
            Rules::of(&store)
        };
        Setup {
            tls: Arc::default(),
            config: config::Cluster {
                enabled: true,
                seeds: (1..=self.nodes).map(|node| format!("{}:{gossip}", address(node))).collect(),
                expect: self.founders,
                secret: Some(Secret("a secret of simulations".to_owned())),
                election_timeout: self.election_timeout,
                ..config::Cluster::default()
            },
            common: FoundingConfig {
                partitions: self.partitions,
                stores: self.factors.iter().copied().map(store).collect(),
            },
            can_persist: true,
            name: name(self.number),
            version: "1",
            commit: "unknown",
            generation: self.clock,
            endpoints: Endpoints { resp: at(1), cluster: at(2), http: at(3), rpc: at(rpc) },
            gossip_endpoint: at(gossip),
            disk: Arc::new(self.disk.clone()),
            directory: Path::new("/cluster").to_owned(),
        }
    }

    /// Runs until the node is killed or asked to stop.
    pub(super) async fn live(self) -> turmoil::Result {
        let shared = Shared::start(self.setup(), links::network(&self.traffic).await?).await?;
        let times = if self.flaw == Some(InjectedBug::DoesTwice) { 2 } else { 1 };
        shared.wire.answer(Kind::Forward, Arc::new(Handler { ledger: Arc::clone(&self.ledger), times }));
        shared.ready();
        let node = Arc::new(Node { config: self, shared, handing_over: Mutex::default() });
        if node.config.is_busy {
            tokio::spawn(Arc::clone(&node).ask_others());
            tokio::spawn(Arc::clone(&node).change_stores());
            tokio::spawn(Arc::clone(&node).drain_nodes());
        }
        tokio::spawn(Arc::clone(&node).lead_partitions());
        tokio::spawn(Arc::clone(&node).report());
        let mut version = 0;
        while !node.config.must_stop.load(Relaxed) {
            node.note(&mut version);
            sleep(STEP).await;
        }
        let stop = async {
            let (raft_group, node_id) = (&node.shared.raft_group, node.shared.identity.node());
            let stopping = Change::Stopping { node: node_id, voters: raft_group.view().voters };
            if !node.shared.view.lease_left().is_zero() {
                drop(propose(raft_group, stopping, WITHIN).await);
            }
            node.shared.leave().await;
        };
        // The node serves until its lease ends, which is after a transfer of the Raft leadership.
        let mut stop = std::pin::pin!(stop);
        while tokio::time::timeout(STEP, &mut stop).await.is_err() {
            node.note(&mut version);
        }
        Ok(())
    }
}

/// Handles requests and records each execution.
struct Handler {
    ledger: Arc<Mutex<Ledger>>,
    times: usize,
}

impl Respond for Handler {
    fn respond(&self, _: NodeId, request: Request) -> Answer<String> {
        let request_id = request.body.first_chunk().map(|number| usize::from_le_bytes(*number));
        (0..self.times).for_each(|_| self.ledger.lock().begin(request_id.expect("the request has a number")));
        let pause = rand::random_range(0..5_u64).pow(4);
        Box::pin(async move {
            sleep(Duration::from_millis(pause)).await;
            Ok(request.body)
        })
    }
}

struct Node {
    config: NodeSetup,
    shared: Arc<Shared>,
    /// The partitions that the node leads but has stopped serving.
    handing_over: Mutex<BTreeSet<PartitionId>>,
}

impl Node {
    /// The partitions that the node serves now.
    fn led(&self) -> Vec<PartitionId> {
        let (view, me) = (&self.shared.view, self.shared.identity.node());
        if !view.may_serve_at(Instant::now().into_std())
            && self.config.flaw != Some(InjectedBug::AnswersForever)
        {
            return Vec::new();
        }
        let (map, handing_over) = (view.map(), self.handing_over.lock());
        let led = map
            .partitions()
            .filter(|(id, partition)| partition.leader == Some(me) && !handing_over.contains(id));
        led.map(|(id, _)| id).collect()
    }

    fn note(&self, version: &mut u64) {
        let metadata = self.shared.raft_group.metadata();
        let mut ledger = self.config.ledger.lock();
        if metadata.version != *version {
            if metadata.version < *version {
                ledger.broken = Some(format!("node {} goes back from version {version}", self.config.number));
            }
            *version = metadata.version;
            ledger.check_metadata(self.config.number, &metadata);
        }
        self.shared.followed.send_replace(metadata.version);
        for partition in self.led() {
            ledger.answers(self.config.number, partition, now(), self.shared.view.map().version);
            if self.config.flaw != Some(InjectedBug::AnswersForever) {
                ledger.check_data(self.shared.identity.node(), partition);
            }
        }
        let is_complete = metadata.map.has_formed()
            && metadata.map.unserved() == 0
            && metadata.map.missing_replicas() == 0
            && self.shared.view.may_serve_at(Instant::now().into_std());
        *self.config.is_healthy.lock() = is_complete.then_some(metadata.map.version);
        if ledger.dumps_state {
            let (number, view) = (self.config.number, self.shared.raft_group.view());
            let (down, missing) = (metadata.map.down(), metadata.map.missing_replicas());
            let line =
                format!("node {number} knows {view:?}, {missing} missing replicas, and as down {down:?}");
            ledger.record(now(), &line);
        }
    }

    fn peers(&self) -> Vec<NodeId> {
        let (map, me) = (self.shared.view.map(), self.shared.identity.node());
        map.members.keys().copied().filter(|node| *node != me).collect()
    }

    /// Sends requests continuously, without waiting for the responses.
    async fn ask_others(self: Arc<Self>) {
        loop {
            sleep(Duration::from_millis(rand::random_range(1..60))).await;
            for to in self.peers() {
                let request_id = self.config.ledger.lock().ask();
                let request = Request {
                    kind: Kind::Forward,
                    body: Bytes::copy_from_slice(&request_id.to_le_bytes()),
                    deadline: Duration::from_millis(rand::random_range(5..2000)),
                    trace: None,
                };
                let (answer, ledger) = (self.shared.wire.call(to, request), Arc::clone(&self.config.ledger));
                tokio::spawn(async move {
                    let outcome = answer.await.map(drop);
                    ledger.lock().learn(request_id, outcome);
                });
            }
        }
    }

    /// Creates and drops stores repeatedly.
    async fn change_stores(self: Arc<Self>) {
        for round in 0..u32::MAX {
            sleep(Duration::from_millis(rand::random_range(100..3000))).await;
            let name = format!("{}-{}-{round}", name(self.config.number), self.config.clock);
            let change = Change::MakeStore(Rules::of(&config::Store::named(name.clone())));
            // A store whose creation is not acknowledged is neither recorded nor dropped.
            let Ok(since) = propose(&self.shared.raft_group, change, WITHIN).await else { continue };
            self.config.ledger.lock().made(name.clone(), since);
            sleep(Duration::from_millis(rand::random_range(0..3000))).await;
            self.config.ledger.lock().drops(name.clone());
            drop(propose(&self.shared.raft_group, Change::DropStore { name }, WITHIN).await);
        }
    }

    /// Drains nodes and brings them back.
    async fn drain_nodes(self: Arc<Self>) {
        loop {
            sleep(Duration::from_millis(rand::random_range(1000..20_000))).await;
            if self.config.ledger.lock().is_settling {
                return;
            }
            let Some(node) = self.peers().choose(&mut rand::rng()).copied() else { continue };
            for standing in [MemberStatus::Draining, MemberStatus::Up] {
                // A node that is down must not be marked up here.
                if self.shared.view.map().is_live(node) {
                    drop(propose(&self.shared.raft_group, Change::Stand { node, standing }, WITHIN).await);
                }
                sleep(Duration::from_millis(rand::random_range(0..5000))).await;
            }
        }
    }

    /// Reports this node's replicas of partitions without a leader, and accepts a loss as an operator would: only when
    /// all nodes are up.
    async fn report(self: Arc<Self>) {
        let me = self.shared.identity.node();
        self.shared.view.newer_than(0).await;
        self.config.ledger.lock().disks.start(self.config.number, me);
        loop {
            let map = Arc::clone(&self.shared.view.map());
            let (mut reports, mut lost) = (Vec::new(), Vec::new());
            for (id, partition) in map.partitions() {
                let disks = &mut self.config.ledger.lock().disks;
                if partition.leader.is_some() {
                    if partition.is_current(me) {
                        disks.confirm(id, me);
                    }
                } else if !partition.recovery.reports.contains_key(&me) {
                    reports.push((id, partition.generation, disks.report(id, me)));
                } else if partition.verdict(&map) == Verdict::Lost && map.down().is_empty() {
                    lost.push((id, partition.generation));
                }
            }
            let report = (!reports.is_empty()).then_some(Change::Report { node: me, reports });
            let change = report.or((!lost.is_empty()).then_some(Change::AcceptLoss { partitions: lost }));
            if let Some(change) = change.filter(|_| self.config.flaw != Some(InjectedBug::OldRecovery)) {
                drop(propose(&self.shared.raft_group, change, WITHIN).await);
            }
            sleep(Duration::from_millis(rand::random_range(20..100))).await;
        }
    }

    /// Acts as the leader of its partitions, with replicas that catch up instantly.
    async fn lead_partitions(self: Arc<Self>) {
        let me = self.shared.identity.node();
        // Each partition as it was when a change of its in-sync set was proposed, and the nodes in that proposal.
        let mut proposed = BTreeMap::<PartitionId, (Partition, BTreeSet<NodeId>)>::new();
        loop {
            sleep(Duration::from_millis(rand::random_range(50..200))).await;
            for id in self.led() {
                let map = Arc::clone(&self.shared.view.map());
                let Some(partition) = map.get(id).filter(|_| self.led().contains(&id)) else { continue };
                let pending = proposed.entry(id).or_default();
                if pending.0 != *partition {
                    *pending = (partition.clone(), BTreeSet::new());
                }
                let mut caught_up = vec![me];
                {
                    let disks = &mut self.config.ledger.lock().disks;
                    let others = partition.replicas.iter().filter(|node| **node != me && map.is_live(**node));
                    caught_up.extend(others.filter(|node| disks.sync(id, me, **node)));
                    pending.1.extend(partition.in_sync.iter().chain(&caught_up));
                    if !id.is_short(partition.in_sync.len()) {
                        disks.write(id, me, &pending.1);
                    }
                }
                let generation = partition.generation;
                if caught_up.len() != partition.in_sync.len()
                    || !caught_up.iter().all(|node| partition.is_current(*node))
                {
                    let change =
                        Change::InSync { partition: id, generation, in_sync: caught_up, seen: map.version };
                    drop(propose(&self.shared.raft_group, change, WITHIN).await);
                } else if let Some(to) = partition.in_sync.first().filter(|first| **first != me) {
                    self.hand_over(id, generation, *to).await;
                }
            }
        }
    }

    async fn hand_over(&self, partition: PartitionId, generation: u32, to: NodeId) {
        self.handing_over.lock().insert(partition);
        loop {
            let change = Change::HandOver { partition, generation, to };
            let decided = propose(&self.shared.raft_group, change, WITHIN).await;
            self.shared.catch_up(&decided).await;
            let has_changed =
                self.shared.view.map().get(partition).is_none_or(|now| now.generation != generation);
            if has_changed || matches!(decided, Err(ProposeError::Refused(_))) {
                break;
            }
        }
        self.handing_over.lock().remove(&partition);
    }
}
