//! `STORE CREATE`, `ALTER` and `DROP` in a cluster. The change is committed to the cluster metadata, and every node applies it.

use std::sync::Arc;
use std::time::{Duration, Instant};

use hypercache_cluster::metadata::{Change, Refused};
use hypercache_cluster::raft::ProposeError;
use hypercache_cluster::stores::Rules;
use hypercache_cluster::{Cluster, features};
use hypercache_command::{Call, Flow, ReplyError, error};
use hypercache_config as config;
use hypercache_config::Eviction;
use hypercache_data::keyspace::Census;
use hypercache_resp::{Args, OwnedArgs, ReplyWriter};
use hypercache_session::Session;
use hypercache_store::Registry;

use crate::budgets::{BudgetCheck, NodeLimit};
use crate::handler::ok;
use crate::shared_state::{Editor, wait_until};
use crate::store::placement::Placement;
use crate::store::{Operation, Options, audit};
use crate::{Context, NodeState, Outcome, background, store};

/// How long a change may take to commit.
pub(super) const COMMIT_TIMEOUT: Duration = Duration::from_secs(5);

const SESSION_EVICTION_CHANGE: ReplyError = ReplyError::err(
    "in a cluster, an existing store cannot switch to or from session eviction; drop the store and create \
     it again",
);

pub(crate) const OUTDATED: ReplyError =
    ReplyError::new("TRYAGAIN", "this change needs every node of the cluster to be upgraded");

/// A validated change.
pub(super) enum Request {
    /// With the index that is asked for.
    Create(config::Store, Option<usize>),
    Alter {
        before: Rules,
        after: Rules,
        placement: Option<Placement>,
    },
    Drop(Arc<config::Store>, Census),
}

impl Request {
    pub(super) fn parse(operation: Operation, args: Args<'_>, node: &NodeState) -> Result<Self, ReplyError> {
        if operation == Operation::Create {
            let (rules, index) = store::new_store(args, node)?;
            config::check_store(&rules).map_err(ReplyError::text)?;
            return Ok(Self::Create(rules, index));
        }
        let known = node.registry.find(&args[2]).ok_or(error::UNKNOWN_STORE)?;
        let before = known.rules();
        if operation == Operation::Drop {
            return Ok(Self::Drop(before, known.census()));
        }
        let Options { mut change, rate, .. } = store::options(args)?;
        let placement = Placement::take(&mut change, rate);
        change.check_persistence(&before, node.config.persistence.enabled).map_err(ReplyError::text)?;
        let mut after = config::Store::clone(&before);
        change.alter(known.index(), &mut after);
        if node.cluster.as_ref().is_some_and(|it| it.metadata().feature_level < features::SAFE_DEFAULTS) {
            // 0.5.0 cannot read these rules.
            after.own.clear();
            if !after.persistence.save_points.0.is_empty() {
                return Err(OUTDATED);
            }
        }
        config::check_store(&after).map_err(ReplyError::text)?;
        if (before.eviction == Eviction::Session) != (after.eviction == Eviction::Session) {
            return Err(SESSION_EVICTION_CHANGE);
        }
        Ok(Self::Alter { before: Rules::of(&before), after: Rules::of(&after), placement })
    }

    /// Commits the change to the cluster metadata. Blocks only the calling client.
    pub(super) fn run(
        self,
        cx: &mut Context<'_>,
        cluster: Arc<Cluster>,
        editor: Editor,
        reply: &mut ReplyWriter,
    ) -> Outcome {
        let registry = Arc::clone(&cx.node.registry);
        let changed = match &self {
            Self::Create(store, _) => Some(store.clone()),
            Self::Alter { after, .. } => Some(after.store().map_err(ReplyError::text)?),
            Self::Drop(..) => None,
        };
        let check = BudgetCheck::new(cx.node, changed.as_slice(), NodeLimit::Same);
        background::on_thread("store", cx.call, cx.session, reply, move |_, reply| {
            let committed = self.commit((&cluster, &registry), &check, &editor, reply);
            committed.inspect_err(|refused| audit::refused(self.name(), &refused.text, &editor))
        })
    }

    fn name(&self) -> &str {
        match self {
            Self::Create(rules, _) => &rules.name,
            Self::Alter { before, .. } => &before.name,
            Self::Drop(rules, _) => &rules.name,
        }
    }

