//! `STORE ALTER … REPLICAS` and `SHARDED` in a cluster: checks that a resharding can succeed, and starts it.

use std::collections::BTreeMap;
use std::sync::Arc;

use hypercache_cluster::metadata::{Change, Refused};
use hypercache_cluster::raft::ProposeError;
use hypercache_cluster::{Cluster, placement};
use hypercache_cluster_routing::resharding::capacity;
use hypercache_command::{ReplyError, error};
use hypercache_config::{PlacementGroup, StoreChange};
use hypercache_store::Registry;

use crate::background::block_on;
use crate::config::values::memory;
use crate::store::clustered::{COMMIT_TIMEOUT, refusal};

/// The rate limit of each source leader without `RATE`, in bytes per second.
const DEFAULT_RATE: u64 = 32 << 20;
/// The lowest value of `RATE`, in bytes per second.
const RATE_MIN: u64 = 1 << 10;

/// The options of `STORE ALTER` that concern the placement.
pub(super) struct Placement {
    factor: Option<u8>,
    is_sharded: Option<bool>,
    rate: Option<u64>,
    /// The store's new memory limit, if the command changes that too.
    max_memory: Option<u64>,
}

/// Parses the value of `RATE`.
pub(super) fn rate(value: &str) -> Result<u64, ReplyError> {
    let bytes = memory(value, 0, i64::MAX).ok();
    bytes
        .filter(|bytes| *bytes >= RATE_MIN)
        .ok_or(ReplyError::err("RATE: must be a size of at least 1kb, such as 8mb"))
}

impl Placement {
    /// Takes the placement out of a change, if it has one.
    pub(super) fn take(change: &mut StoreChange, rate: Option<u64>) -> Option<Self> {
        let (factor, is_sharded) = (change.replication_factor.take().map(|it| it.0), change.sharded.take());
        (factor.is_some() || is_sharded.is_some()).then_some(Self {
            factor,
            is_sharded,
            rate,
            max_memory: change.max_memory.map(|it| it.0),
        })
    }

    /// The change that starts, changes or cancels the resharding of a store, and changes its other `rules`. An option
    /// that is absent keeps the store's present value. Also returns the present and the requested group. Blocks the
    /// thread.
    pub(super) fn prepare(
        &self,
        (cluster, registry): (&Cluster, &Arc<Registry>),
        name: &str,
        rules: BTreeMap<String, String>,
    ) -> Result<(Change, [PlacementGroup; 2]), ReplyError> {
        if !cluster.has_metadata() {
            return Err(refusal(Refused::NotFormed.into()));
        }
        let metadata = cluster.metadata();
        let found = metadata.stores.iter().find(|(_, store)| store.name == name);
        let (&index, store) = found.ok_or(error::UNKNOWN_STORE)?;
        let (factor, is_sharded) = (
            self.factor.unwrap_or(store.replication_factor()),
            self.is_sharded.unwrap_or(store.is_sharded()),
        );
        let (source, target) = (store.group(index), PlacementGroup::of(index, name, factor, is_sharded));
        let running =
            metadata.resharding_of(index).map(|(_, running)| running).filter(|it| it.target == target);
        if target != source && running.is_none() {
            let nodes = metadata.map.members.len();
            if usize::from(factor) > nodes {
                return Err(refusal(ProposeError::Refused(Refused::TooFewNodes { factor, nodes })));
            }
            let check = capacity::check((registry, cluster), &metadata, (index, target), self.max_memory);
            block_on(check)?.map_err(|text| ReplyError::relayed("ERR", text))?;
            if !metadata.map.placements.contains_key(&target) {
                let replicas = placement::first(&metadata.map, target, metadata.founded_on.partitions);
                match cluster.change(Change::Lay { group: target, replicas }, COMMIT_TIMEOUT) {
                    Ok(_) | Err(ProposeError::Refused(Refused::Laid(_))) => {}
                    Err(error) => return Err(refusal(error)),
                }
            }
        }
        let rate = self.rate.or(running.map(|running| running.rate)).unwrap_or(DEFAULT_RATE);
        Ok((Change::Reshard { name: name.to_owned(), factor, is_sharded, rate, rules }, [source, target]))
    }
}
