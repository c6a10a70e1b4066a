//! The stores and function libraries of a backup.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use hypercache_config as config;
use hypercache_config::index::StoredIndex;
use hypercache_data::rdb;
use hypercache_data::rdb::payload;
use serde::{Deserialize, Serialize};

/// Precedes each library in the payload of `FUNCTION DUMP`.
const LIBRARY_MARK: u8 = 245;

/// Everything in a backup except the keys.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Catalog {
    /// The node's clock when it made the catalog, in Unix milliseconds.
    pub time: u64,
    /// The node's version.
    pub version: String,
    /// The stores, in index order.
    pub stores: Vec<StoreInfo>,
    pub functions: Functions,
    /// Among the nodes with a `node.memory_limit`, the node that had the most data when the backup began.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fullest_node: Option<NodeMemory>,
    #[serde(default, skip_serializing_if = "Settings::is_empty")]
    pub settings: Settings,
    /// Whether the catalog is about one store, and says nothing about the others.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_partial: bool,
}

impl Catalog {
    /// Removes everything but the store at this index. The function libraries and the settings belong to all stores.
    pub fn keep_only(&mut self, index: usize) {
        let placement =
            |store: &StoreInfo| config::PLACEMENT_KEYS.map(|key| store.settings.get(key).cloned());
        let default = self.stores.iter().find(|store| store.index == 0).map(placement);
        self.stores.retain(|store| store.index == index);
        for store in &mut self.stores {
            store.has_own_placement |= default.as_ref().is_some_and(|default| *default != placement(store));
        }
        (self.functions, self.settings) = (Functions::of_libraries([]), Settings::default());
        (self.fullest_node, self.is_partial) = (None, true);
    }
}

/// What an operator has set at run time, apart from the stores and the users.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Settings {
    /// The values of `CONFIG SET`.
    pub parameters: BTreeMap<String, String>,
    /// The client rules and the mutes, each as JSON.
    pub lists: BTreeMap<String, String>,
}

impl Settings {
    pub fn is_empty(&self) -> bool {
        self.parameters.is_empty() && self.lists.is_empty()
    }
}

/// The amount of data that a node has held, and its `node.memory_limit` at that time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct NodeMemory {
    pub data_bytes: u64,
    pub limit_bytes: u64,
}

/// A store and its settings.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoreInfo {
    /// The number by which key frames refer to the store. In a cluster, the id follows the keys through `SWAPDB`.
    pub id: u64,
    /// The store's index, which is also its database number.
    pub index: usize,
    pub name: String,
    /// The store's settings, in the form of the configuration file. Empty for a database of Redis.
    pub settings: BTreeMap<String, String>,
    /// The store's search indexes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub indexes: Vec<StoredIndex>,
    /// The store's memory when the backup began. Older archives do not have this field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub memory: Option<StoreMemory>,
    /// In a partial catalog, whether the replication factor or the sharding differs from the default store's.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_own_placement: bool,
}

/// The measured memory of a store, on one node or on all of them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoreMemory {
    /// A key counts once for each replica.
    pub keys: u64,
    /// The keys and their values.
    pub entry_bytes: u64,
    /// The bytes that compression has saved on the keys and values.
    pub saved_bytes: u64,
    /// The hash tables, search indexes and key filter, and the tables of sessions, TTLs and frequencies.
    pub table_bytes: u64,
}

impl std::ops::Add for StoreMemory {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self {
            keys: self.keys + other.keys,
            entry_bytes: self.entry_bytes + other.entry_bytes,
            saved_bytes: self.saved_bytes + other.saved_bytes,
            table_bytes: self.table_bytes + other.table_bytes,
        }
    }
}

impl StoreInfo {
    pub fn of(id: u64, index: usize, store: &config::Store) -> Self {
        let settings = store.rules().into_iter().map(|(key, value)| (key.to_owned(), value)).collect();
        Self { id, index, name: store.name.clone(), settings, ..Self::default() }
    }

    /// Describes a database of Redis, which has no settings.
    pub fn of_database(number: usize) -> Self {
        Self { id: number as u64, index: number, name: format!("db{number}"), ..Self::default() }
    }

