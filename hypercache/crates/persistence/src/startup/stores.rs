//! Restores the stores that the manifest has and the configuration does not.

use hypercache_config as config;
use hypercache_config::{Eviction, NO_EVICT_PREFIXES_KEY, NoEvictPrefixes, StoreChange, database};
use hypercache_persistence_files::Manifest;
use hypercache_persistence_files::manifest::StoreEntry;
use hypercache_store::lifecycle::Refusal;
use hypercache_telemetry::Event;
use hypercache_telemetry::events::config::ConfigWarned;

use crate::{OpenParams, RecoveryError};

impl OpenParams<'_> {
    /// Gives each configured store of a standalone node the protected prefixes that the store had before the restart,
    /// unless the configured list has changed since the last start. Other settings return to their configured values,
    /// but resetting the prefixes would expose keys to eviction.
    pub(super) fn restore_protection(&self, manifest: &mut Manifest) {
        let last_configured = std::mem::take(&mut manifest.configured_prefixes);
        for store in self.registry.named() {
            let (name, configured) = (store.name(), store.rules().no_evict_prefixes.clone());
            let last = parse_prefixes(last_configured.get(&name));
            if !configured.is_empty() {
                manifest.configured_prefixes.insert(name.clone(), configured.to_string());
            }
            let Some(persisted) = manifest.stores.iter().find(|it| it.name == name) else { continue };
            let had = parse_prefixes(persisted.rules.get(NO_EVICT_PREFIXES_KEY));
            let restore = |rules: &mut config::Store| rules.no_evict_prefixes.clone_from(&had);
            if had == last || configured == last && self.registry.alter(name.as_bytes(), restore).is_ok() {
                continue;
            }
            if !had.all().iter().all(|prefix| configured.covers(prefix)) {
                let message = format!(
                    "the configuration of store {name} has changed, and replaces the protected prefixes that a command \
                     had set; their keys can now be evicted"
                );
                ConfigWarned { name: NO_EVICT_PREFIXES_KEY, message: &message }.emit();
            }
        }
    }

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
    /// the default store's configured value.
    fn rules_for(&self, manifest: &Manifest, persisted: &StoreEntry) -> Result<config::Store, String> {
        let mut words = persisted.rules.clone();
        let mut rules = config::Store::named(persisted.name.clone());
        if database_number(persisted).is_some()
            && let Some(default) = self.registry.get(0).map(|store| store.rules())
            && let Some(before) = manifest.stores.iter().find(|other| other.name == default.name)
        {
            let inherited = |(key, _): &(String, String)| persisted.rules.get(key) == before.rules.get(key);
            let configured = default.all_rules().into_iter().map(|(key, word)| (key.to_owned(), word));
            words.extend(configured.filter(inherited));
            // The rule `disabled` omits the other persistence settings. They are copied here, because they apply once
            // persistence is enabled.
            rules.persistence = default.persistence.clone();
        }
        for (key, word) in &words {
            StoreChange::from_rule(key, word)?.apply(&mut rules);
        }
        if rules.eviction == Eviction::Session {
            // A session store cannot inherit the default store's protected prefixes.
            rules.no_evict_prefixes = NoEvictPrefixes::default();
        }
        Ok(rules)
    }
}

fn parse_prefixes(text: Option<&String>) -> NoEvictPrefixes {
    text.and_then(|text| text.parse().ok()).unwrap_or_default()
}

fn database_number(persisted: &StoreEntry) -> Option<usize> {
    persisted.index.filter(|index| database::number_in(&persisted.name) == Some(*index))
}
