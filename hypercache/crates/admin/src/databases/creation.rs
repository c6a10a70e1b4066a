//! Creates a numbered database: locally on a standalone node, through the Raft group in a cluster.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use hypercache_cluster::metadata::Change;
use hypercache_cluster::{Cluster, features};
use hypercache_command::ReplyError;
use hypercache_command::error::LOADING;
use hypercache_config as config;
use hypercache_session::hold::Hold;
use hypercache_store::Store;
use parking_lot::Mutex;

use crate::budgets::{BudgetCheck, NodeLimit};
use crate::shared_state::Editor;
use crate::store::audit;
use crate::{NodeState, background, store};

/// How long to wait for the node to load its data or for the cluster to form, and then for the Raft group.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The time between two checks while the node loads its data or the cluster forms.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

const NOT_READY: ReplyError =
    ReplyError::new("CLUSTERDOWN", "the database cannot be created yet: the cluster is forming");
const NOT_APPLIED: ReplyError = ReplyError::new(
    "TRYAGAIN",
    "the cluster has created the database, but this node has not applied that yet",
);

/// The creations in progress: one thread for each database, however many clients wait for it.
#[derive(Default)]
pub struct Creations(Mutex<BTreeMap<usize, Hold>>);

impl Creations {
    /// Starts to create a database in the background, or joins the attempt in progress.
    pub fn begin(&self, node: &Arc<NodeState>, index: usize, editor: Editor) -> Result<Hold, ReplyError> {
        let mut running = self.0.lock();
        // A sender is dropped when its thread ends.
        running.retain(|_, hold| hold.progress.has_changed().is_ok());
        if let Some(hold) = running.get(&index) {
            return Ok(hold.clone());
        }
        let hold = background::hold("database", index, node, move |node| create(node, index, &editor))?;
        Ok(running.entry(index).or_insert(hold).clone())
    }
}

/// Creates a database unless its index has a store, and logs the outcome. Blocks the thread.
pub fn create(node: &NodeState, index: usize, editor: &Editor) -> Result<(), ReplyError> {
    let created = create_when_ready(node, index)
        .inspect_err(|refused| audit::refused(&index.to_string(), &refused.text, editor))?;
    let rules = node.registry.get(index).ok_or(NOT_APPLIED)?.rules();
    if created {
        audit::created(&rules, editor);
    }
    Ok(())
}

/// Returns false if the index got its store in another way.
fn create_when_ready(node: &NodeState, index: usize) -> Result<bool, ReplyError> {
    let deadline = Instant::now() + TIMEOUT;
    while node.registry.get(index).is_none() {
        let obstacle = match &node.cluster {
            // The data that is being loaded may have a store at this index.
            _ if node.durability.loading.is_active() => LOADING,
            None => return create_locally(node, index),
            Some(cluster) if cluster.has_metadata() => return create_in_cluster(node, cluster, index),
            Some(_) => NOT_READY,
        };
        if Instant::now() >= deadline {
            return Err(obstacle);
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    Ok(false)
}

fn create_locally(node: &NodeState, index: usize) -> Result<bool, ReplyError> {
    let named = |index, name: &str| node.telemetry.meters().name_store(index, Some(name));
    // A budget that it copies must not be checked while another is being set.
    let has_budget = node.registry.get(0).is_some_and(Store::has_budget);
    let _changing = has_budget.then(|| node.overrides.begin_change()).transpose().map_err(store::refusal)?;
    node.registry.create_database((index, index), named).map_err(store::refusal)
}

fn create_in_cluster(node: &NodeState, cluster: &Cluster, index: usize) -> Result<bool, ReplyError> {
    let is_new = !cluster.metadata_updates().borrow().stores.contains_key(&index);
    let max_memory = node.registry.get(0).ok_or(NOT_READY)?.rules().max_memory;
    let name = config::database::free_name(index, |name| node.registry.find_by_name(name).is_some());
    let check = BudgetCheck::new(
        node,
        &[config::Store { max_memory, ..config::Store::named(name) }],
        NodeLimit::Same,
    );
    let change = |is_unlimited| Change::CreateDatabase { index, is_unlimited };
    // `SELECT` must neither fail nor take memory from another store. 0.5.0 always copies the budget.
    let without_budget =
        |_| cluster.change(change(cluster.metadata().feature_level >= features::SAFE_DEFAULTS), TIMEOUT);
    let outcome = check.commit((cluster, &node.registry), change(false), TIMEOUT);
    outcome.unwrap_or_else(without_budget).map_err(store::clustered::refusal)?;
    Ok(is_new)
}
