//! Applies `memory_policy::fit` to each limit of the target of a restore, a merge or a migration, before anything is
//! changed.

use std::collections::BTreeMap;

use hypercache_base::memory_policy::fit;
use hypercache_base::memory_policy::fit::{Demand, Fit, Load, Loading, Measured, SMALL_BATCH_BYTES};
use hypercache_config::units::Size;
use hypercache_config::{Eviction, Store, ValueCompression};
use hypercache_persistence_files::backup::inventory::{Inventory, NodeReport};

use crate::backup_restore::estimate::{Bound, Estimate, Sizes};

/// What a successful check has found.
#[derive(Debug)]
pub struct Room {
    /// Under the tightest limit.
    pub fit: Fit,
    needs_compression: bool,
    /// The most that a node receives of each store, by the target's index.
    pub reserved: BTreeMap<usize, u64>,
}

impl Room {
    /// The size at which a batch is sent, even if it is not full.
    pub fn batch_bytes(&self) -> usize {
        if self.fit == Fit::Ample { usize::MAX } else { SMALL_BATCH_BYTES as usize }
    }

    pub fn print_warning(&self) {
        if self.fit == Fit::Uncertain {
            eprintln!(
                "warning: the data may not fit even compressed; the migration stops if the target fills up"
            );
        } else if self.needs_compression {
            eprintln!("warning: the data fits only if the target compresses its values");
        }
    }

    fn check(&mut self, node: &str, demand: Demand, setting: &str, limit: u64) -> Result<(), String> {
        // Data is refused by its low estimate, so a limit of that size may still be too small.
        let bound = if matches!(demand, Demand::Data { .. }) { "at least" } else { "about" };
        let refusal = |needed| {
            fit::shortfall(node, &format!("{bound} {needed}"), &format!("{setting} is {}", Size(limit)))
        };
        self.fit = self.fit.min(fit::check(demand, limit).map_err(refusal)?);
        Ok(())
    }
}

/// The bytes that each node receives of each store, replicas included, by the target's index.
type Shares<'a> = BTreeMap<&'a str, BTreeMap<usize, u64>>;

impl Estimate<'_> {
    /// Checks that the whole dataset fits in place of the target's keys, compressed if necessary.
    pub fn check_replacement(&self, target: &Inventory, loading: Loading) -> Result<Room, String> {
        let check = |compresses: fn(&Store) -> bool| {
            // A migration that runs out of memory fails, so it gets the benefit of the doubt only for compression.
            let is_doubtful = loading == Loading::Restore || self.plan.stores().any(compresses);
            let least = self.sizes(if is_doubtful { Bound::Lower } else { Bound::Upper }, compresses);
            self.check(&least, &self.sizes(Bound::Upper, compresses), target, loading)
        };
        if let Ok(room) = check(|_| false) {
            return Ok(room);
        }
        let room = check(|store| store.value_compression != ValueCompression::No).map_err(|reason| {
            let advice =
                "; it may fit with value compression, which is off on the target (value-compression no)";
            if check(|_| true).is_ok() { reason + advice } else { reason }
        })?;
        Ok(Room { needs_compression: true, ..room })
    }

    /// Checks that the nodes can hold `growth`, uncompressed, in addition to their data.
    pub fn check_growth(&self, growth: Sizes, target: &Inventory) -> Result<Room, String> {
        let growth = self.with_tables(growth, Bound::Upper);
        self.check(&growth, &growth, target, Loading::Merge)
    }

    fn check(
        &self,
        least: &Sizes,
        most: &Sizes,
        target: &Inventory,
        loading: Loading,
    ) -> Result<Room, String> {
        let mut room = Room { fit: Fit::Ample, needs_compression: false, reserved: BTreeMap::new() };
        let mut least = self.shares(least, target)?;
        let data = |least_bytes, most_bytes, held_bytes| Demand::Data {
            loading,
            least_bytes,
            most_bytes,
            held_bytes,
        };
        for (node, most) in self.shares(most, target)? {
            let least = least.remove(node).unwrap_or_default();
            // A node that is down has no report, so only the limits of the stores apply to it.
            let report = target.nodes.get(node).cloned().unwrap_or_default();
            for (&index, &bytes) in &most {
                let store = self.plan.store(index);
                let demand =
                    data(least.get(&index).copied().unwrap_or(0), bytes, report.store(index).used_bytes);
                room.check(node, demand, &format!("max_memory of store {}", store.name), store.max_memory)?;
                let reserved = room.reserved.entry(index).or_default();
                *reserved = bytes.max(*reserved);
            }
            let added = most.values().sum();
            let held = match loading {
                Loading::Merge => report.used_bytes(),
                Loading::Restore | Loading::Migration => report.process.map_or(0, |it| it.held_bytes),
            };
            room.check(node, data(least.values().sum(), added, held), "cache.max_memory", report.max_memory)?;
            let load = self.load(&report, added, target.nodes.len() > 1, loading);
            room.check(node, Demand::Running(load), "node.memory_limit", report.memory_limit)?;
        }
        Ok(room)
    }

    fn shares<'t>(&self, sizes: &Sizes, target: &'t Inventory) -> Result<Shares<'t>, String> {
        let mut shares = Shares::new();
        for (source, usage) in sizes {
            let index = self.plan.destination(*source)?;
            for (node, bytes) in
                self.plan.shares(index, usage, target)?.into_iter().filter(|(_, bytes)| *bytes > 0)
            {
                *shares.entry(node).or_default().entry(index).or_default() += bytes;
            }
        }
        Ok(shares)
    }

    fn load(&self, node: &NodeReport, added_bytes: u64, is_clustered: bool, loading: Loading) -> Load {
        // A node can hold as much data as the archive's fullest node did, if its memory limit is no lower.
        let source = self.survey.contents.fullest_node.filter(|it| it.limit_bytes <= node.memory_limit);
        Load {
            loading,
            data_bytes: added_bytes + if loading == Loading::Merge { node.used_bytes() } else { 0 },
            small_bytes: (added_bytes as f64 * self.survey.share_of_small_keys()) as u64,
            request_bytes: self.survey.request_bytes,
            encoded_bytes: self.survey.encoded_bytes,
            is_clustered,
            is_replica: is_clustered && self.plan.stores().any(|store| store.replication_factor > 1),
            evicts: self.plan.stores().any(|store| store.eviction != Eviction::None),
            process: node.process.map(|it| Measured {
                overhead_bytes: it.overhead_bytes,
                code_bytes: it.code_bytes,
                held_bytes: it.held_bytes.max(source.map_or(0, |source| source.data_bytes)),
            }),
        }
    }
}
