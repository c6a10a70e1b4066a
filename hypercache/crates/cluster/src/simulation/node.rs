//! A node of the simulation: what stands between nodes is real, and a little of what uses it takes the place of clients and data.

use std::collections::BTreeMap;
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hypercache_config as config;
use hypercache_config::Secret;
use hypercache_persistence::disk::faulty::FaultyDisk;
use parking_lot::Mutex;
use rand::seq::IndexedRandom;
use tokio::time::Instant;
use tokio::time::sleep;

use super::ledger::Ledger;
use super::links;
use super::links::PORTS;
use super::traffic::Traffic;
use crate::map::Partition;
use crate::map::PartitionId;
use crate::map::Standing;
use crate::recovery::Verdict;
use crate::stores::Rules;
use crate::*;

/// The nodes look at what they may do so often; the simulation goes on in steps of this length.
pub(super) const STEP: Duration = Duration::from_millis(1);
/// How long a change may take.
const WITHIN: Duration = Duration::from_secs(3);

/// What nodes do wrong when it is to be shown that it would be found.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Flaw {
    /// They answer for their keys without a lease.
    AnswersForever,
    /// They do a thing a second time.
    DoesTwice,
    /// They lose what they had on disk of the consensus.
    Forgets,
    /// They recover as the release without reports does.
    OldRecovery,
}

impl Flaw {
    pub(super) const ALL: [Self; 4] =
        [Self::AnswersForever, Self::DoesTwice, Self::Forgets, Self::OldRecovery];
}

/// What a node finds when it starts, and what it is to do.
#[derive(Clone)]
pub(super) struct Place {
    /// The node, from 1 on.
    pub(super) number: usize,
    /// How many there are, and how many of them are there from the beginning.
    pub(super) nodes: usize,
    pub(super) founders: usize,
    /// What it has on disk.
    pub(super) disk: FaultyDisk,
    /// What its clock tells: whether that goes up depends on who sets it.
    pub(super) clock: u64,
    /// Replication factors of the first stores, and how many partitions each has.
    pub(super) factors: &'static [u8],
    pub(super) partitions: usize,
    /// Whether it does anything beside looking after its partitions.
    pub(super) is_busy: bool,
    /// What its configuration has for `cluster.election_timeout`.
    pub(super) election_timeout: Duration,
    /// What it does wrong.
    pub(super) flaw: Option<Flaw>,
    /// It is to end in order.
    pub(super) is_to_stop: Arc<AtomicBool>,
    /// Whether all is as it should be, as it sees it.
    pub(super) is_well: Arc<Mutex<Option<u64>>>,
    /// What it did and saw.
    pub(super) ledger: Arc<Mutex<Ledger>>,
    /// How much it has sent.
    pub(super) traffic: Arc<Traffic>,
}

fn address(node: usize) -> String {
    turmoil::lookup(name(node)).to_string()
}

/// What a node is called.
pub(super) fn name(node: usize) -> String {
    format!("node-{node}")
}

fn now() -> Duration {
    turmoil::sim_elapsed().expect("it runs in the simulation")
}

impl Place {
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
            common: Common {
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
            folder: Path::new("/cluster").to_owned(),
        }
    }

    /// Lives until it is killed, or told to stop.
    pub(super) async fn live(self) -> turmoil::Result {
        let shared = Shared::start(self.setup(), links::network(&self.traffic).await?).await?;
        let times = if self.flaw == Some(Flaw::DoesTwice) { 2 } else { 1 };
        shared.wire.answer(Kind::Forward, Arc::new(Doer { ledger: Arc::clone(&self.ledger), times }));
        shared.ready(true);
        let node = Arc::new(Node { place: self, shared, handing_over: Mutex::default() });
        if node.place.is_busy {
            tokio::spawn(Arc::clone(&node).ask_others());
            tokio::spawn(Arc::clone(&node).change_stores());
            tokio::spawn(Arc::clone(&node).change_standings());
        }
        tokio::spawn(Arc::clone(&node).look_after_partitions());
        tokio::spawn(Arc::clone(&node).report());
        let mut version = 0;
        while !node.place.is_to_stop.load(Relaxed) {
            node.note(&mut version);
            sleep(STEP).await;
        }
        node.shared.leave().await;
        Ok(())
    }
}

/// Does what other nodes ask for, which is to be counted.
struct Doer {
    ledger: Arc<Mutex<Ledger>>,
    times: usize,
}

impl Respond for Doer {
    fn respond(&self, _: NodeId, request: Request) -> Answer<String> {
        let errand = request.body.first_chunk().map(|number| usize::from_le_bytes(*number));
        (0..self.times).for_each(|_| self.ledger.lock().begin(errand.expect("it has a number")));
        let pause = rand::random_range(0..5_u64).pow(4);
        Box::pin(async move {
            sleep(Duration::from_millis(pause)).await;
            Ok(request.body)
        })
    }
}

struct Node {
    place: Place,
    shared: Arc<Shared>,
    /// Partitions that it leads and answers for no more.
    handing_over: Mutex<BTreeSet<PartitionId>>,
}

impl Node {
    /// The partitions that it answers for now.
    fn led(&self) -> Vec<PartitionId> {
        let (view, me) = (&self.shared.view, self.shared.identity.node());
        if !view.may_serve_at(Instant::now().into_std()) && self.place.flaw != Some(Flaw::AnswersForever) {
            return Vec::new();
        }
        let (map, handing_over) = (view.map(), self.handing_over.lock());
        let led = map
            .partitions()
            .filter(|(id, partition)| partition.leader == Some(me) && !handing_over.contains(id));
        led.map(|(id, _)| id).collect()
    }

