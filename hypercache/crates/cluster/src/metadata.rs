//! The cluster metadata: a deterministic state machine that every node feeds with the same Raft entries.

pub mod change;
mod databases;
mod failover;
mod leadership;
mod members;
#[cfg(test)]
mod model;
mod old_entries;
#[cfg(test)]
mod properties;
mod replicas;
pub mod resharding;
mod resharding_steps;
#[cfg(test)]
mod restarts;
pub mod rewind;
pub mod shared;
pub mod starts;
pub mod stops;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;

pub use change::{Change, Outcome, Proposal, Refused};
use hypercache_cluster_transport::lineage::Lineage;
use hypercache_config::index::StoredIndex;
use hypercache_config::{PlacementGroup, STORES_MAX, index};
#[cfg(test)]
pub use old_entries::USES_OLD_RULES;
use serde::{Deserialize, Serialize};

use crate::claim::Claim;
use crate::features::Level;
use crate::map::{Member, MemberStatus};
use crate::metadata::resharding::{Cancelled, Resharding};
use crate::metadata::rewind::Rewinds;
use crate::metadata::shared::settings::Settings;
use crate::stores::{FoundingConfig, Rules, SearchIndexes};
use crate::{ClusterMap, NodeId};

/// The number of recent proposals remembered for deduplication.
const RECENT_MAX: usize = 256;

/// The state that Raft replicates.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct ClusterMetadata {
    /// Increases with each change.
    pub version: u64,
    pub map: ClusterMap,
    /// The settings that the founders shared.
    pub founded_on: FoundingConfig,
    /// The stores, by index.
    pub stores: BTreeMap<usize, Rules>,
    /// The search indexes, by store index. Like the settings, they stay at that index through swaps and reshardings.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub search_indexes: SearchIndexes,
    /// By index, the cluster-wide ID of each store created after founding. IDs are never reused.
    #[serde(default)]
    numbers: BTreeMap<usize, u64>,
    /// Whether databases have ever been swapped, so that an ID may have moved to another index.
    #[serde(default)]
    pub has_swapped: bool,
    /// The features that every member supports.
    #[serde(default)]
    pub feature_level: Level,
    /// ACL users and function libraries.
    #[serde(default)]
    pub shared: shared::Shared,
    /// The stores that are moving to another placement group, by resharding ID.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty", rename = "migrations")]
    pub reshardings: BTreeMap<u64, Resharding>,
    /// The last resharding that was cancelled, until the next one starts.
    #[serde(default, skip_serializing_if = "Option::is_none", rename = "cancelled_migration")]
    pub cancelled_resharding: Option<Cancelled>,
    #[serde(default, skip_serializing_if = "Lineage::is_unused")]
    pub lineage: Lineage,
    #[serde(default, skip_serializing_if = "Rewinds::is_empty")]
    pub rewinds: Rewinds,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    starts: BTreeMap<NodeId, starts::Start>,
    /// The Raft term of the lease grantor.
    pub term: u64,
    /// For each partition, the map version at which it last changed or one of its replicas restarted.
    touched: BTreeMap<PlacementGroup, Vec<u64>>,
    /// The tokens and outcomes of the latest proposals.
    recent: VecDeque<(u64, Outcome)>,
}

impl ClusterMetadata {
    /// Brings the claim of the node `me` up to date.
    pub(crate) fn update_claim(&self, claim: &mut Claim, me: NodeId, has_lease: bool) {
        if !self.map.has_formed() {
            return;
        }
        claim.is_moved = self.map.members.get(&me).is_some_and(|own| own.endpoints.rpc != claim.rpc);
        (claim.lineage, claim.has_lease) = (Some(self.lineage.clone()), has_lease);
        if claim.established == 0 && has_lease && !claim.is_moved {
            claim.established = self.version;
        }
    }

    /// Applies a proposal. A duplicate returns the first outcome.
    pub fn apply(&mut self, proposal: &Proposal) -> Outcome {
        if let Some((_, outcome)) = self.recent.iter().find(|(token, _)| *token == proposal.token) {
            return outcome.clone();
        }
        let before = self.map.clone();
        let catalog = (!self.rewinds.votes.is_empty()).then(|| self.catalog());
        let outcome = self.change(&proposal.change).map(|()| {
            self.advance_rewind(catalog.as_ref());
            self.advance_reshardings();
            self.note_unused_groups();
            self.forget_ended_stops();
            self.prune_starts();
            self.version += 1;
            self.version
        });
        match &outcome {
            Ok(_) => self.note_touched(&before, &proposal.change),
            Err(_) => self.map = before,
        }
        if self.recent.len() == RECENT_MAX {
            self.recent.pop_front();
        }
        self.recent.push_back((proposal.token, outcome.clone()));
        outcome
    }

