//! Connects the memory budget to the process, the allocator and telemetry.

use std::sync::Weak;

use hypercache_admin::NodeState;
use hypercache_base::budget::{BUDGET, Process, Purpose};
use hypercache_base::memory_policy;
use hypercache_store::clock::unix_millis;
use hypercache_store::eviction::Freed;
use hypercache_system::allocator;
use hypercache_telemetry::events::memory::ReservationRefused;
use hypercache_telemetry::{Event, catalogue, process};

/// Limits the budget to `node.memory_limit`; 0 means no limit. Only a `node` that serves clients can evict keys.
pub fn limit(limit_bytes: u64, node: Weak<NodeState>) {
    for purpose in [Purpose::Request, Purpose::Write, Purpose::Reply, Purpose::Script, Purpose::Table] {
        catalogue::RESERVATIONS_REFUSED.of(&[purpose.word()]).increment(0);
    }
    if limit_bytes != 0 {
        BUDGET.limit(usize::try_from(limit_bytes).unwrap_or(usize::MAX), ThisProcess { node });
    }
}

struct ThisProcess {
    node: Weak<NodeState>,
}

impl Process for ThisProcess {
    fn resident_bytes(&self) -> usize {
        process::footprint_bytes().unwrap_or(0) as usize
    }

    fn restore_ceiling_bytes(&self) -> Option<usize> {
        Some(self.node.upgrade()?.registry.pressure.restore_ceiling_bytes()? as usize)
    }

    fn reclaim(&self, missing_bytes: usize) {
        // A full node refuses many requests. Purge only a worthwhile amount, rather than a few pages for each request.
        let worthwhile = missing_bytes.max(memory_policy::PURGE.of_usize(BUDGET.limit_bytes())) as u64;
        if process::memory().is_some_and(|usage| usage.unused_bytes >= worthwhile) {
            allocator::purge();
        }
    }

    fn make_room(&self, bytes: usize, holds_locks: bool) {
        if let Some(node) = self.node.upgrade().filter(|node| !node.durability.loading.is_active()) {
            let (evictor, now, freed) = (node.evictor(), unix_millis(), &mut Freed::default());
            if holds_locks {
                evictor.make_room_under_locks(bytes as u64, now, freed);
            } else {
                evictor.make_room((None, bytes as u64), now, freed);
            }
        }
    }

    fn refused(&self, purpose: Purpose, wanted_bytes: usize) {
        let (bytes, used_bytes) = (wanted_bytes as u64, self.resident_bytes() as u64);
        ReservationRefused {
            purpose: purpose.word(),
            bytes,
            used_bytes,
            limit_bytes: BUDGET.limit_bytes() as u64,
        }
        .emit();
    }
}
