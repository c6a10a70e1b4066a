//! Checks that the target can hold a restore, a merge or a migration, before anything is changed.

use std::collections::BTreeMap;

use hypercache_config::units::Size;
use hypercache_config::{Eviction, Store, ValueCompression};
use hypercache_persistence::backup::inventory::{Inventory, NodeReport};
use hypercache_protocol::memory_policy::{
    ESTIMATED_EXCESS, Load, Measured, REPLACED_EXCESS, RESTORE_EXCESS, SMALL_BATCH_BYTES,
};

use crate::backup_restore::estimate::{Bound, Estimate, Sizes};

/// What a successful check has found.
#[derive(Debug, Default)]
pub struct Room {
    /// Whether every process has plenty of memory left.
    pub is_ample: bool,
    pub needs_compression: bool,
    /// Only the lower estimate fits, and the target will refuse data beyond its limits.
    pub is_uncertain: bool,
    /// The most that a node receives of each store, by the target's index. Empty if the target cannot reserve memory.
    pub reserved: BTreeMap<usize, u64>,
}

impl Room {
    /// The size at which a batch is sent, even if it is not full.
    pub fn batch_bytes(&self) -> usize {
        if self.is_ample { usize::MAX } else { SMALL_BATCH_BYTES as usize }
    }

    pub fn print_warning(&self) {
        if self.is_uncertain {
            eprintln!(
                "warning: the data may not fit even compressed; the migration stops if the target fills up"
            );
        } else if self.needs_compression {
            eprintln!("warning: the data fits only if the target compresses its values");
        }
    }
}

/// How the data reaches the target.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Loading {
    /// Replaces all keys, and may exceed the memory limits that apply to other writes.
    Restore,
    /// Replaces all keys, within the usual memory limits.
    Migration,
    Merge,
}