    /// Increments the map version if the map has changed, and records which partitions did.
    fn note_touched(&mut self, before: &ClusterMap, change: &Change) {
        let returned = match change {
            Change::Returned { node, .. } => Some(node),
            _ => None,
        };
        if self.map == *before && returned.is_none() {
            return;
        }
        self.map.version += 1;
        for (group, partitions) in &self.map.placements {
            let known = before.placements.get(group).map(Vec::as_slice).unwrap_or_default();
            let touched = self.touched.entry(*group).or_default();
            touched.resize(partitions.len(), 0);
            for (at, (partition, touched)) in partitions.iter().zip(touched).enumerate() {
                let has_restarted = returned.is_some_and(|node| partition.replicas.contains(node));
                if has_restarted || known.get(at) != Some(partition) {
                    *touched = self.map.version;
                }
            }
        }
    }

    fn change(&mut self, change: &Change) -> Result<(), Refused> {
        if !self.map.has_formed()
            && !matches!(change, Change::Form { .. } | Change::Found { .. } | Change::Govern { .. })
        {
            return Err(Refused::NotFormed);
        }
        match change {
            Change::Form { members, placements, common } => self.form(members, placements, common)?,
            Change::Found { members, placements, common, stores, settings, search_indexes, level } => {
                self.form(members, placements, common)?;
                (self.stores, self.shared.settings) =
                    (common.stores_with(stores), Settings::of(settings, members));
                (self.search_indexes, self.feature_level) = (search_indexes.clone(), *level);
            }
            Change::Admit(member) => self.admit(member)?,
            Change::AdmitEmpty(member) => self.admit_empty(member)?,
            Change::Fork { id } => self.lineage.begin_fork(*id),
            Change::Stand { node, standing } => {
                let standing = Some(*standing).filter(|standing| *standing != MemberStatus::Down);
                self.member(*node)?.standing = standing.ok_or(Refused::Superseded)?;
                self.settle();
            }
            Change::Govern { term } if *term < self.term => return Err(Refused::Superseded),
            Change::Govern { term } => self.term = *term,
            Change::Down { term, .. } if *term != self.term => return Err(Refused::Superseded),
            Change::Down { nodes, .. } => self.note_down(nodes)?,
            Change::Returned { node, kept } => self.note_return(*node, *kept)?,
            Change::Started { node, number, previous, is_rolled_back } => {
                self.note_start(*node, *number, *previous, *is_rolled_back)?
            }
            Change::Report { node, reports } => self.report(*node, reports)?,
            Change::AcceptLoss { partitions } => self.accept_loss(partitions)?,
            Change::Clock { node, is_skewed } => self.note_clock(*node, *is_skewed)?,
            Change::Stopping { node, voters } => self.note_stop(*node, voters)?,
            Change::Remove { node, force } => self.remove(*node, *force)?,
            Change::Lay { group, replicas } => self.lay(*group, replicas)?,
            Change::Place { partition, generation, replicas } => {
                self.place(*partition, *generation, replicas)?
            }
            Change::InSync { partition, generation, in_sync, seen } => {
                self.keep_in_sync(*partition, *generation, in_sync, *seen)?;
            }
            Change::HandOver { partition: id, generation, to } => self.hand_over(*id, *generation, *to)?,
            Change::RaiseFeatureLevel { members, .. } if !self.map.members.keys().eq(members) => {
                return Err(Refused::Superseded);
            }
            Change::RaiseFeatureLevel { level, .. } => self.feature_level = self.feature_level.max(*level),
            Change::CreateDatabase { index, is_unlimited } => self.create_database(*index, *is_unlimited)?,
            Change::SwapDatabases { left, right } => self.swap_databases(*left, *right)?,
            Change::MakeStore(rules) => self.make_store(rules, 0..STORES_MAX)?,
            Change::CreateStore { rules, indexes } => self.make_store(rules, indexes.clone())?,
            Change::AlterStore { name, rules } => self.alter_store(name, rules)?,
            Change::Reshard { name, factor, is_sharded, rate, rules } => {
                self.reshard(name, (*factor, *is_sharded), *rate)?;
                self.alter_store(name, rules)?;
            }
            Change::ReshardingProgress { id, round, ranges } => self.note_progress((*id, *round), ranges)?,
            Change::Unfreeze { id, round } => self.unfreeze((*id, *round))?,
            Change::CancelResharding { id, reason } => self.cancel_resharding(*id, reason)?,
            Change::DropStore { name } => self.drop_store(name)?,
            Change::EditShared { kind, revision, step } => {
                self.shared.apply((*kind, *revision), step, &self.map)?
            }
            Change::Rewind { node, vote } => drop(self.rewinds.votes.insert(*node, vote.clone())),
            Change::Configure(edit) => self.configure(edit)?,
            Change::EditIndexes { store, edit } => self.edit_indexes(store, edit)?,
            Change::IfUnchanged { version, change } if *version == self.version => self.change(change)?,
            Change::IfUnchanged { .. } => return Err(Refused::Overtaken),
        }
        Ok(())
    }

