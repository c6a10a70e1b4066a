//! Refuses a change of the stores or of `maxmemory` if a node could not honour the budgets afterwards.
//!
//! Only commands are checked. The configuration and committed changes always apply, with budgets that are scaled down.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use hypercache_cluster::metadata::{Change, Refused};
use hypercache_cluster::raft::ProposeError;
use hypercache_cluster::stores::Rules;
use hypercache_cluster::survey::{self, Query};
use hypercache_cluster::{Cluster, features};
use hypercache_config as config;
use hypercache_store::Registry;
use serde::{Deserialize, Serialize};

use crate::NodeState;
use crate::background::block_on;

/// What a change does to `maxmemory`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum NodeLimit {
    Same,
    Set(u64),
    /// Each node returns to its configured value.
    Unset,
}

/// A change to check. The default passes.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct BudgetCheck {
    /// The settings of the stores that are created or altered.
    stores: Vec<Rules>,
    /// None if the change cannot harm a budget.
    limit: Option<NodeLimit>,
    keeps_data: bool,
}

impl BudgetCheck {
    pub(crate) fn new(node: &NodeState, stores: &[config::Store], limit: NodeLimit) -> Self {
        let registry = &node.registry;
        let matters = |new: &config::Store| match registry.find_by_name(&new.name).map(|it| it.rules()) {
            Some(old) => old.max_memory != new.max_memory || !old.evicts_like(new),
            None => new.max_memory > 0,
        };
        let has_budgets =
            registry.budgets().configured_bytes > 0 || stores.iter().any(|it| it.max_memory > 0);
        let limit =
            (has_budgets && (limit != NodeLimit::Same || stores.iter().any(matters))).then_some(limit);
        Self {
            stores: stores.iter().filter(|_| limit.is_some()).map(Rules::of).collect(),
            limit,
            keeps_data: Arc::strong_count(&registry.replacing) == 1,
        }
    }

    pub(crate) fn on_this_node(&self, registry: &Registry) -> Result<(), String> {
        self.under(registry, registry.limit_bytes(), registry.pressure.limit().bytes)
    }

    fn under(&self, registry: &Registry, max_memory: u64, process_limit: u64) -> Result<(), String> {
        let after = match self.limit {
            None => return Ok(()),
            Some(NodeLimit::Same) => max_memory,
            Some(NodeLimit::Set(bytes)) => bytes,
            Some(NodeLimit::Unset) => registry.configured_limit_bytes.load(Relaxed),
        };
        let stores = self.stores.iter().map(Rules::store).collect::<Result<Vec<_>, _>>()?;
        registry.check_budgets(&stores, ([max_memory, after], process_limit), self.keeps_data)
    }

    /// Asks every member. Returns the version of the metadata for which the result holds, if that matters. Blocks the
    /// thread.
    pub(crate) fn on_all_nodes(
        &self,
        cluster: &Cluster,
        registry: &Arc<Registry>,
    ) -> Result<Option<u64>, String> {
        if self.limit.is_none() || !cluster.has_metadata() {
            return Ok(None);
        }
        let metadata = cluster.metadata();
        let (map, reports) = (&metadata.map, cluster.view().reports.read(&metadata.map).unwrap_or_default());
        cluster.await_members(metadata.version, survey::TIMEOUT);
        let asked = survey::ask_members(cluster, map.live().collect(), (self, registry), survey::TIMEOUT);
        let replies = block_on(asked).map_err(|error| error.text)?;
        for node in map.members.keys() {
            let reply = replies.iter().find(|(id, _)| id == node).and_then(|(_, reply)| reply.clone().ok());
            // For a node that does not answer, its last reported limits apply to this node's data.
            let limits = reports.limits(*node);
            reply
                .unwrap_or_else(|| {
                    self.under(registry, limits.max_memory.unwrap_or(0), limits.process.unwrap_or(0))
                })
                .map_err(|reason| format!("on {}, {reason}", map.name_of(*node)))?;
        }
        Ok((metadata.feature_level >= features::SAFE_DEFAULTS).then_some(metadata.version))
    }

    /// Commits the change unless the check refuses it, which is the outer error. If another change is committed first,
    /// the check is repeated. Blocks the thread.
    pub(crate) fn commit(
        &self,
        (cluster, registry): (&Cluster, &Arc<Registry>),
        change: Change,
        within: Duration,
    ) -> Result<Result<u64, ProposeError>, String> {
        let deadline = Instant::now() + 2 * within;
        while let Some(version) = self.on_all_nodes(cluster, registry)? {
            match cluster.change(Change::IfUnchanged { version, change: Box::new(change.clone()) }, within) {
                Err(ProposeError::Refused(Refused::Overtaken)) if Instant::now() < deadline => {
                    std::thread::sleep(Duration::from_millis(10));
                }
                outcome => return Ok(outcome),
            }
        }
        Ok(cluster.change(change, within))
    }
}

impl Query for BudgetCheck {
    const NAME: &'static str = "check-budgets";
    type Source = Registry;
    type Reply = Result<(), String>;

    fn answer(&self, registry: &Registry) -> Result<Self::Reply, String> {
        Ok(self.on_this_node(registry))
    }
}
