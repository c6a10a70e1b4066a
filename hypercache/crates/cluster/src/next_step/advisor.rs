//! Collects a node's `Knowledge`, announces its `Trouble`, and logs its next step.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use hypercache_config as config;
use hypercache_telemetry::Event;
use hypercache_telemetry::events::cluster::NextStepAdvised;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use crate::metadata::ClusterMetadata;
use crate::next_step::{Kind, Knowledge, NextStep, RaftEntry, Trouble, decide, namesakes};
use crate::{Cluster, ClusterMap, NodeId, Shared};

/// The intervals between checks: the first applies while there is no step, the second while there is a step.
const INTERVALS: [Duration; 2] = [Duration::from_secs(1), Duration::from_millis(250)];
/// A step is logged when it has held for this long, so that nodes which start together stay quiet.
const LOG_AFTER: Duration = Duration::from_secs(5);
const LOG_INTERVAL: Duration = Duration::from_secs(60);
/// `Knowledge::patience` is at least the duration in the first element. The second element is the minimum patience as a
/// number of election timeouts.
const PATIENCE: (Duration, u32) = (Duration::from_secs(15), 5);
/// How long a Raft failure is remembered. Raft restarts after a failure and appears healthy until its next write.
const RAFT_FAILURE_REMEMBERED: Duration = Duration::from_secs(5);
/// The size limit of a `Trouble`, which must leave space for the rest of the announcement.
const TROUBLE_BYTES_MAX: usize = 2560;
const ERROR_BYTES_MAX: usize = 200;

/// The parts of this node's state that the cluster module cannot read itself.
#[derive(Debug, Default)]
pub struct LocalState {
    /// Whether the HTTP port requires TLS.
    pub is_https: bool,
    /// The absolute path of the data directory.
    pub data_dir: String,
    pub disk_error: Option<String>,
    /// Whether the node cannot apply a cluster-wide change.
    pub is_behind: bool,
    /// The live leaders that the node cannot forward to.
    pub unreachable_leaders: BTreeSet<NodeId>,
}

/// Reads the `LocalState` for a map. It must not block.
pub type Observer = Box<dyn Fn(&ClusterMap) -> LocalState + Send + Sync>;

/// The state whose changes reset `Knowledge::unchanged_for`. The first element is whether the node has a lease. The
/// second lists the live nodes with their readiness. The third lists the generations of the partitions without a
/// leader.
type Situation = (bool, Vec<(NodeId, bool)>, Vec<u32>);

pub(crate) struct Advisor {
    /// The metadata on the disk at startup. Raft publishes none until the node has reached a quorum.
    stored: Option<Arc<ClusterMetadata>>,
    expect: usize,
    patience: Duration,
    observer: OnceLock<Observer>,
    /// The last situation, and since when it holds.
    situation: Mutex<(Situation, Instant)>,
    raft_failure: Mutex<Option<(String, Instant)>>,
}

impl Advisor {
    pub(crate) fn new(config: &config::Cluster, stored: Option<ClusterMetadata>) -> Self {
        Self {
            stored: stored.map(Arc::new),
            expect: config.expect,
            patience: PATIENCE.0.max(config.election_timeout * PATIENCE.1),
            observer: OnceLock::new(),
            situation: Mutex::new((Situation::default(), Instant::now())),
            raft_failure: Mutex::default(),
        }
    }

    /// Whether the node had the metadata of a cluster when it started.
    pub(crate) fn had_cluster(&self) -> bool {
        self.stored.is_some()
    }

    fn unchanged_for(&self, situation: Situation) -> Duration {
        let mut last = self.situation.lock();
        if last.0 != situation {
            *last = (situation, Instant::now());
        }
        last.1.elapsed()
    }

    fn recent_raft_failure(&self, current: Option<String>) -> Option<String> {
        let mut last = self.raft_failure.lock();
        *last = current.map(|failure| (failure, Instant::now())).or(last.take());
        let recent = last.as_ref().filter(|(_, at)| at.elapsed() < RAFT_FAILURE_REMEMBERED);
        recent.map(|(failure, _)| format!("Raft has failed ({failure})"))
    }
}

impl Cluster {
    /// What the operator should do next; none while the cluster is fully available and no node needs attention.
    pub fn next_step(&self) -> Option<NextStep> {
        decide(&self.shared.knowledge())
    }

    /// The step for each node that waits because it has a member's name, even if another step is more urgent.
    pub fn namesake_steps(&self) -> Vec<NextStep> {
        namesakes::steps(&self.shared.knowledge())
    }

