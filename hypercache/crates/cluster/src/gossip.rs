//! Node discovery and liveness by gossip (chitchat). Gossip only supplies candidates; Raft decides membership.

pub mod datagrams;
pub mod pacing;
pub mod pulse;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use chitchat::Chitchat;
use chitchat::ChitchatConfig;
use chitchat::ChitchatHandle;
use chitchat::ChitchatId;
use chitchat::FailureDetectorConfig;
use chitchat::NodeState;
use parking_lot::Mutex;
use serde::Deserialize;
use serde::Serialize;
use tokio::net::lookup_host;
use tokio::sync::watch;

use crate::NodeId;
use crate::features::Level;
use crate::gossip::datagrams::Counts;
use crate::gossip::datagrams::Datagrams;
use crate::gossip::pacing::Pacing;
use crate::gossip::pulse::Heartbeats;
use crate::identity::JoinPromise;
use crate::map::Endpoint;
use crate::map::Endpoints;
use crate::network::DatagramSocket;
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
    #[serde(default)]
    pub feature_level: Level,
    /// Its version. Releases before 0.3.0 announce none.
    pub version: Option<String>,
    /// The commit of its build. Releases before 0.3.0 announce none.
    pub commit: Option<String>,
    /// Its advertised Sentinel port, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sentinel_port: Option<u16>,
    /// The zone that it reports to clients instead of `zone`, which alone places replicas.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reported_zone: Option<String>,
}

/// The live nodes by ID, including this one.
pub type LiveNodes = BTreeMap<NodeId, Announcement>;

pub struct Setup {
    pub socket: Box<dyn DatagramSocket>,
    /// The advertised address of the socket.
    pub at: Endpoint,
    /// The addresses at which to look for other nodes.
    pub seeds: Vec<String>,
    /// The minimum number of nodes to find.
    pub expect: usize,
    pub cluster: String,
    pub key: Key,
    /// Increases with each start of the node.
    pub generation: u64,
}

pub struct Gossip {
    handle: ChitchatHandle,
    own: Mutex<Announcement>,
    live_nodes: watch::Receiver<Arc<LiveNodes>>,
    counts: Arc<Counts>,
    pacing: Arc<Pacing>,
    heartbeats: Heartbeats,
}

impl Gossip {
    /// Starts gossip. Waits until the advertised address resolves.
    pub async fn start(setup: Setup, own: Announcement) -> Result<Arc<Self>, String> {
        let listen_addr = setup.socket.address().map_err(|error| error.to_string())?;
        let advertised = resolve(&setup.at).await;
        let (counts, pacing) = (Arc::<Counts>::default(), Arc::<Pacing>::default());
        let transport = Datagrams {
            socket: Mutex::new(Some(setup.socket)),
            key: setup.key,
            counts: Arc::clone(&counts),
            pacing: Arc::clone(&pacing),
        };
        let config = ChitchatConfig {
            // Use the ID, so that two nodes with the same name remain distinct.
            chitchat_id: ChitchatId::new(own.id.to_string(), setup.generation, advertised),
            cluster_id: setup.cluster,
            gossip_interval: ROUND,
            listen_addr,
            seed_nodes: setup.seeds.clone(),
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
        let first = vec![(KEY.to_owned(), text(&own))];
        let handle = chitchat::spawn_chitchat(config, first, &transport).await;
        let handle = handle.map_err(|error| error.to_string())?;
        let (sender, live_nodes) = watch::channel(Arc::new(LiveNodes::from([(own.id, own.clone())])));
        let live = handle.with_chitchat(|chitchat| chitchat.live_nodes_watcher()).await;
        tokio::spawn(publish_live_nodes(live, sender));
        let gossip = Arc::new(Self {
            handle,
            own: Mutex::new(own),
            live_nodes,
            counts,
            pacing,
            heartbeats: Heartbeats::default(),
        });
        tokio::spawn(Arc::clone(&gossip).record_heartbeats());
        tokio::spawn(Arc::clone(&gossip).search(setup.seeds, setup.expect));
        Ok(gossip)
    }

    /// Subscribes to the set of live nodes.
    pub fn live_nodes(&self) -> watch::Receiver<Arc<LiveNodes>> {
        self.live_nodes.clone()
    }

    pub fn counts(&self) -> &Counts {
        &self.counts
    }

    /// The heartbeat statistics of the other nodes.
    pub fn heartbeats(&self) -> &Heartbeats {
        &self.heartbeats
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
            tokio::time::sleep(ROUND).await;
        }
    }

    /// Updates this node's announcement.
    pub async fn announce(&self, change: impl Fn(&mut Announcement)) {
        let encoded = {
            let mut own = self.own.lock();
            let before = own.clone();
            change(&mut own);
            if *own == before {
                return;
            }
            text(&own)
        };
        self.handle.with_chitchat(|chitchat| chitchat.self_node_state().set(KEY, &encoded)).await;
        self.pacing.state_changed();
    }

    /// Contacts the seeds until enough nodes are known. Their names may not resolve yet when this node starts.
    async fn search(self: Arc<Self>, seeds: Vec<String>, expect: usize) {
        loop {
            tokio::time::sleep(SEARCH).await;
            if self.live_nodes.borrow().len() >= expect {
                continue;
            }
            for seed in &seeds {
                for address in lookup_host(seed).await.into_iter().flatten() {
                    // This fails only after gossip has stopped.
                    if self.handle.gossip(address).is_err() {
                        return;
                    }
                }
            }
        }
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

async fn publish_live_nodes(
    mut live: watch::Receiver<BTreeMap<ChitchatId, NodeState>>,
    sender: watch::Sender<Arc<LiveNodes>>,
) {
    loop {
        let now = read(&live.borrow_and_update());
        sender.send_if_modified(|before| {
            let changed = **before != now;
            if changed {
                *before = Arc::new(now);
            }
            changed
        });
        if live.changed().await.is_err() {
            return;
        }
    }
}

/// The announcements of the live nodes. For a restarted node, the latest process wins.
fn read(live: &BTreeMap<ChitchatId, NodeState>) -> LiveNodes {
    // The entries of one node are sorted by generation.
    let texts = live.values().filter_map(|state| state.get(KEY)).filter(|text| text.len() <= TEXT_BYTES_MAX);
    let announcements = texts.filter_map(|text| serde_json::from_str::<Announcement>(text).ok());
    announcements.map(|announcement| (announcement.id, announcement)).collect()
}