    /// The store of a file that the operator means by a name or an index.
    pub fn find<'a>(stores: &'a [Self], name: &str) -> Result<&'a Self, String> {
        let index = if name == "default" { Some(0) } else { name.parse().ok() };
        let named = stores.iter().find(|store| store.name == name);
        named.or_else(|| stores.iter().find(|store| Some(store.index) == index)).ok_or_else(|| {
            let names: Vec<_> = stores.iter().map(|store| store.name.as_str()).collect();
            format!("the file has no store {name}; it has {}", names.join(", "))
        })
    }

    /// Parses and validates the settings.
    pub fn parse(&self) -> Result<config::Store, String> {
        config::Store::from_rules(&self.name, &self.settings)
            .map_err(|reason| format!("store {}: {reason}", self.name))
    }
}

/// The warning about an index of a store that is exported to an RDB file.
pub fn index_not_exported(store: &str, index: &StoredIndex) -> String {
    format!("search index {} of store {store} is not exported; create it again with FT.CREATE", index.label())
}

/// The warning about an exported database that a Redis with the default of 16 `databases` cannot load.
pub fn database_beyond_default(database: usize) -> Option<String> {
    (database >= 16)
        .then(|| format!("the file has database {database}, so Redis needs databases above {database}"))
}

/// The payload of `FUNCTION DUMP`, in Base64.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Functions(String);

impl Functions {
    pub fn of_payload(payload: &[u8]) -> Self {
        Self(BASE64_STANDARD.encode(payload))
    }

    /// Builds the payload for libraries with this source code.
    pub fn of_libraries<'a>(libraries: impl IntoIterator<Item = &'a Vec<u8>>) -> Self {
        let mut writer = rdb::Writer::exact(Vec::new());
        for source in libraries {
            writer.byte(LIBRARY_MARK);
            writer.string(source);
        }
        Self::of_payload(&payload::sealed(writer.into_bytes(), payload::VERSION))
    }

    /// The argument for `FUNCTION RESTORE`.
    pub fn payload(&self) -> Result<Vec<u8>, String> {
        BASE64_STANDARD.decode(&self.0).map_err(|error| format!("function libraries: {error}"))
    }

    /// The source code of each library.
    pub fn libraries(&self) -> Result<Vec<Vec<u8>>, String> {
        let corrupt = || "the function libraries are corrupt".to_owned();
        let payload = self.payload()?;
        let mut reader = rdb::Reader::new(payload::opened(&payload).ok_or_else(corrupt)?);
        let mut libraries = Vec::new();
        while reader.remaining() > 0 {
            if reader.byte() != Ok(LIBRARY_MARK) {
                return Err(corrupt());
            }
            libraries.push(reader.string().map_err(|_| corrupt())?.into_owned());
        }
        Ok(libraries)
    }
}

/// The name in a library's first line, such as `#!lua name=example`.
pub fn library_name(code: &[u8]) -> &[u8] {
    let is_name = |word: &&[u8]| word.get(..5).is_some_and(|prefix| prefix.eq_ignore_ascii_case(b"name="));
    let line = code.split(|byte| *byte == b'\n').next().unwrap_or_default();
    let name = line.split(u8::is_ascii_whitespace).find(is_name).map_or(line, |word| &word[5..]);
    match name {
        [b'"', inner @ .., b'"'] | [b'\'', inner @ .., b'\''] => inner,
        _ => name,
    }
}

/// The libraries to add for one store. Fails instead of replacing one, because the other stores share them.
pub fn missing_libraries<'a>(
    wanted: impl IntoIterator<Item = &'a Vec<u8>>,
    present: &[Vec<u8>],
) -> Result<Vec<Vec<u8>>, String> {
    let missing = Vec::from_iter(wanted.into_iter().filter(|code| !present.contains(code)).cloned());
    let mut names = missing.iter().map(|code| library_name(code));
    match names.find(|name| present.iter().any(|code| library_name(code) == *name)) {
        Some(name) => Err(format!(
            "the target has another function library named {}, which all stores share; rename or delete one of them",
            name.escape_ascii()
        )),
        None => Ok(missing),
    }
}
