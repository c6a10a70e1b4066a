//! Commands on all keys of a store: `DBSIZE`, `KEYS`, `SCAN`, `RANDOMKEY`, `FLUSHDB` and `FLUSHALL`.
//!
//! Each leader runs such a command on the partitions that it leads at that moment, so a partition that changes its leader
//! could be missed or counted twice. A node's part therefore counts only if the leaders were the planned ones before and
//! after it ran. Otherwise the command is planned again, which is safe because running it twice does no harm. It is
//! forwarded alone, so that a second run cannot overtake the client's next command.

use hypercache_cluster::metadata::resharding::Resharded;
use hypercache_command::Command;
use hypercache_command::spec::{Route, Run};
use hypercache_store::streams::Partition;

use crate::Router;
use crate::waits::is_wait;

/// Whether a command covers all keys of a store.
pub fn is_store_wide(command: &Command) -> bool {
    matches!(command.spec.answered_by(), Route::Holders(_) | Route::Scan)
        && matches!(command.spec.run, Run::Data(_))
}

/// Whether a node's reply to a command describes the partitions that it leads. That also holds for `WAIT` and `WAITAOF`.
pub fn needs_planned_leaders(command: &Command) -> bool {
    is_store_wide(command) || is_wait(command)
}

impl Router {
    /// Whether this node's map has this `ClusterMap::leadership`, and the node serves every partition that it leads there.
    pub(super) fn leads_as_planned(&self, leadership: u32) -> bool {
        let (map, me) = (self.view.map(), self.view.me());
        let serves = |partition| self.registry.streams().is_none_or(|streams| streams.leads(partition));
        let is_switched = |(index, resharded): (&usize, &Resharded)| {
            self.registry.get(*index).is_none_or(|store| resharded.serves() == Some(store.shared_as()))
        };
        map.leadership() == leadership
            && map.resharded.iter().all(is_switched)
            && map.placements.iter().all(|(&group, partitions)| {
                let mut own = (0..).zip(partitions).filter(|(_, partition)| partition.leader == me);
                own.all(|(number, _)| serves(Partition { group, number }))
            })
    }
}