    fn form(
        &mut self,
        members: &[Member],
        placements: &BTreeMap<PlacementGroup, Vec<Vec<NodeId>>>,
        common: &FoundingConfig,
    ) -> Result<(), Refused> {
        if self.map.has_formed() {
            return Err(Refused::Formed);
        }
        self.map.members = members.iter().map(|member| (member.id, member.clone())).collect();
        for (group, replicas) in placements {
            self.lay(*group, replicas)?;
        }
        self.stores = common.stores.iter().cloned().enumerate().collect();
        self.founded_on.clone_from(common);
        Ok(())
    }

    fn note_down(&mut self, nodes: &[NodeId]) -> Result<(), Refused> {
        for node in nodes {
            self.member(*node)?.standing = MemberStatus::Down;
        }
        self.settle();
        Ok(())
    }

    fn note_return(&mut self, node: NodeId, kept: bool) -> Result<(), Refused> {
        self.member(node)?.standing = MemberStatus::Up;
        self.map.stops.nodes.remove(&node);
        self.restart(node, kept);
        // A node that waits for a recovery returns early only if the recovery was cancelled.
        self.rewinds.votes.retain(|voter, vote| *voter != node || !vote.waits);
        Ok(())
    }

    fn member(&mut self, node: NodeId) -> Result<&mut Member, Refused> {
        self.map.members.get_mut(&node).ok_or(Refused::NoNode(node))
    }

    fn settle(&mut self) {
        if self.recovers_from_reports() {
            self.fail_over(|_, _| {});
        } else {
            self.settle_by_old_rules();
        }
    }

    /// Records in the map which placement groups have no store.
    fn note_unused_groups(&mut self) {
        if self.has_placement_groups() {
            let used: BTreeSet<_> = self.stores.iter().map(|(index, rules)| rules.group(*index)).collect();
            self.map.unused = self.map.placements.keys().copied().filter(|it| !used.contains(it)).collect();
        }
    }

    fn make_store(&mut self, rules: &Rules, indexes: Range<usize>) -> Result<(), Refused> {
        if self.store_mut(&rules.name).is_some() {
            return Err(Refused::StoreExists);
        }
        let is_free = |index: &usize| indexes.contains(index) && !self.stores.contains_key(index);
        let free = (0..STORES_MAX).find(is_free).ok_or(Refused::StoresFull)?;
        if !self.map.placements.contains_key(&rules.group(free)) {
            return Err(Refused::NotLaid(rules.group(free)));
        }
        self.stores.insert(free, rules.clone());
        self.numbers.insert(free, self.next_number());
        Ok(())
    }

    fn alter_store(&mut self, name: &str, rules: &BTreeMap<String, String>) -> Result<(), Refused> {
        let (_, store) = self.store_mut(name).ok_or(Refused::NoStore)?;
        store.set(rules.clone());
        Ok(())
    }

    fn drop_store(&mut self, name: &str) -> Result<(), Refused> {
        let (index, _) = self.store_mut(name).ok_or(Refused::NoStore)?;
        if index == 0 {
            return Err(Refused::DefaultStore);
        }
        self.stores.remove(&index);
        self.numbers.remove(&index);
        self.search_indexes.remove(&index);
        Ok(())
    }

    fn edit_indexes(&mut self, store: &str, edit: &index::Edit) -> Result<(), Refused> {
        let (store, _) = self.store_mut(store).ok_or(Refused::NoStore)?;
        let total_bytes = self.search_indexes.values().flatten().map(StoredIndex::bytes).sum();
        let indexes = edit.apply(self.indexes_of(store), total_bytes).map_err(Refused::Index)?;
        self.search_indexes.insert(store, indexes);
        self.search_indexes.retain(|_, indexes| !indexes.is_empty());
        Ok(())
    }

