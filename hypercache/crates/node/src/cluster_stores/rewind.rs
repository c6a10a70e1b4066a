//! This node's part in taking the cluster's stores and function libraries back to a recovery target
//! (`cluster::metadata::rewind`).
//!
//! Following the present metadata would drop, swap or reshard the recovered stores again. So a node whose stores have changed
//! since the target waits for the other members, even if it is restarted without `--recover-to`.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use hypercache_admin::NodeState;
use hypercache_admin::shared_state::PROPOSAL_TIMEOUT;
use hypercache_cluster::Cluster;
use hypercache_cluster::metadata::rewind::Vote;
use hypercache_cluster::metadata::shared::{Edit, Kind};
use hypercache_cluster::metadata::{Change, ClusterMetadata};
use hypercache_cluster::stores::Rules;
use hypercache_config::{Config, PersistenceMode, RecoverTo};
use hypercache_persistence::{OpenParams, RecoveryError};
use hypercache_persistence_files::disk::{Disk, RealDisk};
use hypercache_persistence_files::{Manifest, layout, manifest};
use hypercache_telemetry::Event;
use hypercache_telemetry::events::config::ConfigWarned;
use hypercache_telemetry::events::persistence::RecoveryAwaitsNodes;

use crate::cluster_stores::catalogs::{Catalogs, State};
use crate::membership::shared_state;
use crate::stoppable::run_blocking;

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The missing nodes are logged after this many polls, so that a normal start stays quiet.
const POLLS_BEFORE_LOG: u32 = 20;
/// The file with the token of the last recovery that this node has finished by following the metadata again.
const FINISHED: &str = "finished";

/// The manifest whose stores the node will load, if `--recover-to` selects a manifest other than `manifest`.
///
/// # Errors
/// The node is a member of a cluster whose stores cannot go back to the target.
pub fn check(
    config: &Config,
    stored: Option<&ClusterMetadata>,
    manifest: Option<&Manifest>,
) -> Result<Option<Manifest>, RecoveryError> {
    let (Some(moment), Some(manifest), Some(stored)) = (config.persistence.recover_to, manifest, stored)
    else {
        return Ok(None);
    };
    let (disk, data_dir): (Arc<dyn Disk>, _) = (Arc::new(RealDisk), &config.node.data_dir);
    // Recovery itself reports why the files do not reach the target.
    let Ok(rewound) = OpenParams::manifest_at(&disk, data_dir, manifest, moment) else { return Ok(None) };
    let RecoverTo::Time(target) = moment else {
        return if rewound == *manifest { Ok(None) } else { Err(RecoveryError::RecordInCluster) };
    };
    let refused = |reason| RecoveryError::ClusterStores { moment, reason };
    let catalogs = Catalogs::of(data_dir);
    let earlier = catalogs.at(target).map_err(|error| refused(error.to_string()))?;
    match earlier.or_else(|| catalogs.first()).and_then(|earlier| lost_replicas(stored, &earlier)) {
        Some(reason) => Err(refused(reason)),
        None => Ok(Some(rewound)),
    }
}

/// Names a store that may have lost a partition, because all replicas may have been on nodes that were removed since.
fn lost_replicas(metadata: &ClusterMetadata, earlier: &State) -> Option<String> {
    let removed = earlier.members.iter().filter(|(id, _)| !metadata.map.members.contains_key(id));
    let removed: Vec<&str> = removed.map(|(_, name)| name.as_str()).collect();
    let is_at_risk = |rules: &&Rules| {
        usize::from(rules.replication_factor()) <= removed.len()
            && rules.store().is_ok_and(|store| store.persistence.mode != PersistenceMode::Disabled)
    };
    let store = &earlier.catalog.stores().find(is_at_risk)?.name;
    Some(format!(
        "keys of store {store} may have been only on {}, removed or replaced since",
        removed.join(", ")
    ))
}

fn has_changed(metadata: &ClusterMetadata, earlier: &State) -> bool {
    metadata.has_changed_since(&earlier.catalog) || !earlier.has_libraries_of(metadata)
}

