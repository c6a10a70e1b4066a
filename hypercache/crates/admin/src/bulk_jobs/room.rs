//! Decides whether the TTLs of a `BULK EXPIRE` fit in memory.

use std::time::Duration;

use hypercache_base::human;
use hypercache_base::memory_policy::{FULL_RECLAIM, bookkeeping_ceiling};
use hypercache_store::compression::Relief;
use hypercache_store::reclaim::Urgency;
use hypercache_store::registry::LimitKind;
use hypercache_store::{Registry, Store};
use serde::{Deserialize, Serialize};

/// The CPU time that one request spends on reclaiming pages.
const RECLAIM_TIME: Duration = Duration::from_millis(100);

/// The memory that a node has left for TTLs in a store.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Room {
    node: String,
    /// How to raise the limit.
    remedy: String,
    /// Freeing fewer bytes than this has no effect.
    step_bytes: u64,
    /// Whether reclaiming pages may still increase `bytes`.
    pub is_reclaiming: bool,
    /// The free memory. Negative if the node is already beyond the limit.
    bytes: i64,
    /// The number of the store's keys on the node, including the keys that it holds as a replica.
    keys: u64,
}

impl Room {
    /// None if TTLs on all keys would fit, or if the store evicts keys for them. With `reclaims`, a process that is
    /// short of memory first takes one step to release the space of deleted keys.
    pub(super) fn if_short(node: &str, registry: &Registry, store: &Store, reclaims: bool) -> Option<Self> {
        let is_of_process = registry.bookkeeping_room(store)?.1 == LimitKind::Process;
        let is_reclaiming = is_of_process
            && (!reclaims || registry.reclaim(0, Urgency::Packing, RECLAIM_TIME) == Relief::Later);
        let ((bytes, kind), census) = (registry.bookkeeping_room(store)?, store.census());
        let (bytes, used) = (i64::try_from(bytes).ok()?, census.total_bytes() as u64);
        let room = Self {
            node: node.to_owned(),
            remedy: registry.remedy(store, kind),
            step_bytes: if is_of_process { FULL_RECLAIM.of(registry.pressure.limit().bytes) } else { 0 },
            is_reclaiming,
            bytes,
            keys: census.keys as u64,
        };
        (bytes < (bookkeeping_ceiling(used) - used).cast_signed()).then_some(room)
    }

    /// Fails if the node lacks the memory for its share of `growth`. `keys` is the number of keys in the whole store.
    pub(super) fn check(&self, growth: u64, keys: u64) -> Result<(), String> {
        let needed = growth as f64 * (self.keys as f64 / keys.max(1) as f64).min(1.0);
        let free = self.bytes as f64;
        if growth == 0 || needed <= free {
            return Ok(());
        }
        Err(format!(
            "no key was changed: the TTLs need about {} on {}, which has {} left for them. Make room for {} more: \
             free that much with BULK DELETE, or raise the limit by that much. Or match fewer keys. {}",
            human::bytes(needed),
            self.node,
            human::bytes(free.max(0.0)),
            // Advise twice the shortfall, because part of a higher limit goes to the reserve.
            human::bytes(2.0 * (needed - free + self.step_bytes as f64)),
            self.remedy,
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_needs_room_for_its_part_of_the_keys() {
        let (node, remedy) = ("n1".to_owned(), "Raise the limit".to_owned());
        let room = Room { node, remedy, step_bytes: 0, is_reclaiming: false, bytes: 1000, keys: 50 };
        assert_eq!(room.check(2000, 100), Ok(()));
        let refusal = room.check(2000, 50).unwrap_err();
        assert!(refusal.contains("on n1") && refusal.contains("Raise the limit"), "{refusal}");
    }
}