    /// The search indexes of the store at an index.
    pub fn indexes_of(&self, store: usize) -> &[StoredIndex] {
        self.search_indexes.get(&store).map_or(&[], Vec::as_slice)
    }

    /// The cluster-wide ID of the store at an index. A store that has existed since founding has its index as its ID.
    pub fn number_of(&self, index: usize) -> u64 {
        self.numbers.get(&index).copied().unwrap_or(index as u64)
    }

    /// The ID for the next store, which is higher than all earlier ones.
    pub fn next_number(&self) -> u64 {
        STORES_MAX as u64 + self.version
    }

    fn store_mut(&mut self, name: &str) -> Option<(usize, &mut Rules)> {
        self.stores.iter_mut().find(|(_, store)| store.name == name).map(|(index, store)| (*index, store))
    }
}

#[cfg(test)]
mod tests {
    use hypercache_config as config;

    use super::*;
    use crate::fixture::member;

    fn rules(name: &str) -> Rules {
        Rules::of(&config::Store::named(name.to_owned()))
    }

    fn formed() -> ClusterMetadata {
        let mut metadata = ClusterMetadata::default();
        let change = Change::Form {
            members: vec![member(1, 1), member(2, 2)],
            placements: [(PlacementGroup::sharded(1), vec![vec![NodeId(1)], vec![NodeId(2)]])].into(),
            common: FoundingConfig { partitions: 2, stores: vec![rules("default")] },
        };
        assert_eq!(metadata.apply(&Proposal { token: 0, change }), Ok(1));
        metadata
    }

    #[test]
    fn the_cluster_forms_once_and_refuses_earlier_changes() {
        let mut metadata = ClusterMetadata::default();
        let change = Change::Admit(member(1, 1));
        assert_eq!(metadata.apply(&Proposal { token: 1, change }), Err(Refused::NotFormed));
        assert_eq!(metadata.version, 0);
        let mut metadata = formed();
        let again =
            Change::Form { members: vec![], placements: BTreeMap::new(), common: FoundingConfig::default() };
        assert_eq!(metadata.apply(&Proposal { token: 1, change: again }), Err(Refused::Formed));
        assert_eq!((metadata.map.members.len(), metadata.map.unserved()), (2, 0));
    }

    #[test]
    fn a_duplicate_proposal_is_applied_once() {
        let mut metadata = formed();
        let make = Proposal { token: 7, change: Change::MakeStore(rules("pages")) };
        assert_eq!(metadata.apply(&make), Ok(2));
        assert_eq!(metadata.apply(&make), Ok(2));
        let other = Proposal { token: 8, ..make };
        assert_eq!(metadata.apply(&other), Err(Refused::StoreExists));
        assert_eq!((metadata.version, metadata.stores.len()), (2, 2));
        for token in 100..100 + RECENT_MAX as u64 {
            let change = Change::DropStore { name: "nothing".to_owned() };
            assert_eq!(metadata.apply(&Proposal { token, change }), Err(Refused::NoStore));
        }
        assert_eq!(metadata.recent.len(), RECENT_MAX);
    }

    #[test]
    fn stores_take_the_lowest_index_that_is_free() {
        let mut metadata = formed();
        let mut token = 0;
        let mut run = |change| {
            token += 1;
            metadata.apply(&Proposal { token, change }).map(|_| {
                metadata
                    .stores
                    .iter()
                    .map(|(index, store)| format!("{index}:{}", store.name))
                    .collect::<String>()
            })
        };
        let name = |name: &str| name.to_owned();
        run(Change::MakeStore(rules("a"))).unwrap();
        assert_eq!(run(Change::MakeStore(rules("b"))).unwrap(), "0:default1:a2:b");
        assert_eq!(run(Change::DropStore { name: name("a") }).unwrap(), "0:default2:b");
        assert_eq!(run(Change::MakeStore(rules("c"))).unwrap(), "0:default1:c2:b");
        assert_eq!(run(Change::DropStore { name: name("default") }), Err(Refused::DefaultStore));
        let changed = BTreeMap::from([(name("eviction"), name("lru"))]);
        run(Change::AlterStore { name: name("b"), rules: changed }).unwrap();
        assert_eq!(metadata.stores[&2].store().unwrap().eviction, config::Eviction::Lru);
        for index in 0..STORES_MAX - 3 {
            let change = Change::MakeStore(rules(&format!("s{index}")));
            metadata.apply(&Proposal { token: 1000 + index as u64, change }).unwrap();
        }
        let full = metadata.apply(&Proposal { token: 5000, change: Change::MakeStore(rules("one-more")) });
        assert_eq!(full, Err(Refused::StoresFull));
    }