    /// Starts to announce and log the next step. Call it once.
    pub fn advise(&self, observer: Observer) {
        self.shared.advisor.observer.get_or_init(|| observer);
        self.spawn(Arc::clone(&self.shared).advise());
    }
}

impl Shared {
    fn knowledge(&self) -> Knowledge {
        let (advisor, me) = (&self.advisor, self.identity.node());
        let has_lease = self.view.may_serve_at(Instant::now().into_std());
        let published = self.raft_group.metadata();
        let metadata = advisor.stored.clone().filter(|_| !published.map.has_formed()).unwrap_or(published);
        let map = &metadata.map;
        let local = advisor.observer.get().map(|observer| observer(map)).unwrap_or_default();
        let mut live = (*self.live_nodes()).clone();
        if let Some(own) = live.get_mut(&me) {
            own.trouble = Some(self.trouble(&local, !has_lease && map.members.contains_key(&me)));
        }
        let leaderless = map.used_partitions().filter(|partition| partition.leader.is_none());
        let situation = (
            has_lease,
            live.values().map(|node| (node.id, node.is_ready)).collect(),
            leaderless.map(|partition| partition.generation).collect(),
        );
        let silent = self.gossip.get().map(|gossip| gossip.seeds().silent()).unwrap_or_default();
        Knowledge {
            me,
            url: format!("{}://{}", if local.is_https { "https" } else { "http" }, self.endpoints.http),
            live,
            voters: self.raft_group.view().voters,
            has_lease,
            reports: self.view.reports.read(map).unwrap_or_default(),
            unreachable_leaders: local.unreachable_leaders,
            expect: advisor.expect,
            silent_seeds: silent.into_iter().map(str::to_owned).collect(),
            conflict: self.founder.conflict(),
            older_release: self.gossip.get().and_then(|gossip| gossip.contacts().older_release()),
            old_level: self.raft_group.old_level(),
            unchanged_for: advisor.unchanged_for(situation),
            patience: advisor.patience,
            metadata,
        }
    }

    fn trouble(&self, local: &LocalState, lacks_lease: bool) -> Trouble {
        let last_entry = || {
            let (term, index) = self.raft_group.last_entry();
            RaftEntry { epoch: self.identity.epoch().number, term, index }
        };
        let raft_failure = self.advisor.recent_raft_failure(self.raft_group.failure());
        let error = local.disk_error.clone().or(raft_failure);
        Trouble {
            last_entry: lacks_lease.then(last_entry),
            data_dir: Some(local.data_dir.clone()),
            disk_error: error.map(|error| error[..error.floor_char_boundary(ERROR_BYTES_MAX)].to_owned()),
            is_behind: local.is_behind,
            step: None,
        }
    }

    /// Runs until the node stops.
    async fn advise(self: Arc<Self>) {
        let mut due: Option<(NextStep, Instant)> = None;
        loop {
            let known = self.knowledge();
            let step = decide(&known);
            if let Some(gossip) = self.gossip.get() {
                let trouble = announced(&known, step.as_ref());
                gossip.announce(|own| own.trouble.clone_from(&trouble)).await;
            }
            let interval = INTERVALS[usize::from(step.is_some())];
            due = step.filter(|step| step.kind != Kind::Wait).map(|step| {
                let at = due.take().filter(|(last, _)| *last == step).map(|(_, at)| at);
                (step, at.unwrap_or_else(|| Instant::now() + LOG_AFTER))
            });
            if let Some((step, at)) = due.as_mut().filter(|(_, at)| *at <= Instant::now()) {
                let message = format!("{} {}", step.problem, step.advice());
                NextStepAdvised { reason: step.kind.word(), message: &message }.emit();
                *at = Instant::now() + LOG_INTERVAL;
            }
            sleep(interval).await;
        }
    }
}

/// What a node announces. A healthy cluster announces nothing, so that its gossip stays idle.
pub(super) fn announced(known: &Knowledge, step: Option<&NextStep>) -> Option<Trouble> {
    let is_member = |node: &NodeId| known.map().members.contains_key(node);
    let is_wanted = is_member(&known.me) && !(known.has_lease && known.live.keys().all(is_member));
    let mut trouble =
        Trouble { step: step.filter(|_| is_wanted).cloned(), ..known.trouble(known.me)?.clone() };
    let is_too_long =
        |trouble: &Trouble| serde_json::to_vec(trouble).is_ok_and(|it| it.len() > TROUBLE_BYTES_MAX);
    if is_too_long(&trouble) {
        trouble.data_dir = None;
    }
    if is_too_long(&trouble) {
        trouble.step = None;
    }
    (Trouble { data_dir: None, ..trouble.clone() } != Trouble::default()).then_some(trouble)
}
