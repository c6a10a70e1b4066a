//! Decides whether data fits, for a restore, a merge, a migration, an import and going back to Redis.
//!
//! Data fits if it passes `check` against each limit of whatever will hold it: every `max_memory`, and the memory limit
//! of every process. The callers only measure the data and find the limits.
//!
//! | `Loading` | Under a `max_memory` | In a running process |
//! | --- | --- | --- |
//! | `Restore` | The low estimate, with a small excess or that of the replaced data | Up to where writes are refused |
//! | `Migration` | The low estimate | With room for writes, beside an assumed overhead |
//! | `Merge` | The estimate and the present data | With room for writes |
//!
//! The check accepts less than a running restore may use. The difference covers the restore's own code and buffers, and
//! the error of the estimate.

use std::fmt;

use super::{
    ESTIMATED_EXCESS, Fill, PAGE_OVERHEAD, REPLACED_EXCESS, RESTORE_EXCESS, SERVING_BYTES, Share,
    recovery_ceiling,
};

/// The share of the process's code that a restore may plan to displace.
const PLANNED_CODE: Share = Share::one_in(2);
/// Copies of a request that a standalone node reserves: the body, the arguments and the WAL.
const STANDALONE_COPIES: u64 = 4;
/// Copies of a request that a clustered node reserves, which also include the messages between nodes.
const CLUSTER_COPIES: u64 = 8;
/// The size of a batch for a node with little memory to spare. Larger values are then written before all others.
pub const SMALL_BATCH_BYTES: u64 = 64 << 10;
/// Batches are small unless every node has this much to spare.
const AMPLE_BYTES: u64 = 32 << 20;

/// How data reaches a running node.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub enum Loading {
    /// Replaces all keys, and may exceed the memory limits that apply to other writes.
    #[default]
    Restore,
    /// Replaces all keys, within the usual memory limits.
    Migration,
    /// Adds keys while applications keep writing.
    Merge,
}

/// What has to fit under one limit.
#[derive(Debug, Clone, Copy)]
pub enum Demand {
    /// A size that gets no allowance.
    Exact(u64),
    /// The data under a `max_memory`, between two estimates. `held_bytes` are under that limit now.
    Data { loading: Loading, least_bytes: u64, most_bytes: u64, held_bytes: u64 },
    /// The process of a running node.
    Running(Load),
    /// A process that has loaded the data itself, as in an import, and is yet to serve it.
    Loaded { resident_bytes: u64, evicts: bool },
}

/// What one running node receives.
#[derive(Debug, Default, Clone, Copy)]
pub struct Load {
    pub loading: Loading,
    /// The node's data at the end.
    pub data_bytes: u64,
    /// The part of the new data that is in values of up to `SMALL_BATCH_BYTES`.
    pub small_bytes: u64,
    /// The largest value or part that one request carries.
    pub request_bytes: u64,
    /// The largest value that the node holds in serialized form before it decodes it.
    pub encoded_bytes: u64,
    pub is_clustered: bool,
    /// Whether the node may hold the data as a replica. The leaders keep a replica's data within the replica's
    /// capacity.
    pub is_replica: bool,
    pub evicts: bool,
    /// Without measurements, the load gets no more memory than other writes.
    pub process: Option<Measured>,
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

/// How well data fits, from worst to best.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fit {
    /// Only the low estimate fits, and the node will refuse data beyond its limit.
    Uncertain,
    /// The process has too little to spare for large batches.
    Tight,
    Ample,
}

/// The limit that data needs. It is displayed rounded up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Needed(pub u64);

impl fmt::Display for Needed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            bytes if bytes < 10 << 20 => write!(f, "{}KB", bytes.div_ceil(1 << 10)),
            bytes => write!(f, "{}MB", bytes.div_ceil(1 << 20)),
        }
    }
}

/// The text of every refusal. `needed` is a phrase such as "about 3MB", and `exceeded` a clause such as
/// "cache.max_memory is 2MB".
pub fn shortfall(holder: &str, needed: &str, exceeded: &str) -> String {
    format!("the data does not fit: {holder} needs {needed}, but {exceeded}")
}

