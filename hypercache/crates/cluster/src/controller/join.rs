//! Handles invitations from nodes that form a cluster or admit this node to one.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use hypercache_config::PersistenceMode;
use serde::{Deserialize, Serialize};

use crate::NodeId;
use crate::admission::{self, Evidence, Reason};
use crate::founding::Founder;
use crate::gossip::contacts::Contacts;
use crate::identity::{Epoch, Identity, JoinPromise};
use crate::map::PartitionId;
use crate::peers::{Answer, Request, Respond};
use crate::raft::{RaftGroup, change_identity};
use crate::stores::{FoundingConfig, Rules};
use crate::survey::encode;

/// A request to a prospective member.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Invitation {
    /// Asks the node to promise that it will join this cluster and no other.
    Promise {
        #[serde(rename = "pledge")]
        join_promise: JoinPromise,
        common: FoundingConfig,
        /// The stores of the cluster; none while it is forming.
        stores: Vec<Rules>,
        /// Whether the cluster is forming from inventories, so that the node's keys become part of it.
        keeps_data: bool,
        /// The sender's Raft epoch.
        epoch: Epoch,
        /// The ID of the cluster's lineage.
        lineage: u64,
    },
    /// Releases the node from its promise, because the cluster did not form.
    Release(JoinPromise),
    /// Asks for the node's inventory.
    Survey {
        common: FoundingConfig,
        /// See `Dataset::inventory`.
        digests_at: Option<u64>,
    },
    /// Asks the node to log why the cluster cannot form.
    Conflict(String),
    /// Asks the node to back up these replicas, which the first map discards.
    SetAside(Vec<(PartitionId, u64)>),
}

/// Handles invitations.
#[derive(Clone)]
pub struct JoinHandler {
    pub identity: Arc<Identity>,
    /// Knows which cluster the seeds lead to.
    pub contacts: Arc<Contacts>,
    pub common: FoundingConfig,
    /// Whether this node may persist stores.
    pub can_persist: bool,
    /// The data that this node had before it became a member.
    pub founder: Arc<Founder>,
    /// Whether that data is loaded.
    pub is_ready: Arc<AtomicBool>,
    /// Knows whether a cluster has formed.
    pub raft_group: Arc<RaftGroup>,
}

impl JoinHandler {
    async fn reply(self, from: NodeId, body: Bytes) -> Result<Bytes, String> {
        match serde_json::from_slice(&body).map_err(|error| error.to_string())? {
            Invitation::Promise { join_promise, common, stores, keeps_data, epoch, lineage } => {
                let known = self.identity.join_promise();
                if known.is_some_and(|known| known.cluster == join_promise.cluster) {
                    // This reaches a former voter that has been replaced and therefore gets no Raft messages.
                    self.raft_group.note_epoch(epoch);
                }
                let invitation = admission::Invitation {
                    from,
                    cluster: join_promise.cluster,
                    lineage,
                    is_founding: keeps_data,
                    mismatch: self.check_configuration(&common, &stores).err(),
                    promise: known,
                    affiliation: self.contacts.label(false).affiliation,
                    data: self.founder.data(&self.identity, self.is_ready.load(Relaxed)).await?,
                };
                admission::decide(Evidence::Invitation(&invitation)).into_result()?;
                if keeps_data && known.is_none() {
                    self.founder.prepare().await?;
                }
                change_identity(&self.identity, move |identity| identity.promise(join_promise)).await?;
            }
            Invitation::Release(join_promise) => {
                if join_promise.asked_by != from || self.raft_group.has_formed().await {
                    return Err("a promise to a cluster that has formed is kept".to_owned());
                }
                change_identity(&self.identity, move |identity| identity.release(join_promise)).await?;
            }
            Invitation::Survey { common, digests_at } => {
                self.common.fits(&common)?;
                if !self.is_ready.load(Relaxed) {
                    return Err(Reason::Loading.to_string());
                }
                return encode(&self.founder.inventory(digests_at).await?);
            }
            Invitation::SetAside(replicas) => self.founder.set_aside(&replicas).await?,
            Invitation::Conflict(message) => self.founder.note_conflict(&message),
        }
        Ok(Bytes::new())
    }

    /// Fails if this node cannot work with the cluster's settings. Founders must have identical settings.
    fn check_configuration(&self, common: &FoundingConfig, stores: &[Rules]) -> Result<(), String> {
        if stores.is_empty() {
            return self.common.fits(common);
        }
        self.common.can_join(common)?;
        let is_persistent = |rules: &&Rules| {
            rules.store().is_ok_and(|store| store.persistence.mode != PersistenceMode::Disabled)
        };
        match stores.iter().find(is_persistent).filter(|_| !self.can_persist) {
            Some(store) => Err(format!(
                "persistence.enabled is false on this node, but store {} is persistent in the cluster",
                store.name
            )),
            None => Ok(()),
        }
    }
}

impl Respond for JoinHandler {
    fn respond(&self, from: NodeId, request: Request) -> Answer<String> {
        Box::pin(self.clone().reply(from, request.body))
    }
}
