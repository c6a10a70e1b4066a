//! Chooses a new cluster's stores and first placement from its founders' inventories.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use hypercache_config::PlacementGroup;

use crate::NodeId;
use crate::founding::{Contents, Inventory};
use crate::map::{Member, PartitionId};
use crate::ring::Ring;
use crate::stores::{FoundingConfig, Rules, SearchIndexes};

/// The number of conflicting partitions that an error lists.
const LISTED: usize = 16;

/// A founder and what it brings.
pub type Offer = (Member, Inventory);

/// How a new cluster starts.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Plan {
    /// The replicas of each partition, by placement group, the leader first.
    pub placements: BTreeMap<PlacementGroup, Vec<Vec<NodeId>>>,
    /// The stores that founders created or changed at run time, by index.
    pub stores: BTreeMap<usize, Rules>,
    pub settings: BTreeMap<String, String>,
    pub search_indexes: SearchIndexes,
    /// The replicas that each node gives up because of `cluster.keep_fullest`, with their key counts.
    pub discarded: BTreeMap<NodeId, Vec<(PartitionId, u64)>>,
}

/// Plans a cluster in which each partition's leader has its keys. If several founders have keys, their inventories must
/// have digests.
pub fn plan(common: &FoundingConfig, offers: &[Offer]) -> Result<Plan, String> {
    let mut fullest_first: Vec<&Offer> = offers.iter().collect();
    fullest_first.sort_by_key(|(_, inventory)| {
        Reverse(inventory.partitions.iter().map(|(_, it)| it.keys).sum::<u64>())
    });
    let mut plan = Plan {
        stores: merge_stores(&fullest_first)?,
        settings: fullest_first.iter().rev().flat_map(|(_, inventory)| inventory.settings.clone()).collect(),
        search_indexes: merge_indexes(offers)?,
        ..Plan::default()
    };
    let ring = Ring::new(offers.iter().map(|(member, _)| (member.id, member.zone.clone())));
    let groups = common.stores_with(&plan.stores).into_iter().map(|(index, rules)| rules.group(index));
    let proposed = ring.propose_groups(groups.map(|group| (group, group.partitions(common.partitions))));
    let mut holders = BTreeMap::<PartitionId, Vec<(&Offer, Contents)>>::new();
    for offer in offers {
        for (id, contents) in &offer.1.partitions {
            holders.entry(*id).or_default().push((offer, *contents));
        }
    }
    let mut conflicts = Vec::new();
    for (group, mut partitions) in proposed {
        for (number, replicas) in (0..).zip(&mut partitions) {
            let id = PartitionId { group, number };
            let Some(holders) = holders.get(&id) else { continue };
            let best = fullest(holders);
            let (winners, others): (Vec<_>, Vec<_>) =
                holders.iter().partition(|(_, contents)| Some(*contents) == best);
            if others.iter().any(|((_, inventory), _)| !inventory.keep_fullest) {
                conflicts.push(describe(id, holders));
            }
            for ((member, _), contents) in others {
                plan.discarded.entry(member.id).or_default().push((id, contents.keys));
            }
            put_first(replicas, winners.iter().map(|((member, _), _)| member.id).collect());
        }
        plan.placements.insert(group, partitions);
    }
    if conflicts.is_empty() {
        return Ok(plan);
    }
    Err(format!(
        "the nodes have different keys or values in {} partitions: {}{}. Nothing was changed",
        conflicts.len(),
        conflicts[..conflicts.len().min(LISTED)].join("; "),
        if conflicts.len() > LISTED { "; and more" } else { "" },
    ))
}

/// The contents that the most founders share; a tie goes to the contents with the most keys. Agreement comes first
/// because a stale replica can have more keys than the current replicas.
fn fullest(holders: &[(&Offer, Contents)]) -> Option<Contents> {
    let all = || holders.iter().map(|(_, contents)| *contents);
    all().max_by_key(|contents| (all().filter(|other| other == contents).count(), *contents))
}

