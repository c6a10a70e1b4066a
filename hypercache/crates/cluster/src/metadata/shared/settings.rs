//! The cluster-wide settings of `CONFIG SET`.
//!
//! Names and values are opaque here. The proposing node validates them, so applying an entry does not depend on the
//! build.

use std::collections::BTreeMap;

use hypercache_config::database;
use serde::{Deserialize, Serialize};

use crate::NodeId;
use crate::map::Member;
use crate::metadata::{ClusterMetadata, Refused};

/// Values by parameter name. None lets each node use its own configuration.
pub type Values = BTreeMap<String, Option<String>>;
/// By rule key, the new value of that rule for each present value.
pub type Rewrites = BTreeMap<String, BTreeMap<String, String>>;

/// All parameters that have ever been set.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Settings {
    /// The number of edits so far.
    pub revision: u64,
    /// The last change of each parameter.
    pub entries: BTreeMap<String, Entry>,
}

/// The last change of a parameter.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// Its value, or none after `CONFIG UNSET`.
    pub value: Option<String>,
    /// The revision of the change, by which a node notices that the same value was set again.
    pub revision: u64,
    /// The node that proposed it.
    pub node: NodeId,
}

/// An atomic change to the settings and to the rules of all numbered databases.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Edit {
    /// The proposing node.
    pub node: NodeId,
    /// If given, the edit is refused unless the settings still have this revision.
    pub revision: Option<u64>,
    /// The parameters to change.
    pub values: Values,
    /// The rules to change. The edit is refused if a database has a value that is not listed.
    pub databases: Rewrites,
    /// By database name, the rules that get other values than `databases` says. Needs `features::SAFE_DEFAULTS`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub exceptions: BTreeMap<String, BTreeMap<String, String>>,
}

impl Edit {
    /// An edit that changes no database.
    pub fn new(node: NodeId, revision: Option<u64>, values: Values) -> Self {
        Self { node, revision, values, databases: Rewrites::new(), exceptions: BTreeMap::new() }
    }
}

impl Settings {
    /// The settings of a new cluster.
    pub(in crate::metadata) fn of(values: &BTreeMap<String, String>, members: &[Member]) -> Self {
        let Some(first) = members.first().filter(|_| !values.is_empty()) else { return Self::default() };
        let entry = |value: &String| Entry { value: Some(value.clone()), revision: 1, node: first.id };
        Self { revision: 1, entries: values.iter().map(|(name, it)| (name.clone(), entry(it))).collect() }
    }

    /// Whether no parameter has ever been set.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }
}

impl ClusterMetadata {
    /// Applies an edit. A refusal changes nothing.
    pub(in crate::metadata) fn configure(&mut self, edit: &Edit) -> Result<(), Refused> {
        let settings = &mut self.shared.settings;
        if edit.revision.is_some_and(|revision| revision != settings.revision) {
            return Err(Refused::Superseded);
        }
        let mut stores = self.stores.clone();
        for (_, store) in
            stores.iter_mut().filter(|(index, store)| database::is_numbered(**index, &store.name))
        {
            for (key, rewrite) in &edit.databases {
                let value = store.get(key).and_then(|value| rewrite.get(value)).ok_or(Refused::Superseded)?;
                store.set([(key.clone(), value.clone())]);
            }
            store.set(edit.exceptions.get(&store.name).cloned().unwrap_or_default());
        }
        self.stores = stores;
        settings.revision += 1;
        for (name, value) in &edit.values {
            let entry = Entry { value: value.clone(), revision: settings.revision, node: edit.node };
            settings.entries.insert(name.clone(), entry);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use hypercache_config as config;
    use hypercache_config::Eviction;

    use super::*;
    use crate::stores::Rules;

    #[test]
    fn an_edit_changes_every_numbered_database_or_nothing() {
        let mut metadata = ClusterMetadata::default();
        let stores = [("default", Eviction::None), ("pages", Eviction::None), ("db2", Eviction::Random)];
        let rules = |(name, eviction): (&str, _)| {
            Rules::of(&config::Store { eviction, ..config::Store::named(name.to_owned()) })
        };
        metadata.stores = stores.into_iter().map(rules).enumerate().collect();
        let edit = |revision, present: &[&str]| {
            let rewrite = present.iter().map(|value| ((*value).to_owned(), "lru".to_owned())).collect();
            let values = [("maxmemory".to_owned(), Some("1gb".to_owned()))].into();
            Edit {
                databases: [("eviction".to_owned(), rewrite)].into(),
                ..Edit::new(NodeId(1), revision, values)
            }
        };
        let before = metadata.clone();
        for stale in [edit(None, &["none"]), edit(Some(1), &["none", "random"])] {
            assert_eq!(metadata.configure(&stale), Err(Refused::Superseded));
            assert_eq!(metadata, before);
        }
        assert_eq!(metadata.configure(&edit(Some(0), &["none", "random"])), Ok(()));
        let policies: Vec<&str> = metadata.stores.values().map(|store| &*store.rules["eviction"]).collect();
        assert_eq!(policies, ["lru", "none", "lru"]);
        let entry = Entry { value: Some("1gb".to_owned()), revision: 1, node: NodeId(1) };
        assert_eq!(metadata.shared.settings.entries["maxmemory"], entry);
    }
}
