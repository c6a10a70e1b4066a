//! Node discovery and liveness by gossip (chitchat). Gossip only supplies candidates; Raft decides membership.

pub mod address_book;
pub mod contacts;
pub mod datagrams;
pub mod pacing;
pub mod pulse;
mod referrals;
pub mod seeds;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use chitchat::{Chitchat, ChitchatConfig, ChitchatHandle, ChitchatId, FailureDetectorConfig, NodeState};
use hypercache_config as config;
use hypercache_telemetry::Event;
use hypercache_telemetry::events::cluster::NodeNotAdmitted;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::net::lookup_host;
use tokio::sync::{Notify, watch};

use crate::NodeId;
use crate::admission::{self, Evidence, Own, Reason, Verdict};
use crate::claim::Claim;
use crate::features::Level;
use crate::gossip::contacts::Contacts;
use crate::gossip::datagrams::{Counts, Datagrams, SocketState};
use crate::gossip::pacing::Pacing;
use crate::gossip::pulse::Heartbeats;
use crate::gossip::seeds::Seeds;
use crate::identity::JoinPromise;
use crate::map::{Endpoint, Endpoints};
use crate::network::DatagramSocket;
use crate::next_step::Trouble;
use crate::secret::Key;

/// The interval between two gossip rounds.
const ROUND: Duration = Duration::from_millis(200);
/// The failure detector's phi threshold: the negative logarithm of the probability of a false positive.
const PHI: f64 = 8.0;
/// How long dead nodes are remembered.
const DEAD_NODE_GRACE: Duration = Duration::from_secs(600);
/// The interval between attempts to contact the seeds while too few nodes are known.
const SEARCH: Duration = Duration::from_secs(1);
/// The chitchat key that holds a node's announcement.
const KEY: &str = "node";
/// Longer announcements are ignored.
const TEXT_BYTES_MAX: usize = 4096;

/// The state that a node publishes about itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Announcement {
    pub id: NodeId,
    pub name: String,
    pub zone: String,
    pub endpoints: Endpoints,
    /// The cluster that it has promised to join.
    #[serde(rename = "pledge")]
    pub join_promise: Option<JoinPromise>,
    /// Whether that cluster has formed, as far as the node knows.
    pub has_formed: bool,
    /// Whether it can serve clients.
    pub is_ready: bool,
    /// The highest feature level that its build supports.
    pub feature_level: Level,
    /// The node's version.
    pub version: String,
    /// The commit of its build.
    pub commit: String,
    /// The node's advertised Sentinel port, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sentinel_port: Option<u16>,
    /// The zone that the node reports to clients instead of `zone`. Only `zone` affects the placement of replicas.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reported_zone: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trouble: Option<Trouble>,
    /// Whether the node must not found a cluster yet, because its seeds may already belong to a cluster.
    pub awaits_seeds: bool,
    pub claim: Claim,
    /// The node's advertised gossip address.
    pub gossip: Endpoint,
    /// See `Origin::members`.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub former_members: BTreeSet<NodeId>,
}

/// The live nodes by ID, including this one.
pub type LiveNodes = BTreeMap<NodeId, Announcement>;

pub struct Setup {
    pub config: config::Cluster,
    pub socket: Box<dyn DatagramSocket>,
    /// The advertised address of the socket.
    pub at: Endpoint,
    /// Increases with each start of the node.
    pub generation: u64,
    pub contacts: Arc<Contacts>,
}

pub struct Gossip {
    handle: ChitchatHandle,
    own: Mutex<Announcement>,
    socket: Arc<SocketState>,
    /// See `Own::seeded`.
    seeded_lineages: Mutex<BTreeSet<u64>>,
    live_nodes: watch::Receiver<Arc<LiveNodes>>,
    /// The heartbeat statistics of the other nodes.
    pub heartbeats: Heartbeats,
}

