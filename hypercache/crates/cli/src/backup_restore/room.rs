//! Applies `memory_policy::fit` to each limit of the target of a restore, a merge or a migration, before anything is
//! changed.

use std::collections::{BTreeMap, BTreeSet};

use hypercache_base::memory_policy::fit::{Demand, Fit, Load, Loading, Measured, SMALL_BATCH_BYTES};
use hypercache_base::memory_policy::{Commitment, REPLACED_EXCESS, fit};
use hypercache_config::units::Size;
use hypercache_config::{Eviction, Store, ValueCompression};
use hypercache_persistence_files::backup::inventory::{Inventory, NodeReport, StoreReport};

use crate::backup_restore::estimate::{Bound, Estimate, Sizes};
use crate::backup_restore::plan::Plan;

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

/// Whether the present keys of the store at an index stay.
type Stays<'a> = &'a dyn Fn(usize) -> bool;

/// The target's stores before any change, by index.
pub(super) fn present_stores(target: &Inventory) -> BTreeMap<usize, Store> {
    target.catalog.stores.iter().filter_map(|it| Some((it.index, it.parse().ok()?))).collect()
}

/// The report has the budgets of the stores that a partial inventory leaves out.
fn budget_of(stores: &BTreeMap<usize, Store>, index: usize, report: &StoreReport) -> u64 {
    stores.get(&index).map_or(report.max_memory, |store| store.max_memory)
}

/// What a node is committed to with these stores, before it receives any key.
fn commitment(node: &NodeReport, stores: &BTreeMap<usize, Store>, stays: Stays<'_>) -> Commitment {
    let claim = |&index: &usize| {
        let (held, evicts) =
            (node.store(index), stores.get(&index).is_none_or(|it| it.eviction != Eviction::None));
        let fixed = if evicts { held.fixed_bytes } else { held.used_bytes };
        (budget_of(stores, index, &held), if stays(index) { fixed } else { 0 })
    };
    let indexes = BTreeSet::from_iter(stores.keys().chain(node.stores.keys()));
    Commitment::new(node.max_memory, node.memory_limit, &Vec::from_iter(indexes.into_iter().map(claim)))
}

impl Plan {
    /// Checks the planned budgets, as the target will.
    pub(super) fn check_budgets(&self, target: &Inventory, stays: Stays<'_>) -> Result<(), String> {
        let present = present_stores(target);
        target.nodes.iter().try_for_each(|(name, node)| {
            let checked = commitment(node, &self.stores, stays).check(commitment(node, &present, stays));
            checked.map_err(|reason| {
                format!("on {name}, {reason}. A store that you create first keeps its own MAXMEMORY")
            })
        })
    }
}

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
        let stays = |index| loading == Loading::Merge || self.plan.only.is_some_and(|only| only != index);
        self.plan.check_budgets(target, &stays)?;
        let mut least = self.shares(least, target)?;
        // The data that is replaced may already exceed a limit. The data that stays counts like new data.
        let data = |[least, most]: [u64; 2], staying: u64, held_bytes| Demand::Data {
            loading,
            least_bytes: least + staying,
            most_bytes: most + staying,
            held_bytes: if loading == Loading::Merge { 0 } else { held_bytes },
        };
        for (node, most) in self.shares(most, target)? {
            let least = least.remove(node).unwrap_or_default();
            // A node that is down has no report, so only the limits of the stores apply to it.
            let report = target.nodes.get(node).cloned().unwrap_or_default();
            let Commitment { budgets, shared_fixed_bytes, .. } =
                commitment(&report, &self.plan.stores, &stays);
            for (&index, &bytes) in &most {
                let (store, held) = (self.plan.store(index), report.store(index).used_bytes);
                let limit = budgets.limit_of(store.max_memory);
                // A restore of one store may exceed only its own limit, and only by `REPLACED_EXCESS`.
                let floor = self.plan.only.map_or(0, |_| bytes.saturating_sub(REPLACED_EXCESS.of(limit)));
                let sizes = [least.get(&index).copied().unwrap_or(0).max(floor), bytes];
                let demand = data(sizes, if stays(index) { held } else { 0 }, held);
                let setting = if limit < store.max_memory { "the scaled-down budget" } else { "max_memory" };
                room.check(node, demand, &format!("{setting} of store {}", store.name), limit)?;
                let reserved = room.reserved.entry(index).or_default();
                *reserved = bytes.max(*reserved);
            }
            let fixed = [&least, &most].map(|sizes| self.shared_fixed_bytes(sizes));
            if budgets.reserved_bytes > 0 && fixed[1] > 0 {
                let now = commitment(&report, &present_stores(target), &|_| self.plan.only.is_none());
                let shared = budgets.shared_bytes().max(1);
                let held =
                    shared.saturating_add(now.shared_fixed_bytes.saturating_sub(now.budgets.shared_bytes()));
                let setting = "the shared memory, which the stores' budgets leave,";
                room.check(node, data(fixed, shared_fixed_bytes, held), setting, shared)?;
            }
            let kept = report.stores.iter().filter(|(index, _)| stays(**index));
            let mut staying: u64 = kept.clone().map(|(_, it)| it.used_bytes).sum();
            if most.keys().all(|index| self.plan.store(*index).max_memory > 0) {
                // The stores without a budget give back what they have borrowed.
                let sharing = kept.filter(|(index, it)| budget_of(&self.plan.stores, **index, it) == 0);
                let shared: u64 = sharing.map(|(_, it)| it.used_bytes).sum();
                staying -= shared.saturating_sub(budgets.shared_bytes().max(shared_fixed_bytes));
            }
            let (added, held) = (most.values().sum(), report.process.map_or(0, |it| it.held_bytes));
            let demand = data([least.values().sum(), added], staying, held);
            room.check(node, demand, "cache.max_memory", report.max_memory)?;
            let load = self.load(&report, (added, staying), target.nodes.len() > 1, loading);
            room.check(node, Demand::Running(load), "node.memory_limit", report.memory_limit)?;
        }
        Ok(room)
    }

    /// The part of a node's new data that goes to stores without a budget, and cannot be evicted there.
    fn shared_fixed_bytes(&self, sizes: &BTreeMap<usize, u64>) -> u64 {
        let shared = sizes.iter().filter(|(index, _)| self.plan.store(**index).max_memory == 0);
        shared.map(|(index, bytes)| (*bytes as f64 * self.fixed_share(*index)) as u64).sum()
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

    fn load(
        &self,
        node: &NodeReport,
        (added_bytes, staying_bytes): (u64, u64),
        is_clustered: bool,
        loading: Loading,
    ) -> Load {
        // A node can hold as much data as the archive's fullest node did, if its memory limit is no lower.
        let source = self.survey.contents.fullest_node.filter(|it| it.limit_bytes <= node.memory_limit);
        Load {
            loading,
            data_bytes: added_bytes + staying_bytes,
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
