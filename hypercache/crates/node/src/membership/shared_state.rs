//! Keeps a node's users, function libraries and settings in line with the cluster metadata.

mod lag;
mod libraries;
mod users;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use hypercache_admin::NodeState;
use hypercache_admin::config::{reconcile, shared};
use hypercache_admin::shared_state::adoption::Adoption;
use hypercache_admin::shared_state::{PROPOSAL_TIMEOUT, progress};
use hypercache_cluster::Cluster;
use hypercache_cluster::metadata::shared::{Kind, Table};
use hypercache_cluster::metadata::{Change, ClusterMetadata, Refused};
use hypercache_cluster::raft::ProposeError;
use hypercache_diagnosis::EditError;
use hypercache_persistence_files::disk::RealDisk;
use hypercache_persistence_files::manifest;
use hypercache_telemetry::Event;
use hypercache_telemetry::events::config::ConfigWarned;
use hypercache_telemetry::events::security::SharedStateFailed;

pub use crate::membership::shared_state::users::open_users;
use crate::stoppable::run_blocking;

/// The time between two attempts at a step that failed.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// The time between two checks of the cluster's status at the start.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The number of failed attempts between two warnings.
const WARNING_INTERVAL: u64 = 300;
/// The directory of the Raft files, which also holds the files that are valid only together with the Raft files.
const DIRECTORY: &str = "cluster";

/// What differs between users and libraries. The methods may block.
trait Replica: Send + Sync + 'static {
    /// What the node adds to the table at its start.
    fn adopt(&self, state: &NodeState, table: &Table) -> Result<Adoption, String>;
    /// Called once the adoption is committed, with the names that were not adopted.
    fn adopted(&self, state: &NodeState, ignored: &[String]) -> Result<(), String>;
    /// Makes the node match `table`.
    fn apply(&self, state: &NodeState, table: &Table, previous: Option<&Table>) -> Result<(), String>;
    /// Writes what was applied to the data directory.
    fn persist(&self, state: &NodeState, table: &Table) -> Result<(), String>;
}