impl Gossip {
    /// Starts gossip. Waits until the advertised address resolves. A node at a new address is hidden until `reveal`.
    pub async fn start(setup: Setup, own: Announcement) -> Result<Arc<Self>, String> {
        let listen_addr = setup.socket.address().map_err(|error| error.to_string())?;
        let advertised = resolve(&setup.at).await;
        let socket = Arc::new(SocketState {
            counts: Counts::default(),
            pacing: Pacing::default(),
            seeds: Seeds::new(setup.config.seeds.clone(), listen_addr),
            contacts: setup.contacts,
            received: Notify::new(),
        });
        let key = Key::of(&setup.config);
        let transport = Datagrams { socket: Mutex::new(Some(setup.socket)), key, state: Arc::clone(&socket) };
        let config = ChitchatConfig {
            // Use the ID, so that two nodes with the same name remain distinct.
            chitchat_id: ChitchatId::new(own.id.to_string(), setup.generation, advertised),
            cluster_id: setup.config.name,
            gossip_interval: ROUND,
            listen_addr,
            seed_nodes: setup.config.seeds,
            failure_detector_config: FailureDetectorConfig {
                phi_threshold: PHI,
                initial_interval: 5 * ROUND,
                dead_node_grace_period: DEAD_NODE_GRACE,
                ..FailureDetectorConfig::default()
            },
            marked_for_deletion_grace_period: DEAD_NODE_GRACE,
            catchup_callback: None,
            extra_liveness_predicate: None,
        };
        let first = if socket.contacts.is_hidden() { Vec::new() } else { vec![(KEY.to_owned(), text(&own))] };
        let handle = chitchat::spawn_chitchat(config, first, &transport).await;
        let handle = handle.map_err(|error| error.to_string())?;
        let (sender, live_nodes) = watch::channel(Arc::new(LiveNodes::from([(own.id, own.clone())])));
        let live = handle.with_chitchat(|chitchat| chitchat.live_nodes_watcher()).await;
        let gossip = Arc::new(Self {
            handle,
            own: Mutex::new(own),
            socket,
            seeded_lineages: Mutex::default(),
            live_nodes,
            heartbeats: Heartbeats::default(),
        });
        tokio::spawn(Arc::clone(&gossip).record_heartbeats());
        tokio::spawn(Arc::clone(&gossip).publish_live_nodes(live, sender));
        tokio::spawn(Arc::clone(&gossip).search(setup.config.expect));
        Ok(gossip)
    }

    /// Subscribes to the set of live nodes.
    pub fn live_nodes(&self) -> watch::Receiver<Arc<LiveNodes>> {
        self.live_nodes.clone()
    }

    pub fn id(&self) -> NodeId {
        self.own.lock().id
    }

    pub fn claim(&self) -> Claim {
        self.own.lock().claim.clone()
    }

    pub fn seeds(&self) -> &Seeds {
        &self.socket.seeds
    }

    pub fn contacts(&self) -> &Contacts {
        &self.socket.contacts
    }

    /// This process, as the judge of other claims.
    pub(crate) fn judge(&self) -> Own {
        Own { claim: self.claim(), seeded: self.seeded_lineages.lock().clone() }
    }

    /// The announcements of the processes with the ID `node`, other than this process.
    pub async fn other_processes(&self, node: NodeId, only_live: bool) -> Vec<Announcement> {
        let node = node.to_string();
        let find = |chitchat: &mut Chitchat| -> Vec<Announcement> {
            let is_wanted = |id: &ChitchatId| {
                *id.node_id == *node
                    && id != chitchat.self_chitchat_id()
                    && (!only_live || chitchat.live_nodes().any(|live| live == id))
            };
            let states = chitchat.node_states().iter().filter(|(id, _)| is_wanted(id));
            states.filter_map(|(_, state)| parse(state)).collect()
        };
        self.handle.with_chitchat(find).await
    }

    pub fn counts(&self) -> &Counts {
        &self.socket.counts
    }

    /// Records the other nodes' heartbeats until this node stops.
    async fn record_heartbeats(self: Arc<Self>) {
        loop {
            let note = |chitchat: &mut Chitchat| {
                for (id, state) in chitchat.node_states() {
                    if let Ok(node) = id.node_id.parse() {
                        self.heartbeats.note(NodeId(node), (id.generation_id, state.heartbeat()));
                    }
                }
            };
            self.handle.with_chitchat(note).await;
            self.socket.received.notified().await;
        }
    }

    /// Updates this node's announcement.
    pub async fn announce(&self, change: impl Fn(&mut Announcement)) {
        {
            let mut own = self.own.lock();
            let before = own.clone();
            change(&mut own);
            if *own == before || self.socket.contacts.is_hidden() {
                return;
            }
        }
        self.publish().await;
    }

    /// Stops withholding this node's announcement.
    pub async fn reveal(&self) {
        if self.socket.contacts.reveal() {
            self.publish().await;
        }
    }

    async fn publish(&self) {
        let set = |chitchat: &mut Chitchat| chitchat.self_node_state().set(KEY, text(&self.own.lock()));
        self.handle.with_chitchat(set).await;
        self.socket.pacing.state_changed();
    }

    /// Starts an exchange with every seed.
    pub fn contact_seeds(&self) {
        self.socket.seeds.addresses().into_iter().for_each(|address| self.contact(address));
    }

    fn contact(&self, address: SocketAddr) {
        // This fails only after gossip has stopped.
        drop(self.handle.gossip(address));
    }

    /// Contacts the seeds until the node is a member and enough nodes are known. The seeds' names may not resolve yet
    /// when this node starts. Also updates the set of addresses to avoid.
    async fn search(self: Arc<Self>, expect: usize) {
        self.socket.seeds.resolve().await;
        self.contact_seeds();
        loop {
            tokio::time::sleep(SEARCH).await;
            let has_formed = self.own.lock().has_formed;
            if !has_formed || self.live_nodes.borrow().len() < expect {
                self.socket.seeds.resolve().await;
                self.contact_seeds();
            }
            let strangers = self.handle.with_chitchat(|chitchat| self.strangers(chitchat)).await;
            self.socket.contacts.set_avoided(strangers);
        }
    }

