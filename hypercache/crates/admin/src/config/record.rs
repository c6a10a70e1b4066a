//! The file in which a node stores what commands have changed. A cluster member stores only its addresses and paths there.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use hypercache_config as config;
use hypercache_config::{Config, Words};
use hypercache_persistence_files::disk::{Disk, RealDisk, if_found};
use hypercache_persistence_files::{layout, manifest};
use serde::{Deserialize, Serialize};

use crate::config::configured::{Configured, store_of, words_of};
use crate::config::overrides::{seal, unseal};

const FORMAT: u32 = 1;
const BYTES_MAX: u64 = 16 << 20;

#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub struct Record {
    /// The configuration that the other fields override.
    pub configured: Arc<Configured>,
    pub parameters: Words,
    /// The stores of a standalone node, by name.
    pub stores: BTreeMap<String, StoreRecord>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct StoreRecord {
    /// None until the store has been created.
    pub index: Option<usize>,
    settings: Words,
    own: BTreeSet<String>,
}

#[derive(Serialize, Deserialize)]
struct File {
    format: u32,
    #[serde(flatten)]
    record: Record,
}

impl StoreRecord {
    pub fn of(index: Option<usize>, store: &config::Store) -> Self {
        Self { index, settings: words_of(store), own: store.own.clone() }
    }

    pub fn store(&self, name: &str) -> Result<config::Store, String> {
        Ok(config::Store { own: self.own.clone(), ..store_of(name, &self.settings)? })
    }
}

impl Record {
    /// Returns none if the data directory has no such file.
    pub fn read(config: &Config) -> io::Result<Option<Self>> {
        let path = config.node.data_dir.join(layout::SETTINGS);
        let Some(json) = if_found(RealDisk.read(&path, BYTES_MAX))? else { return Ok(None) };
        let File { format, mut record } = serde_json::from_slice(&json)?;
        if format != FORMAT {
            return Err(io::Error::other(format!(
                "format {format} was written by a newer version of HyperCache"
            )));
        }
        record.parameters = record.parameters.iter().filter_map(|it| unseal(config, it)).collect();
        Ok(Some(record))
    }

    /// Replaces the file atomically.
    pub fn write(&self, config: &Config) -> io::Result<()> {
        let parameters = self.parameters.iter().map(|it| seal(config, it)).collect();
        let json =
            serde_json::to_vec_pretty(&File { format: FORMAT, record: Self { parameters, ..self.clone() } })?;
        manifest::replace(&RealDisk, &config.node.data_dir, layout::SETTINGS, &json)
    }

    /// Notes the settings that a store is about to get.
    pub fn put(&mut self, store: &config::Store) {
        let index = self.stores.get(&store.name).and_then(|it| it.index);
        self.stores.insert(store.name.clone(), StoreRecord::of(index, store));
    }
}
