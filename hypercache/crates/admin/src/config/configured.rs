//! What the configuration says. A node compares it with the last start's, to tell which settings have changed in the file.

use std::collections::BTreeMap;

use hypercache_config as config;
use hypercache_config::Words;
use hypercache_security::acl::password::Hash;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::NodeState;
use crate::config::derived::MAX_MEMORY;
use crate::config::known::{Known, Scope};

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Configured {
    /// The parameters that are not settings of a store or a user. A password is hashed.
    pub parameters: Words,
    /// By name, the settings of each store that differ from those of `config::Store::named`.
    pub stores: BTreeMap<String, Words>,
}

impl Configured {
    /// `values` has the parameters as they were before any command.
    pub fn of(node: &NodeState, values: &Words) -> Self {
        let mut parameters = values.clone();
        parameters.retain(|name, _| {
            Known::declared(name.as_bytes()).is_some_and(|it| {
                matches!(it, Known::Real(_)) && matches!(it.scope(), Some(Scope::Cluster | Scope::Node))
            })
        });
        if node.config.cache.derives_max_memory {
            parameters.insert(MAX_MEMORY.to_owned(), "auto".to_owned());
        }
        if let Some(password) = &node.config.replicaof.password {
            parameters.insert("masterauth".to_owned(), Hash::of(password.0.as_bytes()).hex());
        }
        Self {
            parameters,
            stores: node.config.stores.iter().map(|it| (it.name.clone(), words_of(it))).collect(),
        }
    }

    /// Whether the configuration has changed a parameter since `earlier`.
    pub fn has_changed(&self, earlier: &Self, name: &str) -> bool {
        earlier.parameters.get(name).is_some_and(|value| self.parameters.get(name) != Some(value))
    }

    /// None if the configuration does not have the store.
    pub fn store(&self, name: &str) -> Result<Option<config::Store>, String> {
        self.stores.get(name).map(|words| store_of(name, words)).transpose()
    }
}

/// A store's settings in a short form.
pub fn words_of(store: &config::Store) -> Words {
    // Every change lists all stores, and the numbered databases usually have the same settings.
    static LAST: Mutex<Option<(config::Store, Words)>> = Mutex::new(None);
    let (unnamed, mut last) = (config::Store { name: String::new(), ..store.clone() }, LAST.lock());
    last.take_if(|(known, _)| *known != unnamed);
    last.get_or_insert_with(|| (unnamed, store.words_unlike(&config::Store::named(String::new())))).1.clone()
}

/// The inverse of `words_of`.
pub fn store_of(name: &str, words: &Words) -> Result<config::Store, String> {
    config::Store::named(name.to_owned())
        .with_words(words)
        .map_err(|reason| format!("store {name}: {reason}"))
}