    /// Commits the change, logs it and writes the reply.
    fn commit(
        &self,
        (cluster, registry): (&Cluster, &Arc<Registry>),
        check: &BudgetCheck,
        editor: &Editor,
        reply: &mut ReplyWriter,
    ) -> Outcome {
        let commit =
            |change| check.commit((cluster, registry), change, COMMIT_TIMEOUT).map_err(ReplyError::text);
        let propose = |change| commit(change)?.map_err(refusal);
        let name = self.name();
        match self {
            Self::Create(rules, index) => {
                commit(creation((cluster, registry), rules, *index)?)?.map_err(|error| match error {
                    ProposeError::Refused(Refused::StoresFull) if index.is_some() => error::STORE_INDEX_TAKEN,
                    error => refusal(error),
                })?;
                audit::created(rules, editor);
                await_replicas(cluster, registry, name);
                let metadata = Arc::clone(&cluster.metadata_updates().borrow());
                let made = metadata.stores.iter().find(|(_, made)| made.name == name);
                reply.count(made.map_or(0, |(index, _)| *index));
                return Ok(Flow::Continue);
            }
            Self::Alter { before, after, placement } => {
                let rules = after.changes_from(before);
                let [mut old, mut new] = [before.changes_from(after), rules.clone()].map(Vec::from_iter);
                if let Some(placement) = placement {
                    // A new placement group is laid out before the change is proposed.
                    check.on_all_nodes(cluster, registry).map_err(ReplyError::text)?;
                    let (change, groups) = placement.prepare((cluster, registry), name, rules)?;
                    propose(change)?;
                    for (logged, group) in [&mut old, &mut new].into_iter().zip(groups) {
                        logged.push(("replication_factor".to_owned(), group.factor().to_string()));
                        logged.push(("sharded".to_owned(), group.is_sharded().to_string()));
                    }
                } else {
                    propose(Change::AlterStore { name: name.to_owned(), rules })?;
                }
                audit::altered(name, &old, &new, editor);
            }
            Self::Drop(rules, census) => {
                propose(Change::DropStore { name: name.to_owned() })?;
                audit::dropped(rules, *census, editor);
            }
        }
        ok(reply)
    }
}

/// Creates or alters a store as the configuration asks. Blocks the thread.
pub(crate) fn configure(
    node: &NodeState,
    cluster: &Cluster,
    (operation, name): (Operation, &str),
    options: &[String],
) -> Result<(), ReplyError> {
    let args = OwnedArgs::new(["STORE", "", name].into_iter().chain(options.iter().map(String::as_str)));
    let request = Request::parse(operation, args.view(), node)?;
    request
        .commit(
            (cluster, &node.registry),
            &BudgetCheck::default(),
            &Editor::of_configuration(),
            &mut ReplyWriter::default(),
        )
        .map(drop)
}

/// The change that creates a store at `index`, or else above the numbered databases.
fn creation(
    (cluster, registry): (&Cluster, &Registry),
    store: &config::Store,
    index: Option<usize>,
) -> Result<Change, ReplyError> {
    // The level rises shortly after the last node is upgraded, and a node that has just started does not know it yet.
    let is_supported = || cluster.metadata().feature_level >= features::SAFE_DEFAULTS;
    if !wait_until(Instant::now() + COMMIT_TIMEOUT, is_supported) {
        return Err(if cluster.has_metadata() { OUTDATED } else { refusal(Refused::NotFormed.into()) });
    }
    let indexes = index.map_or(registry.database_count()..config::STORES_MAX, |index| index..index + 1);
    Ok(Change::CreateStore { rules: Rules::of(store), indexes })
}

/// `SWAPDB` of two numbered databases. Replies once every reachable node has swapped them.
pub fn swap(
    (left, right): (usize, usize),
    call: &Call<'_>,
    session: &mut Session,
    cluster: &Arc<Cluster>,
    reply: &mut ReplyWriter,
) -> Outcome {
    let cluster = Arc::clone(cluster);
    background::on_thread("store", call, session, reply, move |_, reply| {
        // Like a forwarded command, it waits for a failover that is in progress.
        let deadline = Instant::now() + COMMIT_TIMEOUT;
        wait_until(deadline, || cluster.metadata_updates().borrow().map.unserved() == 0);
        cluster.change(Change::SwapDatabases { left, right }, COMMIT_TIMEOUT).map_err(refusal)?;
        ok(reply)
    })
}

/// Waits until a new store accepts writes. The partitions of a new placement group start with only their leader in sync.
fn await_replicas(cluster: &Cluster, registry: &Registry, store: &str) {
    let Some(group) = registry.find_by_name(store).map(|store| store.group()) else { return };
    let is_short = || {
        let metadata = Arc::clone(&cluster.metadata_updates().borrow());
        metadata
            .map
            .partitions()
            .any(|(id, partition)| id.group == group && id.is_short(partition.in_sync.len()))
    };
    let deadline = Instant::now() + COMMIT_TIMEOUT;
    wait_until(deadline, || !is_short());
    let version = cluster.metadata_updates().borrow().version;
    cluster.await_members(version, deadline.saturating_duration_since(Instant::now()));
}

/// The error reply for a change that the cluster has not made.
pub fn refusal(refused: ProposeError) -> ReplyError {
    match refused {
        ProposeError::NoLeader | ProposeError::Refused(Refused::Unserved) => {
            ReplyError::with_prefix("CLUSTERDOWN", refused.to_string())
        }
        ProposeError::Refused(Refused::Overtaken) => ReplyError::with_prefix("TRYAGAIN", refused.to_string()),
        ProposeError::Refused(Refused::StoreExists) => error::STORE_EXISTS,
        ProposeError::Refused(Refused::NoStore) => error::UNKNOWN_STORE,
        ProposeError::Refused(Refused::StoresFull) => error::NO_STORE_LEFT,
        ProposeError::Refused(Refused::DefaultStore) => error::DEFAULT_STORE_STAYS,
        ProposeError::Refused(Refused::NotFormed) => {
            ReplyError::new("CLUSTERDOWN", "the cluster has not formed yet")
        }
        ProposeError::Refused(other) => ReplyError::text(other.to_string()),
    }
}
