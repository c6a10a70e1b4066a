//! What a process needs for a restore, and how far it may grow during one.
//!
//! The check accepts less than a running restore may use. The difference covers the restore's own code and buffers, and
//! the error of the estimate.

use super::{Fill, PAGE_OVERHEAD, RESTORE_EXCESS, Share, recovery_ceiling};

/// The share of the process's code that a restore may plan to displace. The restore does not run that code, so the kernel
/// can page it out.
const PLANNED_CODE: Share = Share::one_in(2);
/// The share of the process's code that a running restore may displace.
const DISPLACED_CODE: Share = Share::new(3, 4);
/// Copies of a request that a standalone node reserves: the body, the arguments and the WAL.
const STANDALONE_COPIES: u64 = 4;
/// Copies of a request that a clustered node reserves, which also include the messages between nodes.
const CLUSTER_COPIES: u64 = 8;
/// The size of a batch for a node with little memory to spare. Larger values are then written before all others.
pub const SMALL_BATCH_BYTES: u64 = 64 << 10;
/// Batches are small unless every node has this much to spare.
const AMPLE_BYTES: u64 = 32 << 20;

/// The size that the process may reach during a restore, or during a recovery that cannot evict.
pub fn restore_ceiling(limit: u64, code_bytes: u64) -> u64 {
    recovery_ceiling(limit) + DISPLACED_CODE.of(code_bytes)
}

/// The measurements of a running process.
#[derive(Debug, Clone, Copy)]
pub struct Measured {
    /// The size of the process without the data and the data's `PAGE_OVERHEAD`.
    pub overhead_bytes: u64,
    /// The part of `overhead_bytes` that is code.
    pub code_bytes: u64,
    /// The most data that the process, or the source of the archive, has held under such a limit.
    pub held_bytes: u64,
}

/// What a restore, a merge, an import or a migration puts on one running node.
#[derive(Debug, Default, Clone, Copy)]
pub struct Load {
    /// The node's data at the end.
    pub data_bytes: u64,
    /// The part of `data_bytes` that is written after the last large value.
    pub later_bytes: u64,
    /// The largest value or part that one request carries.
    pub request_bytes: u64,
    /// The largest value that the node holds in serialized form before it decodes it.
    pub encoded_bytes: u64,
    pub is_clustered: bool,
    /// Whether the node may hold the data as a replica. The leaders keep a replica's data within the replica's
    /// capacity.
    pub is_replica: bool,
    pub evicts: bool,
    /// Whether applications keep running, and need room for their writes.
    pub is_serving: bool,
}

impl Load {
    /// Returns whether the process has ample memory, or fails with the `node.memory_limit` that the load needs. Without
    /// measurements, the load gets no more memory than other writes.
    pub fn check(self, limit: u64, process: Option<Measured>) -> Result<bool, u64> {
        if limit == 0 {
            return Ok(true);
        }
        let (data, loaded) = (self.data_bytes, Fill::loaded(self.evicts));
        let Some(process) = process else {
            let spare = loaded.data_within(limit).checked_sub(data);
            return spare.map(|spare| spare >= AMPLE_BYTES).ok_or_else(|| loaded.limit_for(data));
        };
        let fill = if self.is_serving { loaded } else { Fill::FULL }.beside(process.overhead_bytes);
        let resident = data + PAGE_OVERHEAD.of(data);
        let needed =
            fill.limit_for(resident).max(if self.is_replica { Fill::CAPACITY.limit_for(data) } else { 0 });
        // The backup itself has made the process larger, so data that fitted then may now need more than `limit`.
        let has_fitted = data <= process.held_bytes + RESTORE_EXCESS.of(process.held_bytes);
        let copies = if self.is_clustered { CLUSTER_COPIES } else { STANDALONE_COPIES };
        let for_large = (copies * self.request_bytes + self.encoded_bytes).saturating_sub(self.later_bytes);
        let peak = resident + for_large + copies * 2 * SMALL_BATCH_BYTES;
        let planned = recovery_ceiling(limit) + PLANNED_CODE.of(process.code_bytes);
        let spare = planned.checked_sub(process.overhead_bytes + peak);
        let is_ample = |spare| spare >= AMPLE_BYTES + copies * self.request_bytes + self.encoded_bytes;
        spare
            .filter(|_| needed <= limit || has_fitted)
            .map(is_ample)
            .ok_or_else(|| needed.max(fill.limit_for(peak)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MB: u64 = 1 << 20;

    fn process(overhead: u64, held: u64) -> Option<Measured> {
        Some(Measured { overhead_bytes: overhead * MB, code_bytes: 20 * MB, held_bytes: held * MB })
    }

    fn load(data: u64) -> Load {
        Load { data_bytes: data * MB, ..Load::default() }
    }

    fn fits(load: Load, process: Option<Measured>) -> bool {
        let result = load.check(128 * MB, process);
        if let Err(needed) = result {
            assert!(load.check(needed, process).is_ok());
        }
        result.is_ok()
    }

    #[test]
    fn data_fits_beside_the_measured_overhead_or_if_the_node_has_held_as_much() {
        assert!(fits(load(90), process(30, 0)) && !fits(load(92), process(30, 0)));
        assert!(fits(load(92), process(30, 92)) && !fits(load(94), process(30, 92)));
        assert!(!fits(load(92), process(45, 92)), "the overhead has grown since");
        let replica = |data| Load { is_replica: true, ..load(data) };
        assert!(fits(replica(70), process(30, 0)) && !fits(replica(72), process(30, 0)));
        let merge = |data| Load { is_serving: true, evicts: true, ..load(data) };
        assert!(fits(merge(77), process(30, 0)) && !fits(merge(79), process(30, 0)));
        assert!(fits(load(83), None) && !fits(load(84), None));
    }

    #[test]
    fn a_large_request_uses_the_room_of_the_later_keys() {
        let large = Load { request_bytes: 8 * MB, ..load(92) };
        assert!(!fits(large, process(30, 92)));
        assert!(fits(Load { later_bytes: 32 * MB, ..large }, process(30, 92)));
        assert_eq!([10, 60].map(|data| load(data).check(128 * MB, process(45, 0))), [Ok(true), Ok(false)]);
    }
}