/// Holds requests until the node has caught up, and follows the metadata from then on.
pub fn start(state: &Arc<NodeState>, cluster: &Arc<Cluster>) {
    let users = users::Users::open(state);
    let (state, cluster) = (Arc::clone(state), Arc::clone(cluster));
    tokio::spawn(async move {
        while !has_found_cluster(&cluster) {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        state.authenticator.catch_up.note_cluster_exists();
        catch_up(&cluster).await;
        share_lists(&state, &cluster).await;
        let metadata = cluster.metadata();
        state.diagnosis.adopt_rules(&metadata);
        shared::note_caught_up(&state, &metadata);
        tokio::spawn(Follower::new(&state, &cluster, Kind::Users, users).run());
        // The view has a map only after the node has loaded its data, which includes its libraries.
        cluster.view().newer_than(0).await;
        tokio::spawn(lag::guard(Arc::clone(&state), Arc::clone(&cluster)));
        tokio::spawn(apply_configuration(Arc::clone(&state), Arc::clone(&cluster)));
        Follower::new(&state, &cluster, Kind::Libraries, libraries::Libraries).run().await;
    });
}

/// Gives the cluster the rules and mutes that the node had while it was standalone. After a failure that another
/// attempt cannot fix, they stay in their files for the next start.
async fn share_lists(state: &Arc<NodeState>, cluster: &Arc<Cluster>) {
    loop {
        let (state, cluster) = (Arc::clone(state), Arc::clone(cluster));
        match tokio::task::spawn_blocking(move || state.diagnosis.share_lists(&cluster)).await {
            Ok(Err(EditError::Unconfirmed(_))) => tokio::time::sleep(RETRY_INTERVAL).await,
            Ok(Err(error)) => {
                return SharedStateFailed { message: &format!("rules and mutes: {error}") }.emit();
            }
            // The panic hook has logged a panic.
            Ok(Ok(())) | Err(_) => return,
        }
    }
}

/// Brings the changes in the configuration to the cluster, once the node has applied the cluster's settings.
async fn apply_configuration(state: Arc<NodeState>, cluster: Arc<Cluster>) {
    let (version, mut failures) = (cluster.metadata().version, 0);
    while !shared::has_applied(&state, version) {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    loop {
        let (node, cluster) = (Arc::clone(&state), Arc::clone(&cluster));
        match tokio::task::spawn_blocking(move || node.telemetry.scope(|| reconcile::run(&node, &cluster)))
            .await
        {
            // The panic hook has logged a panic.
            Ok(Ok(true)) | Err(_) => return,
            Ok(Ok(false)) => {}
            Ok(Err(reason)) => {
                failures += 1;
                // A first failure is usually a race with another node that has the same change.
                if failures % WARNING_INTERVAL == 2 {
                    let message = format!(
                        "the cluster has not applied a change yet, and the node retries it: {reason}"
                    );
                    ConfigWarned { name: "", message: &message }.emit();
                }
            }
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

/// Applies the settings of `metadata`, and waits until the node has applied its users and libraries, but not for long.
/// The node's stores must match `metadata`.
pub async fn applied(state: &Arc<NodeState>, metadata: &Arc<ClusterMetadata>) {
    let (node, applied) = (Arc::clone(state), Arc::clone(metadata));
    run_blocking(move || node.telemetry.scope(|| shared::follow(&node, &applied))).await;
    // Before its admission, a node has no lease and cannot apply libraries.
    let Some(cluster) = state.cluster.as_ref().filter(|it| metadata.map.members.contains_key(&it.me()))
    else {
        return;
    };
    cluster.hold_lease(false);
    for kind in [Kind::Users, Kind::Libraries] {
        let (mut progress, wanted) =
            (progress(state, kind).subscribe(), metadata.shared.table(kind).revision);
        drop(tokio::time::timeout(PROPOSAL_TIMEOUT, progress.wait_for(|now| now.revision >= wanted)).await);
    }
}

fn has_found_cluster(cluster: &Cluster) -> bool {
    let status = cluster.status();
    status.metadata.map.has_formed() || status.live_nodes.values().any(|node| node.has_formed)
}

/// Waits until the local metadata has everything that was committed before this call.
pub async fn catch_up(cluster: &Cluster) {
    let mut metadata_updates = cluster.metadata_updates();
    drop(metadata_updates.wait_for(|metadata| metadata.map.has_formed()).await);
    // A read barrier: this entry changes nothing.
    let version = loop {
        match cluster.decide(Change::Govern { term: 0 }, PROPOSAL_TIMEOUT).await {
            Ok(version) => break version,
            // A refusal returns only after this node has applied the entry.
            Err(ProposeError::Refused(_)) => break 0,
            Err(ProposeError::NoLeader) => {}
        }
    };
    drop(metadata_updates.wait_for(|metadata| metadata.version >= version).await);
}

struct Follower {
    state: Arc<NodeState>,
    cluster: Arc<Cluster>,
    /// The kind of table that this task follows.
    kind: Kind,
    replica: Arc<dyn Replica>,
    /// The last failure that was logged.
    logged: String,
}

impl Follower {
    fn new(state: &Arc<NodeState>, cluster: &Arc<Cluster>, kind: Kind, replica: impl Replica) -> Self {
        let (state, cluster) = (Arc::clone(state), Arc::clone(cluster));
        Self { state, cluster, kind, replica: Arc::new(replica), logged: String::new() }
    }

    async fn run(mut self) {
        let (state, mut metadata_updates) = (Arc::clone(&self.state), self.cluster.metadata_updates());
        let (catch_up, progress) = (&state.authenticator.catch_up, progress(&state, self.kind));
        while let Err(message) = self.adopt().await {
            self.failed(message, self.table().revision).await;
        }
        let mut previous: Option<Arc<Table>> = None;
        loop {
            let table = self.table();
            let (wanted, before, revision) = (Arc::clone(&table), previous.clone(), table.revision);
            let applied =
                self.blocking(move |replica, state| replica.apply(state, &wanted, before.as_deref()));
            if let Err(message) = applied.await {
                self.failed(message, revision).await;
                continue;
            }
            previous = Some(Arc::clone(&table));
            let persisted = self.blocking(move |replica, state| replica.persist(state, &table)).await;
            progress.send_modify(|progress| (progress.is_shared, progress.revision) = (true, revision));
            catch_up.end(progress);
            if let Err(message) = persisted {
                self.failed(message, revision).await;
                continue;
            }
            self.logged.clear();
            if metadata_updates
                .wait_for(|metadata| metadata.shared.table(self.kind).revision != revision)
                .await
                .is_err()
            {
                return;
            }
        }
    }

    /// Commits what this node adds to the table.
    async fn adopt(&self) -> Result<(), String> {
        'attempt: loop {
            let table = self.table();
            let current = Arc::clone(&table);
            let Adoption { edit, ignored } =
                self.blocking(move |replica, state| replica.adopt(state, &current)).await?;
            let is_recorded =
                edit.source.as_ref().is_none_or(|(node, own)| table.sources.get(node) == Some(own));
            if !(is_recorded && edit.put.is_empty() && edit.remove.is_empty()) {
                let changes = edit.into_changes(self.kind, &table, rand::random());
                for change in changes.map_err(|refused| refused.to_string())? {
                    match self.cluster.settle(change, PROPOSAL_TIMEOUT).await {
                        Ok(_) => {}
                        Err(ProposeError::Refused(Refused::Superseded) | ProposeError::NoLeader) => {
                            continue 'attempt;
                        }
                        Err(error) => return Err(error.to_string()),
                    }
                }
            }
            return self.blocking(move |replica, state| replica.adopted(state, &ignored)).await;
        }
    }

    fn table(&self) -> Arc<Table> {
        Arc::clone(self.cluster.metadata().shared.table(self.kind))
    }

    async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&dyn Replica, &NodeState) -> Result<T, String> + Send + 'static,
    ) -> Result<T, String> {
        let (replica, state) = (Arc::clone(&self.replica), Arc::clone(&self.state));
        let work: Box<dyn FnOnce() -> _ + Send> =
            Box::new(move || state.telemetry.scope(|| work(&*replica, &state)));
        // The panic hook has logged a panic; the step is retried like any other failure.
        tokio::task::spawn_blocking(work).await.unwrap_or_else(|error| Err(error.to_string()))
    }

    /// Logs a failure once, releases the waiters for `revision`, and pauses.
    async fn failed(&mut self, message: String, revision: u64) {
        if self.logged != message {
            let subject = if self.kind == Kind::Users { "users" } else { "function libraries" };
            SharedStateFailed { message: &format!("{subject}: {message}") }.emit();
            self.logged = message;
        }
        progress(&self.state, self.kind).send_modify(|progress| progress.revision = revision);
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

fn directory(state: &NodeState) -> PathBuf {
    state.config.node.data_dir.join(DIRECTORY)
}

/// Replaces a file next to the Raft files atomically.
fn write(state: &NodeState, name: &str, bytes: &[u8]) -> Result<(), String> {
    let directory = directory(state);
    manifest::replace(&RealDisk, &directory, name, bytes)
        .map_err(|error| format!("{}: {error}", directory.join(name).display()))
}
