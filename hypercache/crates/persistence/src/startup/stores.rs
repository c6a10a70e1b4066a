//! Restores the stores that the manifest has and the configuration does not.

use hypercache_config as config;
use hypercache_config::database;
use hypercache_persistence_files::Manifest;
use hypercache_persistence_files::manifest::StoreEntry;
use hypercache_store::lifecycle::Refusal;
use hypercache_telemetry::Event;
use hypercache_telemetry::events::config::ConfigWarned;

use crate::{OpenParams, RecoveryError};

impl OpenParams<'_> {
    /// Creates the stores that a command had created, and those that the configuration no longer names.
    pub(super) fn make_stores(&self, manifest: &Manifest) -> Result<(), RecoveryError> {
        let is_missing = |persisted: &&StoreEntry| self.registry.find_by_name(&persisted.name).is_none();
        let failed = |persisted: &StoreEntry, reason: String| RecoveryError::Store {
            store: persisted.name.clone(),
            reason,
        };
        // Clients select stores by index, so the stores whose index is free go first.
        for persisted in manifest.stores.iter().filter(is_missing) {
            if let Some(index) = persisted.index.filter(|index| self.registry.get(*index).is_none()) {
                self.make_store(manifest, persisted, Some(index))
                    .map_err(|reason| failed(persisted, reason))?;
            }
        }
        for persisted in manifest.stores.iter().filter(is_missing) {
            self.make_displaced_store(manifest, persisted).map_err(|reason| failed(persisted, reason))?;
        }
        for persisted in &manifest.stores {
            if let Some(store) = self.registry.find_by_name(&persisted.name) {
                store.set_disk_id(persisted.number);
                store.share_as(persisted.shared_as);
                store.set_indexes(persisted.indexes.clone());
            }
        }
        Ok(())
    }

    /// Creates a store whose index now belongs to a configured store. A numbered database moves to the highest index,
    /// where the clients of the next database do not find its keys.
    fn make_displaced_store(&self, manifest: &Manifest, persisted: &StoreEntry) -> Result<(), String> {
        let Some(number) = database_number(persisted) else {
            return self.make_store(manifest, persisted, None);
        };
        let index = self.registry.highest_vacancy().ok_or_else(|| Refusal::Full.to_string())?;
        self.make_store(manifest, persisted, Some(index))?;
        let message = format!(
            "a configured store now has index {number}; the keys of database {number} are in the store {} at index {index}",
            persisted.name
        );
        ConfigWarned { name: "stores", message: &message }.emit();
        Ok(())
    }

    fn make_store(
        &self,
        manifest: &Manifest,
        persisted: &StoreEntry,
        index: Option<usize>,
    ) -> Result<(), String> {
        let meters = self.telemetry.meters();
        let named = |index, name: &str| meters.name_store(index, Some(name));
        let made =
            self.registry.create_at(index, persisted.shared_as, self.rules_for(manifest, persisted)?, named);
        made.map(|_| ()).map_err(|refusal| refusal.to_string())
    }

    /// The settings that a persisted store had. A setting that a numbered database shared with the default store takes
    /// the default store's present value.
    fn rules_for(&self, manifest: &Manifest, persisted: &StoreEntry) -> Result<config::Store, String> {
        let mut rules = config::Store::from_rules(&persisted.name, &persisted.rules)?;
        if database_number(persisted).is_some()
            && let Some(default) = self.registry.get(0).map(|store| store.rules())
            && let Some(before) = manifest.stores.iter().find(|other| other.name == default.name)
        {
            rules.inherit(&config::Store::from_rules(&before.name, &before.rules)?, &default);
        }
        Ok(rules)
    }
}

fn database_number(persisted: &StoreEntry) -> Option<usize> {
    persisted.index.filter(|index| database::number_in(&persisted.name) == Some(*index))
}
