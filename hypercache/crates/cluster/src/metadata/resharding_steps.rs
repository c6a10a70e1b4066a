//! Moves stores to another placement group.
//!
//! A resharding starts with a shadow store in the target group for each store. It freezes the stores when every slot
//! range has caught up, and switches them when every range is drained. A report is discarded when either of its leaders
//! changes, because a new source leader has not tracked the changes, and a new target leader may have lost keys.

#[cfg(test)]
mod properties;

use std::collections::{BTreeMap, BTreeSet};

use hypercache_config::{PlacementGroup, STORES_MAX, database, shadow};

use crate::metadata::resharding::{Cancelled, Progress, Resharded, Resharding, Stage};
use crate::metadata::{ClusterMetadata, Refused};
use crate::stores::Rules;

impl ClusterMetadata {
    /// The index of the store with this ID.
    pub fn index_of(&self, id: u64) -> Option<usize> {
        self.stores.keys().copied().find(|index| self.number_of(*index) == id)
    }

    /// The indexes of the stores that reshard together with the one at `index`: itself, or all numbered databases of
    /// its group.
    pub fn companions(&self, index: usize) -> Vec<usize> {
        let Some(store) = self.stores.get(&index) else { return Vec::new() };
        if !database::is_numbered(index, &store.name) {
            return vec![index];
        }
        let databases = self.stores.iter().filter(|(at, other)| {
            database::is_numbered(**at, &other.name) && other.group(**at) == store.group(index)
        });
        databases.map(|(at, _)| *at).collect()
    }

    /// The resharding of the store at `index`, with its ID.
    pub fn resharding_of(&self, index: usize) -> Option<(u64, &Resharding)> {
        let mut reshardings = self.reshardings.iter().map(|(id, resharding)| (*id, resharding));
        reshardings.find(|(_, resharding)| resharding.shadows.contains_key(&self.number_of(index)))
    }

    /// Starts a resharding, in place of any other of this store. One with the same target only gets the new rate, and
    /// the store's present placement as the target cancels it.
    pub(super) fn reshard(
        &mut self,
        name: &str,
        (factor, is_sharded): (u8, bool),
        rate: u64,
    ) -> Result<(), Refused> {
        if !self.has_placement_groups() {
            return Err(Refused::Outdated);
        }
        let (index, store) = self.store_mut(name).ok_or(Refused::NoStore)?;
        let (source, target) = (store.group(index), PlacementGroup::of(index, name, factor, is_sharded));
        let running =
            self.resharding_of(index).map(|(id, running)| (id, running.target, running.shadows.len()));
        if let Some((id, running, _)) = running
            && running == target
        {
            self.reshardings.entry(id).and_modify(|resharding| resharding.rate = rate);
            return Ok(());
        }
        let companions = self.companions(index);
        if target != source {
            if usize::from(factor) > self.map.members.len() {
                return Err(Refused::TooFewNodes { factor, nodes: self.map.members.len() });
            }
            let reused = running.map_or(0, |(.., shadows)| shadows);
            if self.stores.len() - reused + companions.len() > STORES_MAX {
                return Err(Refused::NoShadowSlot);
            }
            if !self.map.placements.contains_key(&target) {
                return Err(Refused::NotLaid(target));
            }
        }
        if let Some((id, ..)) = running {
            self.cancel_resharding(id, "STORE ALTER asked for another placement")?;
        }
        if target == source {
            return Ok(());
        }
        let (id, store) = (self.next_number(), self.stores[&companions[0]].name.clone());
        let (shadows, ranges) = (BTreeMap::new(), BTreeMap::new());
        let resharding =
            Resharding { store, source, target, shadows, rate, round: 0, is_frozen: false, ranges };
        self.reshardings.insert(id, resharding);
        self.cancelled_resharding = None;
        companions.into_iter().for_each(|index| self.add_shadow(id, index));
        Ok(())
    }

    /// Gives the store at `index` a shadow store at the highest free index. The caller has checked that there is one.
    pub(super) fn add_shadow(&mut self, resharding: u64, index: usize) {
        let free = (0..STORES_MAX).rev().find(|index| !self.stores.contains_key(index));
        // An ID is derived from the version, so each further ID in one entry needs another version.
        self.version += 1;
        let (source, id) = (self.number_of(index), self.next_number());
        let (Some(free), Some(store), Some(resharding)) =
            (free, self.stores.get(&index), self.reshardings.get_mut(&resharding))
        else {
            return;
        };
        let owner = if database::is_numbered(index, &store.name) { 0 } else { index };
        let mut rules = Rules { name: shadow::name(owner, id), rules: store.rules.clone() };
        rules.place_in(resharding.target);
        resharding.shadows.insert(source, id);
        resharding.next_round();
        self.stores.insert(free, rules);
        self.numbers.insert(free, id);
    }