fn describe(id: PartitionId, holders: &[(&Offer, Contents)]) -> String {
    let mut nodes: Vec<String> = holders
        .iter()
        .map(|((member, _), contents)| format!("{} has {} keys", member.name, contents.keys))
        .collect();
    nodes.sort();
    format!("{id} ({})", nodes.join(", "))
}

/// Moves `holders` to the front of the proposed replicas, in the ring's order where it has one.
fn put_first(replicas: &mut Vec<NodeId>, mut holders: Vec<NodeId>) {
    holders.sort_by_key(|node| replicas.iter().position(|replica| replica == node).unwrap_or(usize::MAX));
    let factor = replicas.len();
    replicas.retain(|replica| !holders.contains(replica));
    holders.append(replicas);
    holders.truncate(factor);
    *replicas = holders;
}

/// The union of the founders' run-time stores. Settings that do not affect the layout come from the first founder that
/// has the store.
fn merge_stores(offers: &[&Offer]) -> Result<BTreeMap<usize, Rules>, String> {
    let layout = |rules: &Rules| {
        (
            rules.replication_factor(),
            rules.is_sharded(),
            rules.rules.get("eviction").is_some_and(|value| value == "session"),
        )
    };
    let mut merged = BTreeMap::<usize, (&Member, &Rules)>::new();
    for (member, inventory) in offers {
        for (index, rules) in &inventory.stores {
            if usize::from(rules.replication_factor()) > offers.len() {
                return Err(format!(
                    "store {} on {} has replication factor {}, but there are only {} nodes; start more nodes",
                    rules.name,
                    member.name,
                    rules.replication_factor(),
                    offers.len()
                ));
            }
            let clashes = |(other_index, (_, other)): &(&usize, &(&Member, &Rules))| match (
                *other_index == index,
                other.name == rules.name,
            ) {
                (true, true) => layout(other) != layout(rules),
                (same_index, same_name) => same_index || same_name,
            };
            if let Some((other_index, (owner, other))) = merged.iter().find(clashes) {
                return Err(format!(
                    "store {} at index {index} on {} conflicts with store {} at index {other_index} on {}: a store needs \
                     the same name, index, replication factor, sharding and session eviction on all nodes. Nothing was changed",
                    rules.name, member.name, other.name, owner.name
                ));
            }
            merged.entry(*index).or_insert((member, rules));
        }
    }
    Ok(merged.into_iter().map(|(index, (_, rules))| (index, rules.clone())).collect())
}

