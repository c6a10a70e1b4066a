//! Finds the other nodes and notices whether they live, by gossip (chitchat). It decides nothing: it tells whom to ask.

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
use crate::gossip::pulse::Pulses;
use crate::identity::Pledge;
use crate::map::Endpoint;
use crate::map::Endpoints;
use crate::network::DatagramSocket;
use crate::secret::Key;

/// Time between two rounds.
const ROUND: Duration = Duration::from_millis(200);
/// How sure of its death a node has to be that takes another for dead, as the negative logarithm of the chance to be wrong.
const PHI: f64 = 8.0;
/// How long dead nodes are remembered.
const REMEMBERED: Duration = Duration::from_secs(600);
/// Time between two looks for those that the configuration names, while too few have been found.
const SEARCH: Duration = Duration::from_secs(1);
/// The key below which a node tells of itself.
const KEY: &str = "node";
/// Longer texts are not read; a node says less of itself.
const TEXT_BYTES_MAX: usize = 4096;

/// What a node tells of itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Announcement {
    /// Its number.
    pub id: NodeId,
    /// Its name.
    pub name: String,
    /// Where it stands.
    pub zone: String,
    /// Its doors.
    pub endpoints: Endpoints,
    /// The cluster that it has promised to belong to.
    pub pledge: Option<Pledge>,
    /// Whether that has formed, as far as the node knows.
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
}

/// All nodes that live, by number; this one among them.
pub type Sighted = BTreeMap<NodeId, Announcement>;

/// What gossip needs to know.
pub struct Setup {
    /// What carries its datagrams.
    pub socket: Box<dyn DatagramSocket>,
    /// How others reach that.
    pub at: Endpoint,
    /// Where others may be found.
    pub seeds: Vec<String>,
    /// How many nodes there are at least.
    pub expect: usize,
    /// Name of the cluster.
    pub cluster: String,
    /// What nodes of the cluster know.
    pub key: Key,
    /// Goes up at each start of the node.
    pub generation: u64,
}

/// Gossip at work.
pub struct Gossip {
    handle: ChitchatHandle,
    own: Mutex<Announcement>,
    sighted: watch::Receiver<Arc<Sighted>>,
    counts: Arc<Counts>,
    pacing: Arc<Pacing>,
    pulses: Pulses,
}

impl Gossip {
    /// Begins. The address that others are to use must be known by then.
    ///
    /// # Errors
    /// In words: the socket cannot be used.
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
            // By number and not by name: two nodes with one name are to be seen as two.
            chitchat_id: ChitchatId::new(own.id.to_string(), setup.generation, advertised),
            cluster_id: setup.cluster,
            gossip_interval: ROUND,
            listen_addr,
            seed_nodes: setup.seeds.clone(),
            failure_detector_config: FailureDetectorConfig {
                phi_threshold: PHI,
                initial_interval: 5 * ROUND,
                dead_node_grace_period: REMEMBERED,
                ..FailureDetectorConfig::default()
            },
            marked_for_deletion_grace_period: REMEMBERED,
            catchup_callback: None,
            extra_liveness_predicate: None,
        };
        let first = vec![(KEY.to_owned(), text(&own))];
        let handle = chitchat::spawn_chitchat(config, first, &transport).await;
        let handle = handle.map_err(|error| error.to_string())?;
        let (sender, sighted) = watch::channel(Arc::new(Sighted::from([(own.id, own.clone())])));
        let live = handle.with_chitchat(|chitchat| chitchat.live_nodes_watcher()).await;
        tokio::spawn(watch_over(live, sender));
        let gossip = Arc::new(Self {
            handle,
            own: Mutex::new(own),
            sighted,
            counts,
            pacing,
            pulses: Pulses::default(),
        });
        tokio::spawn(Arc::clone(&gossip).feel_pulses());
        tokio::spawn(Arc::clone(&gossip).search(setup.seeds, setup.expect));
        Ok(gossip)
    }

    /// The nodes that live, as they change.
    pub fn sighted(&self) -> watch::Receiver<Arc<Sighted>> {
        self.sighted.clone()
    }

    /// Datagrams so far.
    pub fn counts(&self) -> &Counts {
        &self.counts
    }

    /// How much is to be said for it that others are gone.
    pub fn pulses(&self) -> &Pulses {
        &self.pulses
    }

    /// Notes for as long as the node runs when others have given signs of life.
    async fn feel_pulses(self: Arc<Self>) {
        loop {
            let note = |chitchat: &mut Chitchat| {
                for (id, state) in chitchat.node_states() {
                    if let Ok(node) = id.node_id.parse() {
                        self.pulses.note(NodeId(node), (id.generation_id, state.heartbeat()));
                    }
                }
            };
            self.handle.with_chitchat(note).await;
            tokio::time::sleep(ROUND).await;
        }
    }

    /// Tells something else of this node from now on.
    pub async fn announce(&self, change: impl Fn(&mut Announcement)) {
        let told = {
            let mut own = self.own.lock();
            let before = own.clone();
            change(&mut own);
            if *own == before {
                return;
            }
            text(&own)
        };
        self.handle.with_chitchat(|chitchat| chitchat.self_node_state().set(KEY, &told)).await;
        self.pacing.state_changed();
    }

    /// Looks for those that the configuration names until enough have been found: their names may mean nothing yet when this one
    /// starts.
    async fn search(self: Arc<Self>, seeds: Vec<String>, expect: usize) {
        loop {
            tokio::time::sleep(SEARCH).await;
            if self.sighted.borrow().len() >= expect {
                continue;
            }
            for seed in &seeds {
                for address in lookup_host(seed).await.into_iter().flatten() {
                    // It fails only where gossip has ended.
                    if self.handle.gossip(address).is_err() {
                        return;
                    }
                }
            }
        }
    }
}

fn text(announcement: &Announcement) -> String {
    serde_json::to_string(announcement).expect("an announcement has texts and numbers alone")
}

/// The address that a name means now; waits until it means one.
async fn resolve(at: &Endpoint) -> SocketAddr {
    loop {
        let found = lookup_host((at.host.as_str(), at.port)).await;
        if let Some(address) = found.ok().and_then(|mut found| found.next()) {
            return address;
        }
        tokio::time::sleep(SEARCH).await;
    }
}

async fn watch_over(
    mut live: watch::Receiver<BTreeMap<ChitchatId, NodeState>>,
    sender: watch::Sender<Arc<Sighted>>,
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

/// What live nodes tell of themselves; of one that was started anew, what it tells since then.
fn read(live: &BTreeMap<ChitchatId, NodeState>) -> Sighted {
    // In the order of generations for each number.
    let texts = live.values().filter_map(|state| state.get(KEY)).filter(|text| text.len() <= TEXT_BYTES_MAX);
    let announcements = texts.filter_map(|text| serde_json::from_str::<Announcement>(text).ok());
    announcements.map(|announcement| (announcement.id, announcement)).collect()
}