    /// The addresses to avoid: those, other than seeds, whose last process belongs to another lineage, or had moved to
    /// that address and ended before the cluster recorded the move.
    fn strangers(&self, chitchat: &Chitchat) -> BTreeSet<SocketAddr> {
        let own = &self.judge();
        let seeds = self.socket.seeds.addresses();
        let live: BTreeSet<&ChitchatId> = chitchat.live_nodes().collect();
        let mut processes: Vec<_> = chitchat.node_states().iter().collect();
        processes.sort_by_key(|(id, _)| (live.contains(id), id.generation_id));
        let last: BTreeMap<SocketAddr, (&NodeState, bool)> = processes
            .into_iter()
            .map(|(id, state)| (id.gossip_advertise_addr, (state, live.contains(id))))
            .collect();
        let is_peer = |(state, is_live): (&NodeState, bool)| {
            parse(state).is_some_and(|Announcement { claim: other, .. }| {
                admission::decide(Evidence::Announcement { own, other: &other, chosen: None })
                    == Verdict::Admit
                    && (is_live || !other.is_moved)
            })
        };
        let strangers =
            last.into_iter().filter(|(address, process)| !seeds.contains(address) && !is_peer(*process));
        strangers.map(|(address, _)| address).collect()
    }

    async fn publish_live_nodes(
        self: Arc<Self>,
        mut live: watch::Receiver<BTreeMap<ChitchatId, NodeState>>,
        sender: watch::Sender<Arc<LiveNodes>>,
    ) {
        let mut ignored = BTreeSet::new();
        loop {
            let states = live.borrow_and_update().clone();
            let (now, foreign) = self.read(&states);
            let announced =
                |(id, state): (&ChitchatId, &NodeState)| state.get(KEY).map(|_| id.gossip_advertise_addr);
            let addresses = states.iter().filter_map(announced).collect();
            for name in foreign.difference(&ignored) {
                NodeNotAdmitted { node: name, message: &Reason::OtherLineage.to_string() }.emit();
            }
            ignored = foreign;
            sender.send_if_modified(|before| {
                let changed = **before != now;
                if changed {
                    *before = Arc::new(now);
                    self.socket.pacing.state_changed();
                }
                changed
            });
            // This follows the update of the live nodes, so that a seed never counts as live before its announcement is
            // visible.
            self.socket.seeds.set_live(addresses);
            tokio::select! {
                biased;
                changed = live.changed() => if changed.is_err() { return },
                // A seed's name may later resolve to one of the ignored nodes.
                () = tokio::time::sleep(SEARCH), if !ignored.is_empty() => {}
            }
        }
    }

    /// Chooses one process for each live node. Also returns the names of the nodes that belong to another lineage.
    fn read(&self, live: &BTreeMap<ChitchatId, NodeState>) -> (LiveNodes, BTreeSet<String>) {
        let own = self.own.lock().clone();
        let parsed = live.iter().filter_map(|(id, state)| Some((id.gossip_advertise_addr, parse(state)?)));
        let (processes, seeds): (Vec<_>, _) = (parsed.collect(), self.socket.seeds.addresses());
        let at_seeds = processes.iter().filter(|(address, _)| seeds.contains(address));
        // Ignore the claims of moved nodes. A copied node claims the original cluster's lineage until it has forked,
        // and gossip keeps that claim after the process ends.
        let settled = at_seeds.map(|(_, process)| &process.claim).filter(|claim| !claim.is_moved);
        let seeded: BTreeSet<u64> = settled.filter_map(|claim| Some(claim.lineage.as_ref()?.id())).collect();
        let judge = Own { claim: own.claim.clone(), seeded };
        let (mut nodes, mut foreign) = (LiveNodes::new(), BTreeSet::new());
        // The processes of one node are sorted by generation.
        for (_, process) in processes.into_iter().filter(|(_, process)| process.id != own.id) {
            let chosen = nodes.get(&process.id).map(|known| &known.claim);
            match admission::decide(Evidence::Announcement { own: &judge, other: &process.claim, chosen }) {
                Verdict::Admit => drop(nodes.insert(process.id, process)),
                Verdict::Wait(_) => {}
                Verdict::Refuse(_) => drop(foreign.insert(process.name)),
            }
        }
        nodes.insert(own.id, own);
        *self.seeded_lineages.lock() = judge.seeded;
        (nodes, foreign)
    }
}

fn text(announcement: &Announcement) -> String {
    serde_json::to_string(announcement).expect("an announcement has only strings and numbers")
}

/// Resolves an endpoint, retrying until it succeeds.
async fn resolve(at: &Endpoint) -> SocketAddr {
    loop {
        let found = lookup_host((at.host.as_str(), at.port)).await;
        if let Some(address) = found.ok().and_then(|mut found| found.next()) {
            return address;
        }
        tokio::time::sleep(SEARCH).await;
    }
}

fn parse(state: &NodeState) -> Option<Announcement> {
    serde_json::from_str(state.get(KEY).filter(|text| text.len() <= TEXT_BYTES_MAX)?).ok()
}