impl Estimate<'_> {
    /// Checks that the whole dataset fits in place of the target's keys, compressed if necessary.
    pub fn check_replacement(&self, target: &Inventory, loading: Loading) -> Result<Room, String> {
        let check = |compresses: &dyn Fn(&Store) -> bool| {
            let is_exact = !self.plan.stores().any(compresses);
            let upper = self.sizes(Bound::Upper, compresses);
            if loading == Loading::Restore || !is_exact {
                // An ordinary write can take a store slightly over its limit, so a restore gets some slack too.
                let slack = |limit: u64, held: u64| {
                    let excess = held.saturating_sub(limit);
                    let slack = RESTORE_EXCESS.of(limit).max(excess.min(REPLACED_EXCESS.of(limit)));
                    if loading == Loading::Restore { slack } else { 0 }
                };
                self.check_data(&self.sizes(Bound::Lower, compresses), target, loading, slack)?;
                self.check_data(&upper, target, loading, |limit, _| ESTIMATED_EXCESS.of(limit))?;
            } else {
                self.check_data(&upper, target, loading, |_, _| 0)?;
            }
            let is_uncertain =
                loading != Loading::Restore && self.check_data(&upper, target, loading, |_, _| 0).is_err();
            Ok::<_, String>(Room { is_uncertain, ..self.check_processes(&upper, target, loading)? })
        };
        if let Ok(room) = check(&|_| false) {
            return Ok(room);
        }
        let room = check(&|store| store.value_compression != ValueCompression::No).map_err(|reason| {
            let advice =
                "; it may fit with value compression, which is off on the target (value-compression no)";
            if check(&|_| true).is_ok() { reason + advice } else { reason }
        })?;
        Ok(Room { needs_compression: true, ..room })
    }

    /// Checks that the nodes can hold `growth`, uncompressed, in addition to their data.
    pub fn check_growth(&self, growth: Sizes, target: &Inventory) -> Result<Room, String> {
        let growth = self.with_tables(growth, Bound::Upper);
        self.check_data(&growth, target, Loading::Merge, |_, _| 0)?;
        self.check_processes(&growth, target, Loading::Merge)
    }

    /// What each node receives of each store, replicas included: the node, the target's index and the bytes.
    fn shares<'t>(&self, sizes: &Sizes, target: &'t Inventory) -> Result<Vec<(&'t str, usize, u64)>, String> {
        let mut shares = Vec::new();
        for (source, usage) in sizes {
            let index = self.plan.destination(*source)?;
            let of_store = self.plan.shares(index, usage, target)?.into_iter();
            shares.extend(of_store.filter(|(_, bytes)| *bytes > 0).map(|(node, bytes)| (node, index, bytes)));
        }
        Ok(shares)
    }

    /// Checks each `max_memory`. `slack` is how far a limit may be exceeded, given the data that is under it now.
    fn check_data(
        &self,
        sizes: &Sizes,
        target: &Inventory,
        loading: Loading,
        slack: impl Fn(u64, u64) -> u64,
    ) -> Result<(), String> {
        let shares = self.shares(sizes, target)?;
        for &(node, index, bytes) in &shares {
            let store = self.plan.store(index);
            let held = target.nodes.get(node).map_or(0, |report| report.store(index).used_bytes);
            let kept = if loading == Loading::Merge { held } else { 0 };
            let (setting, limit) = (format!("max_memory of store {}", store.name), store.max_memory);
            check_limit(node, bytes + kept, &setting, (limit, slack(limit, held)))?;
        }
        for (node, report, added) in totals(&shares, target) {
            let (limit, held) = (report.max_memory, report.process.map_or(0, |process| process.held_bytes));
            let bytes = added + kept_bytes(report, loading);
            check_limit(node, bytes, "cache.max_memory", (limit, slack(limit, held)))?;
        }
        Ok(())
    }

    /// Checks each `node.memory_limit`.
    fn check_processes(&self, sizes: &Sizes, target: &Inventory, loading: Loading) -> Result<Room, String> {
        let (survey, shares) = (self.survey, self.shares(sizes, target)?);
        let is_clustered = target.nodes.len() > 1;
        // Only a restore writes the large values first.
        let later = if loading == Loading::Restore { survey.share_of_small_keys() } else { 0.0 };
        let mut room = Room { is_ample: true, ..Room::default() };
        for (node, report, added) in totals(&shares, target) {
            let load = Load {
                data_bytes: added + kept_bytes(report, loading),
                later_bytes: (added as f64 * later) as u64,
                request_bytes: survey.request_bytes,
                encoded_bytes: survey.encoded_bytes,
                is_clustered,
                is_replica: is_clustered && self.plan.stores().any(|store| store.replication_factor > 1),
                evicts: self.plan.stores().any(|store| store.eviction != Eviction::None),
                is_serving: loading == Loading::Merge,
            };
            // A node can hold as much data as the archive's fullest node did, if its memory limit is no lower.
            let source = survey.contents.fullest_node.filter(|it| it.limit_bytes <= report.memory_limit);
            let measured = report.process.filter(|_| loading != Loading::Migration).map(|it| Measured {
                overhead_bytes: it.overhead_bytes,
                code_bytes: it.code_bytes,
                held_bytes: it.held_bytes.max(source.map_or(0, |source| source.data_bytes)),
            });
            room.is_ample &= load.check(report.memory_limit, measured).map_err(|needed| {
                let (needed, limit) = (needed.div_ceil(1 << 20), report.memory_limit >> 20);
                format!(
                    "the data does not fit: {node} needs about {needed}MB, but node.memory_limit is {limit}MB"
                )
            })?;
        }
        for source in sizes.keys() {
            let index = self.plan.destination(*source)?;
            let of_nodes = shares.iter().filter(|share| share.1 == index).map(|share| share.2);
            room.reserved.insert(index, of_nodes.max().unwrap_or(0));
        }
        Ok(room)
    }
}

/// The nodes that receive data, each with its report and the sum of its shares.
fn totals<'t>(
    shares: &[(&str, usize, u64)],
    target: &'t Inventory,
) -> impl Iterator<Item = (&'t str, &'t NodeReport, u64)> {
    target.nodes.iter().filter_map(|(node, report)| {
        let added = shares.iter().filter(|share| share.0 == node).map(|share| share.2).sum();
        (added > 0).then_some((node.as_str(), report, added))
    })
}

/// The data that a node keeps.
fn kept_bytes(node: &NodeReport, loading: Loading) -> u64 {
    if loading == Loading::Merge { node.used_bytes() } else { 0 }
}

fn check_limit(node: &str, bytes: u64, setting: &str, (limit, slack): (u64, u64)) -> Result<(), String> {
    if limit == 0 || bytes <= limit + slack {
        return Ok(());
    }
    let unit = if bytes < 10 << 20 { 1 << 10 } else { 1 << 20 };
    let (needed, limit) = (Size(bytes.next_multiple_of(unit)), Size(limit));
    Err(format!("the data does not fit: {node} needs at least {needed}, but {setting} is {limit}"))
}