/// Votes, if the node takes part in a recovery, and returns once it may follow the metadata. `is_member` is whether the stored
/// metadata lists the node.
pub async fn take_part(state: &NodeState, cluster: &Arc<Cluster>, is_member: bool) {
    let data_dir = &state.config.node.data_dir;
    let directory = data_dir.join(layout::DEFINITIONS);
    let finished =
        std::fs::read_to_string(directory.join(FINISHED)).ok().and_then(|it| it.parse::<u64>().ok());
    let recovered = state.durability.storage().and_then(|storage| storage.last_rewind());
    let (target, token, is_recovered) = match (state.config.persistence.recover_to, recovered) {
        (_, Some((target, token))) if finished != Some(token) => (target, token, true),
        (Some(RecoverTo::Time(asked)), Some((target, token))) if asked == target => (target, token, false),
        (Some(RecoverTo::Time(target)), _) => (target, target, false),
        _ => return,
    };
    let may_wait = is_member && finished != Some(token);
    let earlier = Catalogs::of(data_dir).at(target).ok().flatten().filter(|_| may_wait);
    if may_wait && earlier.is_none() {
        let message = "this node has no record of the cluster's stores at the target. Unless another member has one, \
            the recovery lacks the stores that were dropped since; restore those from a backup";
        ConfigWarned { name: "persistence.recover_to", message }.emit();
    }
    let voter = Voter { cluster: Arc::clone(cluster), directory, target, token, is_recovered, earlier };
    if voter.earlier.is_some() {
        voter.run().await;
    } else {
        // A new node is admitted only after it has reported that it is ready.
        drop(tokio::spawn(voter.run()));
    }
}

struct Voter {
    cluster: Arc<Cluster>,
    directory: PathBuf,
    target: u64,
    token: u64,
    is_recovered: bool,
    /// What the cluster had at the target, if the node knows that.
    earlier: Option<State>,
}

impl Voter {
    async fn run(self) {
        shared_state::catch_up(&self.cluster).await;
        let (mut polls, mut logged) = (0, String::new());
        loop {
            let metadata = self.cluster.metadata();
            if self.step(&metadata).await {
                break;
            }
            polls += 1;
            let missing = metadata.missing_votes(self.target);
            let nodes = missing.iter().map(|node| metadata.map.name_of(*node)).collect::<Vec<_>>().join(", ");
            if self.earlier.is_some() && polls >= POLLS_BEFORE_LOG && nodes != logged {
                let message = &format!(
                    "start {nodes} with --recover-to {}ms. To cancel the recovery instead, stop this node, put back any \
                     files that it has set aside, and start it without --recover-to",
                    self.target
                );
                RecoveryAwaitsNodes { message }.emit();
                logged = nodes;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        // Without the file, the next start finds the decision in the metadata, or votes again.
        let Self { directory, token, .. } = self;
        let write = move || {
            RealDisk.create_dir(&directory)?;
            manifest::replace(&RealDisk, &directory, FINISHED, token.to_string().as_bytes())
        };
        run_blocking(move || drop(write())).await;
    }

    /// Proposes what is due. Returns whether this node's part is done.
    async fn step(&self, metadata: &ClusterMetadata) -> bool {
        let (node, rewinds) = (self.cluster.me(), &metadata.rewinds);
        if rewinds.decided.get(&node) == Some(&self.token) {
            return self.restore_libraries(metadata).await;
        }
        let vote = Vote {
            target: self.target,
            token: self.token,
            is_recovered: self.is_recovered,
            waits: self.earlier.as_ref().is_some_and(|earlier| has_changed(metadata, earlier)),
            earlier: self.earlier.as_ref().map(|earlier| (earlier.version, earlier.catalog.clone())),
        };
        if rewinds.votes.get(&node) == Some(&vote) {
            return !vote.waits;
        }
        if metadata.map.members.contains_key(&node) {
            self.propose(Change::Rewind { node, vote }).await;
        }
        false
    }

    /// Returns whether nothing is left to restore. No partition gets a leader before this node is ready.
    async fn restore_libraries(&self, metadata: &ClusterMetadata) -> bool {
        let table = metadata.shared.table(Kind::Libraries);
        let is_restorer = metadata.rewinds.restorer == Some((self.cluster.me(), table.revision));
        let Some(earlier) = self.earlier.as_ref().filter(|it| is_restorer && !it.has_libraries_of(metadata))
        else {
            return true;
        };
        let remove = table.entries.keys().cloned().collect();
        let edit = Edit { remove, put: earlier.libraries.clone(), source: None };
        // This should not fail, because the table has held these libraries before.
        let Ok(changes) = edit.into_changes(Kind::Libraries, table, rand::random()) else { return true };
        for change in changes {
            self.propose(change).await;
        }
        false
    }

    /// Proposes a change, and waits until the local metadata has it. The next `step` repeats a failed proposal.
    async fn propose(&self, change: Change) {
        if let Ok(version) = self.cluster.decide(change, PROPOSAL_TIMEOUT).await {
            let mut metadata_updates = self.cluster.metadata_updates();
            drop(metadata_updates.wait_for(|metadata| metadata.version >= version).await);
        }
    }
}