/// A `limit` of 0 is no limit.
pub fn check(demand: Demand, limit: u64) -> Result<Fit, Needed> {
    if limit == 0 {
        return Ok(Fit::Ample);
    }
    let within = |bytes, excess| {
        if bytes <= limit.saturating_add(excess) { Ok(Fit::Ample) } else { Err(Needed(bytes)) }
    };
    match demand {
        Demand::Exact(bytes) => within(bytes, 0),
        Demand::Data { loading: Loading::Merge, most_bytes, held_bytes, .. } => {
            within(held_bytes + most_bytes, 0)
        }
        Demand::Data { loading: Loading::Migration, least_bytes, most_bytes, .. } => {
            within(least_bytes, 0)?;
            within(most_bytes, ESTIMATED_EXCESS.of(limit))?;
            Ok(within(most_bytes, 0).unwrap_or(Fit::Uncertain))
        }
        Demand::Data { loading: Loading::Restore, least_bytes, most_bytes, held_bytes } => {
            // Ordinary writes can take a store over its limit, and a backup of such a store must be restorable.
            let replaced = held_bytes.saturating_sub(limit).min(REPLACED_EXCESS.of(limit));
            within(least_bytes, RESTORE_EXCESS.of(limit).max(replaced))?;
            within(most_bytes, ESTIMATED_EXCESS.of(limit))
        }
        Demand::Running(load) => load.check(limit),
        Demand::Loaded { resident_bytes, evicts } => {
            within(Fill::loaded(evicts).beside(SERVING_BYTES).limit_for(resident_bytes), 0)
        }
    }
}

impl Load {
    fn check(self, limit: u64) -> Result<Fit, Needed> {
        let (data, loaded) = (self.data_bytes, Fill::loaded(self.evicts));
        let grade = |spare, ample| if spare >= ample { Fit::Ample } else { Fit::Tight };
        let Some(process) = self.process.filter(|_| self.loading != Loading::Migration) else {
            let spare = loaded.data_within(limit).checked_sub(data);
            return spare.map(|spare| grade(spare, AMPLE_BYTES)).ok_or(Needed(loaded.limit_for(data)));
        };
        let is_restore = self.loading == Loading::Restore;
        let fill = if is_restore { Fill::FULL } else { loaded }.beside(process.overhead_bytes);
        let resident = data + PAGE_OVERHEAD.of(data);
        let needed =
            fill.limit_for(resident).max(if self.is_replica { Fill::CAPACITY.limit_for(data) } else { 0 });
        // The backup itself has made the process larger, so data that fitted then may now need more than `limit`.
        let has_fitted = data <= process.held_bytes + RESTORE_EXCESS.of(process.held_bytes);
        let copies = if self.is_clustered { CLUSTER_COPIES } else { STANDALONE_COPIES };
        let for_large = copies * self.request_bytes + self.encoded_bytes;
        // A restore writes the large values first, so their requests use the room of the small ones.
        let later = if is_restore { self.small_bytes } else { 0 };
        let peak = resident + for_large.saturating_sub(later) + copies * 2 * SMALL_BATCH_BYTES;
        let planned = recovery_ceiling(limit) + PLANNED_CODE.of(process.code_bytes);
        match planned.checked_sub(process.overhead_bytes + peak) {
            Some(spare) if needed <= limit || has_fitted => Ok(grade(spare, AMPLE_BYTES + for_large)),
            _ => Err(Needed(needed.max(fill.limit_for(peak)))),
        }
    }
}

#[cfg(test)]
mod tests {
    use Fit::{Ample, Tight, Uncertain};
    use Loading::{Merge, Migration, Restore};

    use super::*;

    const MB: u64 = 1 << 20;
    const LIMIT: u64 = 128 * MB;

    fn data(loading: Loading, [least, most, held]: [u64; 3]) -> Demand {
        Demand::Data { loading, least_bytes: least * MB, most_bytes: most * MB, held_bytes: held * MB }
    }

