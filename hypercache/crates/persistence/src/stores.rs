//! Updates the manifest when stores are created, altered, swapped or dropped.

use std::io;

use hypercache_config as config;
use hypercache_config::{PersistenceMode, database};
use hypercache_store::Store;
use hypercache_store::indexes::StoredIndex;

use crate::{Reason, Storage, rules_of};

impl Storage {
    /// Records a new store or new settings, before they take effect.
    pub(super) fn adopt_store(&self, store: &Store, rules: &config::Store) -> io::Result<()> {
        let mode = rules.persistence.mode;
        if let Some(positions) =
            self.positions.as_ref().filter(|_| store.is_live() && !mode.logs() && store.census().keys > 0)
        {
            positions.note_unlogged(store.group());
            self.checkpoint(&[]);
        }
        if mode == PersistenceMode::Disabled {
            if self.retains_files_of(store, rules) {
                store.set_disk_id(0);
                return Ok(());
            }
            return self.forget_store(store);
        }
        let (number, since) = (store.disk_id(), self.log.appended());
        if self.positions.is_some() {
            // Recovery may read the WAL only from this point on, so it needs a checkpoint of the positions here. The
            // WAL reports its own sync failures.
            self.checkpoint(&[]);
            drop(self.log.sync());
        }
        let is_empty = !store.is_live() || store.census().keys == 0;
        let replaces_retained = number == 0 && self.settings.retains_files;
        let number = self.change_manifest(|manifest| {
            if replaces_retained {
                manifest.stores.retain(|retained| retained.name != rules.name);
            }
            let number = if manifest.store_entry(number).is_some() {
                number
            } else {
                manifest.add(&rules.name, rules_of(rules))
            };
            if let Some(persisted) = manifest.store_entry_mut(number) {
                (persisted.rules, persisted.index) = (rules_of(rules), Some(store.index()));
                persisted.shared_as = store.assigned_cluster_id();
                persisted.indexes = store.indexes().to_vec();
                if mode.logs() && persisted.logged_since.is_none() {
                    (persisted.logged_since, persisted.was_empty) = (Some(since), is_empty);
                }
            }
            number
        })?;
        store.set_disk_id(number);
        self.log.set_policy(store.index() as u16, &rules.persistence);
        if replaces_retained && !is_empty {
            // Scheduling is enough, because a node that stops first takes its scheduled snapshots.
            self.schedule(Reason::Incomplete);
        }
        Ok(())
    }

    /// Whether a store whose persistence is turned off stays in the manifest. A numbered database stays only if the
    /// default store's persistence is off too, because the database gets that store's settings at the next start.
    fn retains_files_of(&self, store: &Store, rules: &config::Store) -> bool {
        let follows_default = database::is_numbered(store.index(), &rules.name)
            && self.registry.get(0).is_some_and(|default| default.disk_id() == 0);
        self.settings.retains_files && (store.index() == 0 || follows_default)
    }

    /// Records a store's search indexes, before they take effect.
    pub(super) fn record_indexes(&self, store: &Store, indexes: &[StoredIndex]) -> io::Result<()> {
        if store.disk_id() == 0 {
            return Ok(());
        }
        // Unlike its number, a store's name does not change in a concurrent `SWAPDB`.
        let name = store.name();
        self.change_manifest(|manifest| {
            if let Some(persisted) = manifest.stores.iter_mut().find(|persisted| persisted.name == name) {
                persisted.indexes = indexes.to_vec();
            }
        })
    }

    /// Removes a store from the manifest.
    pub(super) fn forget_store(&self, store: &Store) -> io::Result<()> {
        let number = store.disk_id();
        if number == 0 {
            return Ok(());
        }
        self.change_manifest(|manifest| manifest.stores.retain(|persisted| persisted.number != number))?;
        store.set_disk_id(0);
        Ok(())
    }

    /// Gives a store the files of its shadow store, and drops the store's previous files.
    pub(super) fn replace_store(
        &self,
        store: &Store,
        shadow: &Store,
        rules: &config::Store,
    ) -> io::Result<()> {
        self.change_manifest(|manifest| {
            manifest.stores.retain(|persisted| persisted.number != store.disk_id());
            if let Some(persisted) = manifest.store_entry_mut(shadow.disk_id()) {
                (persisted.name, persisted.rules, persisted.index) =
                    (rules.name.clone(), rules_of(rules), Some(store.index()));
                persisted.shared_as = Some(shadow.shared_as());
                persisted.indexes = store.indexes().to_vec();
            }
        })?;
        store.set_disk_id(shadow.disk_id());
        shadow.set_disk_id(0);
        self.mark_unsaved(store);
        Ok(())
    }

    /// Records that two stores have swapped their keys. Each keeps its name, its settings and its search indexes.
    pub(super) fn exchange_stores(&self, left: &Store, right: &Store) -> io::Result<()> {
        let numbers = (left.disk_id(), right.disk_id());
        self.change_manifest(|manifest| {
            let at = |number| manifest.stores.iter().position(|persisted| persisted.number == number);
            let shared_as = (left.assigned_cluster_id(), right.assigned_cluster_id());
            let (Some(left), Some(right)) = (at(numbers.0), at(numbers.1)) else { return };
            if let Ok([left, right]) = manifest.stores.get_disjoint_mut([left, right]) {
                std::mem::swap(&mut left.name, &mut right.name);
                std::mem::swap(&mut left.rules, &mut right.rules);
                std::mem::swap(&mut left.indexes, &mut right.indexes);
                std::mem::swap(&mut left.index, &mut right.index);
                (right.shared_as, left.shared_as) = shared_as;
            }
        })?;
        left.set_disk_id(numbers.1);
        right.set_disk_id(numbers.0);
        self.mark_unsaved(left);
        self.mark_unsaved(right);
        Ok(())
    }
}
