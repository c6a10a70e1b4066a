//! Reads and changes the index definitions of a store: in the cluster metadata, or on a standalone node in the registry.

use std::sync::Arc;
use std::time::Instant;

use hypercache_cluster::Cluster;
use hypercache_cluster::metadata::{Change, Refused};
use hypercache_cluster::raft::ProposeError;
use hypercache_command::{ReplyError, error};
use hypercache_config::index::{Edit, Rejected};
use hypercache_store::indexes::StoredIndex;
use hypercache_store::lifecycle::Refusal;
use hypercache_store::{Registry, Selected, Store};
use hypercache_telemetry::Event;
use hypercache_telemetry::events::search::{IndexCreated, IndexDropped};

use crate::shared_state::{Editor, PROPOSAL_TIMEOUT, wait_until};
use crate::{Context, NodeState, store};

const NO_QUORUM: ReplyError = ReplyError::new(
    "CLUSTERDOWN",
    "search indexes cannot be created or dropped without a quorum; the change may still be applied when it returns",
);
const NOT_READY: ReplyError =
    ReplyError::new("CLUSTERDOWN", "search indexes cannot be created yet: the cluster is forming");

/// The definitions of one store. The methods that change them block the thread.
pub(super) struct Definitions {
    registry: Arc<Registry>,
    cluster: Option<Arc<Cluster>>,
    store: Selected,
    store_name: String,
    indexes_max: usize,
}

/// Calls `read` with a store's definitions. The metadata has them before a starting node has applied them.
pub(super) fn read<T>(cluster: Option<&Cluster>, store: &Store, read: impl FnOnce(&[StoredIndex]) -> T) -> T {
    let metadata = cluster.map(|cluster| Arc::clone(&cluster.metadata_updates().borrow()));
    match metadata.filter(|metadata| metadata.map.has_formed()) {
        Some(metadata) => read(metadata.indexes_of(store.index())),
        None => read(&store.indexes()),
    }
}

impl Definitions {
    pub(super) fn of(node: &NodeState, store: &Store) -> Self {
        let (registry, cluster) = (Arc::clone(&node.registry), node.cluster.clone());
        Self {
            registry,
            cluster,
            store: store.selected(),
            store_name: store.name(),
            indexes_max: node.config.search.max_indexes,
        }
    }

    pub(super) fn selected(cx: &Context<'_>) -> Result<Self, ReplyError> {
        let store = cx.node.registry.selected(cx.session.selected()).ok_or(error::NO_STORE)?;
        Ok(Self::of(cx.node, store))
    }

    pub(super) fn all(&self) -> Vec<StoredIndex> {
        let store = self.registry.selected(self.store);
        store.map(|store| read(self.cluster.as_deref(), store, <[_]>::to_vec)).unwrap_or_default()
    }

    /// See `Store::claim_index_change`.
    pub(super) fn claim_change(&self, name: &[u8]) -> bool {
        self.registry.selected(self.store).is_some_and(|store| store.claim_index_change(name))
    }

    /// Returns false if the store has an index of this name.
    pub(super) fn add(&self, index: &StoredIndex, editor: &Editor) -> Result<bool, ReplyError> {
        if let Some(cluster) = &self.cluster
            && !wait_until(Instant::now() + PROPOSAL_TIMEOUT, || cluster.has_metadata())
        {
            return Err(NOT_READY);
        }
        let is_added = self.commit(Edit::AddWithin(index.clone(), self.indexes_max))?;
        if is_added {
            let (user, client, client_id) = editor.audited();
            IndexCreated { index: &index.label(), store: &self.store_name, user, client, client_id }.emit();
        }
        Ok(is_added)
    }

    /// Returns false if the store has none of these indexes any more.
    pub(super) fn remove(
        &self,
        indexes: &[StoredIndex],
        reason: &'static str,
        editor: &Editor,
    ) -> Result<bool, ReplyError> {
        if indexes.is_empty() {
            self.await_other_edits();
            return Ok(false);
        }
        let is_removed = self.commit(Edit::Remove(indexes.iter().map(|index| index.id).collect()))?;
        for index in indexes.iter().filter(|_| is_removed) {
            let (user, client, client_id) = editor.audited();
            let (index, store) = (&index.label(), &self.store_name);
            IndexDropped { index, store, reason, user, client, client_id }.emit();
        }
        Ok(is_removed)
    }

    /// Returns false if another edit has made this one pointless. Either way, every reachable node has the result.
    fn commit(&self, edit: Edit) -> Result<bool, ReplyError> {
        let Some(cluster) = &self.cluster else {
            return match self.registry.edit_indexes(self.store, &edit) {
                Ok(()) => Ok(true),
                Err(Refusal::Index(Rejected::Exists | Rejected::Missing)) => Ok(false),
                Err(refusal) => Err(store::refusal(refusal)),
            };
        };
        match cluster.change(Change::EditIndexes { store: self.store_name.clone(), edit }, PROPOSAL_TIMEOUT) {
            Ok(_) => Ok(true),
            Err(ProposeError::Refused(Refused::Index(Rejected::Exists | Rejected::Missing))) => {
                self.await_other_edits();
                Ok(false)
            }
            Err(ProposeError::NoLeader) => Err(NO_QUORUM),
            Err(error) => Err(store::clustered::refusal(error)),
        }
    }

    /// Waits until every reachable node has applied the edits that this node knows.
    fn await_other_edits(&self) {
        let Some(cluster) = &self.cluster else { return };
        let metadata = Arc::clone(&cluster.metadata_updates().borrow());
        if metadata.map.has_formed() {
            cluster.await_members(metadata.version, PROPOSAL_TIMEOUT);
        }
    }
}