    fn load(loading: Loading, data: u64, [overhead, held]: [u64; 2]) -> Load {
        let process = Measured { overhead_bytes: overhead * MB, code_bytes: 20 * MB, held_bytes: held * MB };
        Load { loading, data_bytes: data * MB, process: Some(process), ..Load::default() }
    }

    #[track_caller]
    fn assert_fits(table: &[(Demand, Option<Fit>)]) {
        for &(demand, expected) in table {
            let found = check(demand, LIMIT);
            assert_eq!(found.ok(), expected, "{demand:?}");
            assert_eq!(check(demand, 0), Ok(Ample));
            if let Err(Needed(needed)) = found {
                assert!(check(demand, needed).is_ok(), "{needed} is too little for {demand:?}");
            }
        }
    }

    #[test]
    fn under_a_data_limit() {
        assert_fits(&[
            (Demand::Exact(LIMIT), Some(Ample)),
            (Demand::Exact(LIMIT + 1), None),
            (data(Restore, [129, 192, 0]), Some(Ample)),
            (data(Restore, [130, 130, 0]), None),
            (data(Restore, [100, 193, 0]), None),
            (data(Restore, [140, 140, 140]), Some(Ample)),
            (data(Restore, [141, 141, 140]), None),
            (data(Restore, [161, 161, 200]), None),
            (data(Migration, [128, 128, 100]), Some(Ample)),
            (data(Migration, [129, 129, 140]), None),
            (data(Migration, [128, 192, 0]), Some(Uncertain)),
            (data(Migration, [100, 193, 0]), None),
            (data(Merge, [28, 28, 100]), Some(Ample)),
            (data(Merge, [29, 29, 100]), None),
        ]);
    }

    #[test]
    fn in_a_running_process() {
        let replica = |data| Load { is_replica: true, ..load(Restore, data, [30, 0]) };
        let merge = |data| Load { evicts: true, ..load(Merge, data, [30, 0]) };
        let large = |loading, small| Load {
            request_bytes: 8 * MB,
            small_bytes: small * MB,
            ..load(loading, 92, [30, 92])
        };
        let table = [
            (load(Restore, 10, [45, 0]), Some(Ample)),
            (load(Restore, 60, [45, 0]), Some(Tight)),
            (load(Restore, 90, [30, 0]), Some(Tight)),
            (load(Restore, 92, [30, 0]), None),
            // The node has held as much, but in the last row its overhead has grown since.
            (load(Restore, 92, [30, 92]), Some(Tight)),
            (load(Restore, 94, [30, 92]), None),
            (load(Restore, 92, [45, 92]), None),
            (replica(70), Some(Ample)),
            (replica(72), None),
            (merge(77), Some(Tight)),
            (merge(79), None),
            (load(Migration, 83, [10, 92]), Some(Tight)),
            (load(Migration, 84, [10, 92]), None),
            (Load { process: None, ..load(Restore, 84, [0, 0]) }, None),
            (large(Restore, 0), None),
            (large(Restore, 32), Some(Tight)),
            (large(Merge, 32), None),
        ];
        assert_fits(&table.map(|(load, expected)| (Demand::Running(load), expected)));
    }

    #[test]
    fn in_a_process_that_has_loaded_the_data() {
        let loaded = |resident, evicts| Demand::Loaded { resident_bytes: resident * MB, evicts };
        assert_fits(&[
            (loaded(107, false), Some(Ample)),
            (loaded(108, false), None),
            (loaded(100, true), Some(Ample)),
            (loaded(101, true), None),
        ]);
    }

    #[test]
    fn a_shortfall_is_rounded_up() {
        assert_eq!(Needed(1025).to_string(), "2KB");
        let text = shortfall("node-1", &format!("about {}", Needed(LIMIT + 1)), "cache.max_memory is 128MB");
        assert_eq!(text, "the data does not fit: node-1 needs about 129MB, but cache.max_memory is 128MB");
    }
}
