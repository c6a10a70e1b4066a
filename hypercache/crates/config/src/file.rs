//! Parses `stores`, and the settings of a store that have several forms.

use super::read::{Read, Reader, boolean, join, section};
use super::words::Word;
use super::yaml::{Node, Value};
use super::{DEFAULT_STORE, PersistenceChange, PersistenceMode, REPLICATION_FACTORS};
use crate::notice::in_quotes;
use crate::sections::stores::StoreChange;

/// `stores`: a list of stores, or a map from name to store.
#[derive(Debug, Default)]
pub struct Stores {
    /// The stores in order. In a map, `default` comes first wherever it is written.
    pub listed: Vec<StoreChange>,
    /// Whether they were written as a map.
    pub is_map: bool,
}

impl Read for Stores {
    fn read(node: &Node, path: &str, reader: &mut Reader) -> Option<Self> {
        let mut items: Vec<_> = match &node.value {
            Value::Nothing => Vec::new(),
            Value::List(items) => items.iter().map(|item| (None, &item.place, item)).collect(),
            Value::Section(entries) => {
                entries.iter().map(|entry| (Some(entry.key.as_str()), &entry.place, &entry.node)).collect()
            }
            _ => {
                return reader.expected(
                    node,
                    path,
                    "expected a list of stores, or a map from name to settings",
                );
            }
        };
        items.sort_by_key(|(name, ..)| *name != Some(DEFAULT_STORE));
        let mut listed = Vec::new();
        for (index, (name, place, item)) in items.into_iter().enumerate() {
            let path = format!("{path}[{index}]");
            reader.places.insert(path.clone(), place.clone());
            let mut store = StoreChange::read(item, &path, reader).unwrap_or_default();
            fold_store(&mut store, &path, reader);
            if let Some(name) = name
                && let Some(inner) = store.name.replace(name.to_owned()).filter(|inner| inner != name)
            {
                let message = format!(
                    "is {}, which conflicts with the map key {}; remove it",
                    in_quotes(&inner),
                    in_quotes(name)
                );
                reader.refuse(item, &join(&path, "name"), message);
            }
            listed.push(store);
        }
        Some(Self { listed, is_map: matches!(node.value, Value::Section(_)) })
    }
}

/// A store's `persistence`: a map, or its `mode` alone as a word.
#[derive(Debug, Clone, PartialEq)]
pub struct StorePersistence(pub PersistenceChange);

impl Read for StorePersistence {
    fn read(node: &Node, path: &str, reader: &mut Reader) -> Option<Self> {
        if matches!(node.value, Value::Section(_)) {
            return PersistenceChange::read(node, path, reader).map(Self);
        }
        let mode = PersistenceMode::read(node, path, reader)?;
        Some(Self(PersistenceChange { mode: Some(mode), ..PersistenceChange::default() }))
    }

    fn over(self, lower: Self) -> Self {
        Self(self.0.over(lower.0))
    }

    fn remove(&mut self, path: &str) {
        self.0.remove(path);
    }
}

const FALSE_POSITIVE_RATE: f64 = 0.01;

section! {
    /// A store's `cuckoo_filter`, written as a map.
    CuckooMap {
        enabled: bool ["Whether the store has a filter."],
        false_positive_rate: f64 ["From 0.001 to 0.1."],
    }
}

/// A store's `cuckoo_filter`: `true`, `false`, or a map with `enabled` and `false_positive_rate`. Holds the
/// false positive rate, or `None` if the filter is disabled.
#[derive(Debug, Clone, PartialEq)]
pub struct CuckooFilter(pub Option<f64>);

impl CuckooFilter {
    fn usual(on: bool) -> Self {
        Self(on.then_some(FALSE_POSITIVE_RATE))
    }
}

impl Read for CuckooFilter {
    fn read(node: &Node, path: &str, reader: &mut Reader) -> Option<Self> {
        if let Some(on) = boolean(&node.value) {
            return Some(Self::usual(on));
        }
        match &node.value {
            Value::Section(_) => {
                let map = CuckooMap::read(node, path, reader)?;
                if map.false_positive_rate.is_some_and(|rate| !(0.001..=0.1).contains(&rate)) {
                    reader.refuse(node, &join(path, "false_positive_rate"), "must be 0.001 to 0.1");
                }
                let rate = map.false_positive_rate.unwrap_or(FALSE_POSITIVE_RATE);
                Some(Self(map.enabled.unwrap_or(true).then_some(rate)))
            }
            _ => {
                reader.refuse(
                    node,
                    path,
                    "expected true, false, or a section with enabled and false_positive_rate",
                );
                None
            }
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReplicationFactor(pub u8);

impl Read for ReplicationFactor {
    fn read(node: &Node, path: &str, reader: &mut Reader) -> Option<Self> {
        let given = u32::read(node, path, reader)?;
        let known = REPLICATION_FACTORS.into_iter().find(|known| u32::from(*known) == given);
        if known.is_none() {
            reader.refuse(node, path, format!("is {given}, must be 1, 2, 3 or 5"));
        }
        known.map(Self)
    }
}

/// Folds `eviction_policy` of the store at `path` into `eviction`.
pub fn fold_store(store: &mut StoreChange, path: &str, reader: &mut Reader) {
    match (store.eviction_policy, store.eviction) {
        (Some(alias), Some(canonical)) if alias != canonical => {
            reader.conflict((&join(path, "eviction_policy"), alias.word()), ("eviction", canonical.word()));
        }
        (alias, canonical) => store.eviction = canonical.or(alias),
    }
}
