//! Admits a write that has effects in several places: on several leaders, in the cluster metadata, or on another server.
//!
//! No single leader can refuse all of such a write, so the client's node refuses it if it knows that a part would fail.

use std::time::Instant;

use hypercache_cluster::ClusterMap;
use hypercache_cluster::map::{PartitionId, partition_of};
use hypercache_command::error::NO_REPLICAS;
use hypercache_command::families::database::store_arguments;
use hypercache_command::spec::{Flags, Route};
use hypercache_command::{Call, ReplyError};

use crate::Router;
use crate::forward::command::UNREACHABLE;
use crate::plan::{DOWN, NOT_SERVED};

impl Router {
    /// Checks that each partition that a write changes has a reachable leader and enough in-sync replicas. `store` is
    /// the selected store.
    #[cold]
    pub fn admit_split_write(
        &self,
        map: &ClusterMap,
        call: &Call<'_>,
        store: usize,
    ) -> Result<(), ReplyError> {
        if !self.view.may_serve_at(Instant::now()) && !self.expects_lease() {
            return Err(DOWN);
        }
        let unreachable = self.cut_off_nodes();
        let admit = |id: PartitionId| {
            let Some(partition) = map.get(id) else { return Ok(()) };
            match partition.leader {
                None => Err(NOT_SERVED),
                Some(leader) if unreachable.contains(&leader) => Err(UNREACHABLE),
                Some(_) if id.is_short(partition.in_sync.len()) => Err(NO_REPLICAS),
                Some(_) => Ok(()),
            }
        };
        let (planner, spec) = (self.planner(map), call.command.spec);
        let admit_store = |store: usize| {
            let group = planner.group(store);
            map.used().filter(|(id, _)| Some(id.group) == group).try_for_each(|(id, _)| admit(id))
        };
        if spec.flags.has(Flags::EVERY_STORE) {
            return map.used().try_for_each(|(id, _)| admit(id));
        }
        if spec.flags.has(Flags::SWAPS_STORES) {
            let named =
                store_arguments(call.command, call.args).filter_map(|at| self.registry.find(&call.args[at]));
            return named.map(|store| store.index()).try_for_each(admit_store);
        }
        if matches!(spec.answered_by(), Route::Holders(_)) {
            return admit_store(store);
        }
        let (Some(found), Some(group), Some(partitions)) =
            (self.registry.get(store), planner.group(store), planner.partitions(store))
        else {
            return Ok(());
        };
        call.keys().try_for_each(|key| {
            let number = partition_of(found.keyspace().slot_of(key), partitions.len());
            admit(PartitionId { group, number: number as u16 })
        })
    }
}