    #[test]
    fn a_store_takes_only_an_index_that_it_was_offered() {
        let mut metadata = formed();
        let cases = [(16..64, Some(16)), (16..64, Some(17)), (3..4, Some(3)), (3..4, None), (64..99, None)];
        for (token, (indexes, expected)) in (1..).zip(cases) {
            let name = format!("s{token}");
            let change = Change::CreateStore { rules: rules(&name), indexes };
            let outcome = metadata.apply(&Proposal { token, change });
            assert_eq!(outcome.err(), expected.is_none().then_some(Refused::StoresFull));
            assert_eq!(metadata.store_mut(&name).map(|(index, _)| index), expected);
        }
    }

    #[test]
    fn search_indexes_go_with_their_store_and_leave_no_trace() {
        let (mut metadata, mut token) = (formed(), 0);
        let mut run = |change| {
            token += 1;
            metadata.apply(&Proposal { token, change })?;
            let has_field = serde_json::to_string(&metadata).unwrap().contains("search_indexes");
            Ok::<_, Refused>((metadata.indexes_of(1).len(), has_field))
        };
        let edit = |edit| Change::EditIndexes { store: "a".to_owned(), edit };
        let add = |id| edit(index::Edit::Add(StoredIndex { id, args: vec![b"name".into()] }));
        assert_eq!(run(add(1)), Err(Refused::NoStore));
        assert_eq!(run(Change::MakeStore(rules("a"))), Ok((0, false)));
        assert_eq!(run(add(1)), Ok((1, true)));
        assert_eq!(run(add(2)), Err(Refused::Index(index::Rejected::Exists)));
        assert_eq!(run(edit(index::Edit::Remove(vec![1]))), Ok((0, false)));
        assert_eq!(run(add(3)), Ok((1, true)));
        assert_eq!(run(edit(index::Edit::Remove(vec![1]))), Err(Refused::Index(index::Rejected::Missing)));
        assert_eq!(run(Change::DropStore { name: "a".to_owned() }), Ok((0, false)));
    }

    #[test]
    fn store_ids_are_never_reused() {
        let (mut metadata, mut numbers) = (formed(), vec![0]);
        assert_eq!(metadata.number_of(0), 0);
        for token in 1..10 {
            let change = Change::MakeStore(rules("a"));
            metadata.apply(&Proposal { token: 2 * token, change }).unwrap();
            numbers.push(metadata.number_of(1));
            assert!(numbers.is_sorted_by(|earlier, later| earlier < later), "{numbers:?}");
            assert!(metadata.next_number() > metadata.number_of(1));
            let change = Change::DropStore { name: "a".to_owned() };
            metadata.apply(&Proposal { token: 2 * token + 1, change }).unwrap();
        }
    }

    #[test]
    fn a_new_node_replaces_a_down_node_with_the_same_name() {
        let mut metadata = formed();
        let newcomer = Member { name: "node-2".to_owned(), ..member(3, 3) };
        let admit = |token| Proposal { token, change: Change::Admit(newcomer.clone()) };
        assert_eq!(metadata.apply(&admit(1)), Err(Refused::NameTaken(NodeId(2))));
        let down = Change::Down { nodes: vec![NodeId(2)], term: 0 };
        metadata.apply(&Proposal { token: 2, change: down }).unwrap();
        assert_eq!(metadata.map.unserved(), 1);
        metadata.apply(&admit(3)).unwrap();
        assert_eq!((metadata.map.members.len(), metadata.map.version), (2, 3));
        let partition = &metadata.map.placements[&PlacementGroup::sharded(1)][1];
        assert_eq!((partition.leader, partition.generation), (Some(NodeId(3)), 3));
        let before = &metadata.map.placements[&PlacementGroup::sharded(1)][0];
        assert_eq!((before.leader, before.generation), (Some(NodeId(1)), 1));
        let unknown_node = Change::Stand { node: NodeId(9), standing: MemberStatus::Up };
        assert_eq!(
            metadata.apply(&Proposal { token: 4, change: unknown_node }),
            Err(Refused::NoNode(NodeId(9)))
        );
    }
}