/// The union of the founders' search indexes.
fn merge_indexes(offers: &[Offer]) -> Result<SearchIndexes, String> {
    let mut merged = SearchIndexes::new();
    for (member, inventory) in offers {
        for (store, indexes) in &inventory.search_indexes {
            let all = merged.entry(*store).or_default();
            for index in indexes {
                match all.iter().find(|known| known.name() == index.name()) {
                    None => all.push(index.clone()),
                    Some(known) if known.args == index.args => {}
                    Some(_) => {
                        return Err(format!(
                            "search index {} of the store at index {store} has one definition on {} and another on a \
                             second node. Nothing was changed. Start one of them standalone and run FT.DROPINDEX",
                            index.label(),
                            member.name
                        ));
                    }
                }
            }
        }
    }
    Ok(merged)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use hypercache_config as config;
    use proptest::prelude::*;

    use super::*;
    use crate::fixture::member;

    fn store(name: &str, replication_factor: u8) -> Rules {
        Rules::of(&config::Store { replication_factor, ..config::Store::named(name.to_owned()) })
    }

    /// A founder with this many keys in each partition. Equal counts stand for equal keys.
    fn offer(node: u32, factor: u8, keys: &[u64], keep_fullest: bool) -> Offer {
        let contents = |(number, keys): (u16, &u64)| {
            (
                PartitionId { group: PlacementGroup::sharded(factor), number },
                Contents { keys: *keys, digest: *keys },
            )
        };
        let partitions = (0..).zip(keys).filter(|(_, keys)| **keys > 0).map(contents).collect();
        (member(node, 1), Inventory { partitions, keep_fullest, ..Inventory::default() })
    }

    proptest! {
        #[test]
        fn keys_are_discarded_only_with_consent(
            founders in prop::collection::vec((prop::array::uniform2(0..3_u64), any::<bool>()), 3..6),
            factor in 1..=3_u8,
        ) {
            let offers: Vec<Offer> =
                (1..).zip(&founders).map(|(node, (keys, consents))| offer(node, factor, keys, *consents)).collect();
            let differ = |at: usize| [1, 2].iter().all(|count| founders.iter().any(|(keys, _)| keys[at] == *count));
            let Ok(plan) = plan(&FoundingConfig { partitions: 2, stores: vec![store("default", factor)] }, &offers) else {
                prop_assert!((differ(0) || differ(1)) && founders.iter().any(|(_, consents)| !consents));
                return Ok(());
            };
            prop_assert_eq!(plan.discarded.is_empty(), !differ(0) && !differ(1));
            for (at, replicas) in plan.placements[&PlacementGroup::sharded(factor)].iter().enumerate() {
                prop_assert_eq!(replicas.iter().collect::<BTreeSet<_>>().len(), usize::from(factor));
                let served = founders[replicas[0].0 as usize - 1].0[at];
                for (keys, consents) in &founders {
                    prop_assert!(keys[at] == 0 || keys[at] == served || *consents && served > 0);
                }
            }
        }
    }

    #[test]
    fn two_equal_replicas_win_over_a_larger_stale_one() {
        let offers = [offer(1, 2, &[9, 5], true), offer(2, 2, &[4, 6], true), offer(3, 2, &[4, 0], true)];
        let plan =
            plan(&FoundingConfig { partitions: 2, stores: vec![store("default", 2)] }, &offers).unwrap();
        assert!(!plan.placements[&PlacementGroup::sharded(2)][0].contains(&NodeId(1)));
        assert_eq!(plan.placements[&PlacementGroup::sharded(2)][1][0], NodeId(2));
        let id = |number| PartitionId { group: PlacementGroup::sharded(2), number };
        assert_eq!(plan.discarded, BTreeMap::from([(NodeId(1), vec![(id(0), 9), (id(1), 5)])]));
    }

    #[test]
    fn search_indexes_are_merged_unless_their_definitions_differ() {
        let merge = |other: &str| {
            let mut offers = [offer(1, 1, &[], false), offer(2, 1, &[], false)];
            for (id, ((_, inventory), line)) in (0..).zip(offers.iter_mut().zip(["a x", other])) {
                let args = line.split(' ').map(Vec::from).collect();
                inventory.search_indexes.insert(0, vec![config::index::StoredIndex { id, args }]);
            }
            merge_indexes(&offers).map(|merged| merged[&0].len())
        };
        assert_eq!((merge("a x"), merge("b x")), (Ok(1), Ok(2)));
        assert!(merge("a y").unwrap_err().starts_with("search index a of the store at index 0"));
    }

    #[test]
    fn run_time_stores_are_merged_unless_they_clash() {
        let merge = |index, other: Rules| {
            let mut offers = [offer(1, 1, &[], false), offer(2, 1, &[], false)];
            offers[0].1.stores.insert(3, store("pages", 2));
            offers[1].1.stores.insert(index, other);
            merge_stores(&offers.each_ref()).map(|stores| stores.len())
        };
        assert_eq!(merge(3, store("pages", 2)), Ok(1));
        assert_eq!(merge(5, store("db5", 1)), Ok(2));
        for (index, other) in [(3, store("carts", 2)), (4, store("pages", 2)), (3, store("pages", 1))] {
            assert!(
                merge(index, other).unwrap_err().contains("conflicts with store pages at index 3 on node-1")
            );
        }
        assert!(merge(4, store("carts", 3)).unwrap_err().contains("only 2 nodes"));
    }
}
