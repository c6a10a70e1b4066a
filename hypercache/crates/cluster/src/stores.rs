//! Store definitions in the cluster metadata. Every node has the same stores, with the same settings and indexes.

use std::collections::BTreeMap;

use hypercache_config as config;
use hypercache_config::index::StoredIndex;
use hypercache_config::{OMITTED_RULES, PlacementGroup};
use serde::{Deserialize, Serialize};

/// The rule that only an unsharded store has.
const SHARDED: &str = "sharded";

/// The search indexes of the stores that have some, by store index.
pub type SearchIndexes = BTreeMap<usize, Vec<StoredIndex>>;

/// A store's name and its rules, as `config::Store::rules` writes them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rules {
    pub name: String,
    pub rules: BTreeMap<String, String>,
}

impl Rules {
    pub fn of(store: &config::Store) -> Self {
        let rules = store.rules().into_iter().map(|(key, value)| (key.to_owned(), value)).collect();
        Self { name: store.name.clone(), rules }
    }

    /// Parses the settings. Fails if one is invalid, or unknown to this build.
    pub fn store(&self) -> Result<config::Store, String> {
        config::Store::from_rules(&self.name, &self.rules)
    }

    /// The value of a setting, even if it is omitted.
    pub fn get(&self, key: &str) -> Option<&str> {
        let omitted = || OMITTED_RULES.iter().find(|(known, _)| *known == key).map(|(_, value)| *value);
        self.rules.get(key).map(String::as_str).or_else(omitted)
    }

    /// Changes settings, and omits those that `config::Store::rules` omits.
    pub fn set(&mut self, changes: impl IntoIterator<Item = (String, String)>) {
        for (key, value) in changes {
            if OMITTED_RULES.contains(&(key.as_str(), value.as_str())) {
                self.rules.remove(&key);
            } else {
                self.rules.insert(key, value);
            }
        }
    }

    /// The replication factor.
    pub fn replication_factor(&self) -> u8 {
        self.rules
            .get("replication_factor")
            .and_then(|replication_factor| replication_factor.parse().ok())
            .unwrap_or(1)
    }

    /// Whether its keys are split into partitions.
    pub fn is_sharded(&self) -> bool {
        self.rules.get(SHARDED).is_none_or(|sharded| sharded != "false")
    }

    /// Its placement group when it is at `index`.
    pub fn group(&self, index: usize) -> PlacementGroup {
        PlacementGroup::of(index, &self.name, self.replication_factor(), self.is_sharded())
    }

    /// The settings that differ from `other`, with their values in this store.
    pub fn changes_from(&self, other: &Self) -> BTreeMap<String, String> {
        let mut changes = BTreeMap::new();
        for key in self.rules.keys().map(String::as_str).chain(OMITTED_RULES.map(|(key, _)| key)) {
            if let Some(value) = self.get(key).filter(|value| other.get(key) != Some(*value)) {
                changes.insert(key.to_owned(), value.to_owned());
            }
        }
        changes
    }
}

/// The settings that a cluster's founders must share.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct FoundingConfig {
    /// The number of partitions that the slots are split into.
    pub partitions: usize,
    /// The stores that the configuration names, in order.
    pub stores: Vec<Rules>,
}

impl FoundingConfig {
    pub fn of(config: &config::Config) -> Self {
        Self { partitions: config.cluster.partitions, stores: config.stores.iter().map(Rules::of).collect() }
    }

    /// The stores of a new cluster: the configured ones in their order, except where `brought` has their name or their
    /// index.
    pub fn stores_with(&self, brought: &BTreeMap<usize, Rules>) -> BTreeMap<usize, Rules> {
        let mut stores: BTreeMap<_, _> = self.stores.iter().cloned().enumerate().collect();
        stores.retain(|_, configured| brought.values().all(|store| store.name != configured.name));
        stores.extend(brought.clone());
        stores
    }

    /// Whether a node with this configuration can join a cluster that was founded on `theirs`. It adopts the cluster's
    /// stores.
    pub fn can_join(&self, theirs: &Self) -> Result<(), String> {
        if self.partitions == theirs.partitions {
            return Ok(());
        }
        Err(format!(
            "cluster.partitions is {} on this node but {} in the cluster",
            self.partitions, theirs.partitions
        ))
    }

    /// Checks that two nodes can found a cluster together. There is no metadata yet, so their stores must be the same.
    /// The error describes the first difference.
    pub fn fits(&self, theirs: &Self) -> Result<(), String> {
        self.can_join(theirs)?;
        let names =
            |stores: &[Rules]| stores.iter().map(|store| store.name.as_str()).collect::<Vec<_>>().join(", ");
        let (mine, known) = (names(&self.stores), names(&theirs.stores));
        if mine != known {
            return Err(format!("the configured stores are {mine} on this node but {known} in the cluster"));
        }
        for (mine, other) in self.stores.iter().zip(&theirs.stores) {
            if let Some((key, here)) = mine.changes_from(other).pop_first() {
                let there = other.get(&key).unwrap_or("unknown");
                return Err(format!(
                    "{key} of store {} is {here} on this node but {there} in the cluster",
                    mine.name
                ));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn store(name: &str, max_memory: u64) -> Rules {
        Rules::of(&config::Store { max_memory, ..config::Store::named(name.to_owned()) })
    }

    #[test]
    fn store_settings_round_trip() {
        let store = config::Store {
            eviction: config::Eviction::Lfu,
            cuckoo_filter: Some(0.05),
            ..config::Store::named("pages".to_owned())
        };
        let rules = Rules::of(&store);
        assert_eq!(rules.store(), Ok(store));
        let mut unknown = rules.clone();
        unknown.rules.insert("colour".to_owned(), "red".to_owned());
        assert!(unknown.store().unwrap_err().contains("colour"));
        let changed = unknown.changes_from(&rules);
        assert_eq!(changed, BTreeMap::from([("colour".to_owned(), "red".to_owned())]));
    }

    #[test]
    fn the_default_value_compression_is_omitted_but_can_be_restored() {
        let auto = store("pages", 0);
        assert!(!auto.rules.contains_key("value_compression"));
        let value_compression = config::ValueCompression::No;
        let no = Rules::of(&config::Store { value_compression, ..auto.store().unwrap() });
        for (from, to, word) in [(&auto, &no, "no"), (&no, &auto, "auto")] {
            let changes = to.changes_from(from);
            assert_eq!(changes, BTreeMap::from([("value_compression".to_owned(), word.to_owned())]));
            let mut changed = from.clone();
            changed.set(changes);
            assert_eq!(changed, *to);
        }
    }

    #[test]
    fn a_mismatch_names_the_setting() {
        let common = |stores: &[Rules]| FoundingConfig { partitions: 16, stores: stores.to_vec() };
        let theirs = common(&[store("default", 0), store("pages", 1 << 20)]);
        assert_eq!(theirs.fits(&theirs), Ok(()));
        for (mine, reason) in [
            (
                FoundingConfig { partitions: 32, ..theirs.clone() },
                "cluster.partitions is 32 on this node but 16 in the cluster",
            ),
            (
                common(&[store("default", 0)]),
                "the configured stores are default on this node but default, pages",
            ),
            (
                common(&[store("default", 0), store("pages", 3 << 20)]),
                "max_memory of store pages is 3MB on this node but 1MB in the cluster",
            ),
        ] {
            assert_eq!(mine.can_join(&theirs).is_ok(), mine.partitions == theirs.partitions);
            let error = mine.fits(&theirs).unwrap_err();
            assert!(error.starts_with(reason), "{error}");
        }
    }
}