    fn note(&self, version: &mut u64) {
        let agreement = Arc::clone(&self.shared.meta.agreed().borrow());
        let mut ledger = self.place.ledger.lock();
        if agreement.version != *version {
            if agreement.version < *version {
                ledger.broken = Some(format!("node {} goes back from version {version}", self.place.number));
            }
            *version = agreement.version;
            ledger.agreed(self.place.number, &agreement);
        }
        self.shared.followed.send_replace(agreement.version);
        for partition in self.led() {
            ledger.answers(self.place.number, partition, now(), self.shared.view.map().version);
            if self.place.flaw != Some(Flaw::AnswersForever) {
                ledger.check_data(self.shared.identity.node(), partition);
            }
        }
        let is_whole = agreement.map.has_formed()
            && agreement.map.unserved() == 0
            && agreement.map.missing_replicas() == 0
            && self.shared.view.may_serve_at(Instant::now().into_std());
        *self.place.is_well.lock() = is_whole.then_some(agreement.map.version);
        if ledger.is_asked {
            let (number, view) = (self.place.number, self.shared.meta.view());
            let (down, missing) = (agreement.map.down(), agreement.map.missing_replicas());
            let told =
                format!("node {number} knows {view:?}, {missing} missing replicas, and as down {down:?}");
            ledger.tell(now(), &told);
        }
    }

    fn peers(&self) -> Vec<NodeId> {
        let (map, me) = (self.shared.view.map(), self.shared.identity.node());
        map.members.keys().copied().filter(|node| *node != me).collect()
    }

    /// Asks others for something all the time, and waits for no answer before it goes on.
    async fn ask_others(self: Arc<Self>) {
        loop {
            sleep(Duration::from_millis(rand::random_range(1..60))).await;
            for to in self.peers() {
                let errand = self.place.ledger.lock().ask();
                let request = Request {
                    kind: Kind::Forward,
                    body: Bytes::copy_from_slice(&errand.to_le_bytes()),
                    deadline: Duration::from_millis(rand::random_range(5..2000)),
                    trace: None,
                };
                let (answer, ledger) = (self.shared.wire.call(to, request), Arc::clone(&self.place.ledger));
                tokio::spawn(async move {
                    let outcome = answer.await.map(drop);
                    ledger.lock().learn(errand, outcome);
                });
            }
        }
    }

    /// Makes a store and drops it again, and so on.
    async fn change_stores(self: Arc<Self>) {
        for round in 0.. {
            sleep(Duration::from_millis(rand::random_range(100..3000))).await;
            let name = format!("{}-{}-{round}", name(self.place.number), self.place.clock);
            let change = Change::MakeStore(Rules::of(&config::Store::named(name.clone())));
            // One of which nobody knows whether it is there stays, if it is.
            let Ok(since) = propose(&self.shared.meta, change, WITHIN).await else { continue };
            self.place.ledger.lock().made(name.clone(), since);
            sleep(Duration::from_millis(rand::random_range(0..3000))).await;
            self.place.ledger.lock().drops(name.clone());
            drop(propose(&self.shared.meta, Change::DropStore { name }, WITHIN).await);
        }
    }

    /// Has nodes hand over what they have, and take it again.
    async fn change_standings(self: Arc<Self>) {
        loop {
            sleep(Duration::from_millis(rand::random_range(1000..20_000))).await;
            if self.place.ledger.lock().is_calm {
                return;
            }
            let Some(node) = self.peers().choose(&mut rand::rng()).copied() else { continue };
            for standing in [Standing::Draining, Standing::Up] {
                // Nobody says of one that is down that it is there.
                if self.shared.view.map().is_there(node) {
                    drop(propose(&self.shared.meta, Change::Stand { node, standing }, WITHIN).await);
                }
                sleep(Duration::from_millis(rand::random_range(0..5000))).await;
            }
        }
    }

    /// Reports this node's replicas of partitions without a leader, and accepts a loss as an operator would: only when all
    /// nodes are up.
    async fn report(self: Arc<Self>) {
        let me = self.shared.identity.node();
        self.shared.view.newer_than(0).await;
        self.place.ledger.lock().disks.start(self.place.number, me);
        loop {
            let map = Arc::clone(&self.shared.view.map());
            let (mut reports, mut lost) = (Vec::new(), Vec::new());
            for (id, partition) in map.partitions() {
                let disks = &mut self.place.ledger.lock().disks;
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
            if let Some(change) = change.filter(|_| self.place.flaw != Some(Flaw::OldRecovery)) {
                drop(propose(&self.shared.meta, change, WITHIN).await);
            }
            sleep(Duration::from_millis(rand::random_range(20..100))).await;
        }
    }

    /// Does for partitions what a leader does, as if replicas needed no time to catch up.
    async fn look_after_partitions(self: Arc<Self>) {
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
                    let disks = &mut self.place.ledger.lock().disks;
                    let others =
                        partition.replicas.iter().filter(|node| **node != me && map.is_there(**node));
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
                    drop(propose(&self.shared.meta, change, WITHIN).await);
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
            let decided = propose(&self.shared.meta, change, WITHIN).await;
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