    /// Records the reports of a source leader, except those that are outdated.
    pub(super) fn note_progress(
        &mut self,
        (id, round): (u64, u32),
        ranges: &[(u16, Progress)],
    ) -> Result<(), Refused> {
        let resharding =
            self.reshardings.get_mut(&id).filter(|it| it.round == round).ok_or(Refused::Superseded)?;
        for (range, progress) in ranges {
            let is_current = resharding.generations(&self.map, *range) == Some(progress.generations);
            let is_possible = resharding.is_frozen || progress.stage != Stage::Drained;
            if is_current && is_possible && usize::from(*range) < self.founded_on.partitions {
                resharding.ranges.insert(*range, *progress);
            }
        }
        Ok(())
    }

    /// Lifts the freeze of a round.
    pub(super) fn unfreeze(&mut self, (id, round): (u64, u32)) -> Result<(), Refused> {
        let resharding = self.reshardings.get_mut(&id).filter(|it| it.round == round && it.is_frozen);
        resharding.ok_or(Refused::Superseded)?.next_round();
        Ok(())
    }

    /// Ends a resharding and drops its shadow stores.
    pub(super) fn cancel_resharding(&mut self, id: u64, reason: &str) -> Result<(), Refused> {
        let resharding = self.reshardings.remove(&id).ok_or(Refused::Superseded)?;
        for shadow in resharding.shadows.values() {
            self.remove_shadow(*shadow);
        }
        self.cancelled_resharding = Some(Cancelled { store: resharding.store, reason: reason.to_owned() });
        Ok(())
    }

    /// Takes the steps that the last change allows or requires.
    pub(super) fn advance_reshardings(&mut self) {
        let mut indexes: BTreeSet<usize> = self.map.resharded.keys().copied().collect();
        for (id, mut resharding) in std::mem::take(&mut self.reshardings) {
            resharding.shadows.retain(|source, shadow| {
                let index = self.index_of(*source);
                if index.is_none() {
                    self.remove_shadow(*shadow);
                }
                indexes.extend(index);
                index.is_some()
            });
            self.discard_outdated_reports(&mut resharding);
            let has_reached = |stage| resharding.ranges_at(stage) == self.founded_on.partitions;
            if resharding.shadows.is_empty() || resharding.is_frozen && has_reached(Stage::Drained) {
                self.switch(&resharding);
                continue;
            }
            resharding.is_frozen |= has_reached(Stage::CaughtUp) && self.is_replicated(resharding.target);
            self.reshardings.insert(id, resharding);
        }
        let resharded = indexes.into_iter().filter_map(|index| {
            let group = self.stores.get(&index)?.group(index);
            let is_frozen = self.resharding_of(index).is_some_and(|(_, resharding)| resharding.is_frozen);
            Some((index, Resharded { id: self.number_of(index), group, is_frozen }))
        });
        self.map.resharded = resharded.collect();
    }

    fn discard_outdated_reports(&self, resharding: &mut Resharding) {
        let mut ranges = std::mem::take(&mut resharding.ranges);
        let reported = ranges.len();
        ranges.retain(|range, progress| {
            resharding.generations(&self.map, *range) == Some(progress.generations)
        });
        resharding.ranges = ranges;
        if resharding.is_frozen && resharding.ranges.len() < reported {
            resharding.next_round();
        }
    }

    /// Whether every partition of a group accepts writes, and all of its replicas that are up are in sync.
    fn is_replicated(&self, group: PlacementGroup) -> bool {
        self.map.partitions().filter(|(id, _)| id.group == group).all(|(id, partition)| {
            let up = || partition.replicas.iter().filter(|node| self.map.is_live(**node));
            up().all(|node| partition.is_current(*node)) && !id.is_short(up().count())
        })
    }

    /// Gives each store the ID and the placement of its shadow store. The old IDs cease to exist.
    fn switch(&mut self, resharding: &Resharding) {
        for (source, shadow) in &resharding.shadows {
            self.remove_shadow(*shadow);
            if let Some(index) = self.index_of(*source) {
                self.numbers.insert(index, *shadow);
                self.stores.entry(index).and_modify(|store| store.place_in(resharding.target));
            }
        }
    }

    fn remove_shadow(&mut self, id: u64) {
        if let Some(index) = self.index_of(id) {
            self.stores.remove(&index);
            self.numbers.remove(&index);
        }
    }
}

impl Resharding {
    /// Lifts the freeze, if there is one, and asks for new reports.
    fn next_round(&mut self) {
        (self.round, self.is_frozen) = (self.round + 1, false);
        self.ranges.values_mut().for_each(|progress| progress.stage = Stage::Copying);
    }
}
