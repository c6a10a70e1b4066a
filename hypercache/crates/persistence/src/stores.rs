//! Updates the manifest when stores are created, altered, swapped or dropped.

use std::io;

use hypercache_config as config;
use hypercache_config::{Compression, Fsync, PersistenceMode};
use hypercache_persistence_files::record;
use hypercache_store::Store;
use hypercache_store::clock::unix_millis;
use hypercache_store::indexes::StoredIndex;
use hypercache_store::recorder::{Recorder as _, Sequence, WalPolicy};

use crate::{Reason, Storage, manifest, rules_of};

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
        let number = self.number_of(store);
        if mode == PersistenceMode::Disabled {
            if number == 0 || !self.retains_files() {
                return self.forget_store(store);
            }
            if store.disk_id() != 0 {
                self.change_manifest(|manifest| {
                    manifest.store_entry_mut(number).into_iter().for_each(|it| it.rules = rules_of(rules));
                })?;
            }
            store.set_disk_id(0);
            return Ok(());
        }
        let begins_wal = mode.logs() && (number == 0 || store.wal_policy().is_none());
        let since = if begins_wal && number != 0 { self.append_marker(store) } else { self.log.appended() };
        if self.positions.is_some() {
            // Recovery may read the WAL only from this point on, so it needs a checkpoint of the positions here.
            self.checkpoint(&[]);
        }
        if begins_wal && number != 0 {
            // Otherwise a crash could give the marker's number to a write.
            self.log.sync().map_err(io::Error::other)?;
        } else if self.positions.is_some() {
            // The WAL reports its own sync failures.
            drop(self.log.sync());
        }
        let is_empty = !store.is_live() || store.census().keys == 0;
        let is_newly_persistent = store.is_live() && store.disk_id() == 0;
        let has_files = number != 0;
        let number = self.change_manifest(|manifest| {
            let number = if manifest.store_entry(number).is_some() {
                number
            } else {
                manifest.add(&rules.name, rules_of(rules))
            };
            if let Some(persisted) = manifest.store_entry_mut(number) {
                (persisted.rules, persisted.index) = (rules_of(rules), Some(store.index()));
                persisted.shared_as = store.assigned_cluster_id();
                persisted.indexes = store.indexes().to_vec();
                if begins_wal || mode.logs() && persisted.logged_since.is_none() {
                    persisted.begin_wal(since, is_empty);
                }
            }
            number
        })?;
        store.set_disk_id(number);
        self.log.set_policy(store.index() as u16, &rules.persistence);
        if is_newly_persistent && !mode.logs() && (has_files || !is_empty) {
            // Scheduling is enough, because a node that stops first takes its scheduled snapshots.
            self.schedule(Reason::Incomplete);
        }
        Ok(())
    }

    /// Appends a record without commands, and returns its number. Writes without a WAL advance no record number, so
    /// only this record shows that the earlier snapshots may lack some.
    fn append_marker(&self, store: &Store) -> Sequence {
        let mut marker = Vec::new();
        record::push_note(&mut marker, unix_millis(), &[]);
        let wal_policy = WalPolicy { fsync: Fsync::Never, compression: Compression::None };
        self.append(&marker, store.index(), wal_policy)
    }

    /// Whether a store whose persistence is turned off stays in the manifest, so that each start loads its files, as in
    /// Redis. A cluster member's files would be an outdated replica.
    fn retains_files(&self) -> bool {
        self.positions.is_none()
    }

    /// The number of a store's entry in the manifest, even if the store is no longer persistent. 0 if it has none.
    pub(super) fn number_of(&self, store: &Store) -> u64 {
        if store.disk_id() != 0 || !store.is_live() || !self.retains_files() {
            return store.disk_id();
        }
        let name = store.name();
        self.manifest.read().stores.iter().find(|it| it.name == name).map_or(0, |it| it.number)
    }

    /// The indexes of the stores that are in the manifest.
    pub fn stores_with_files(&self) -> Vec<usize> {
        self.registry.all().filter(|store| self.number_of(store) != 0).map(Store::index).collect()
    }

    /// Gives those of these stores that are not persistent an entry in the manifest, so that they can have a snapshot.
    pub fn give_files(&self, stores: &[usize]) -> io::Result<()> {
        let stores = stores.iter().filter_map(|index| self.registry.get(*index));
        let entries = Vec::from_iter(
            stores.filter(|it| it.disk_id() == 0 && self.retains_files()).map(|it| (it, self.number_of(it))),
        );
        self.change_manifest(|manifest| {
            for (store, number) in entries {
                let rules = store.rules();
                let number = if number == 0 { manifest.add(&rules.name, rules_of(&rules)) } else { number };
                if let Some(persisted) = manifest.store_entry_mut(number) {
                    (persisted.index, persisted.indexes) = (Some(store.index()), store.indexes().to_vec());
                }
            }
        })
    }

    /// Empties the stores that were last persisted in the WAL, and are not persistent now. Their files stay, for a start
    /// with the WAL. Nothing else may use the stores yet.
    pub fn unload_wal(&self) {
        for store in self.registry.all().filter(|store| store.disk_id() == 0) {
            let number = self.number_of(store);
            if self.manifest.read().store_entry(number).is_some_and(|it| it.logged_since.is_some()) {
                crate::startup::empty(store);
            }
        }
    }

    /// The least number of changes that the files have got after this WAL record and this time.
    pub fn changes_since(&self, record: Sequence, time: u64) -> u64 {
        let manifest = self.manifest.read();
        let has_snapshot = manifest.stores.iter().flat_map(|it| &it.snapshots).any(|it| it.taken_at > time);
        self.log.appended().abs_diff(record).max(has_snapshot.into())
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
        let number = self.number_of(store);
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

    /// Checks that the manifest can be written, before work that must not fail halfway.
    pub fn check_manifest(&self) -> io::Result<()> {
        self.manifest.upgradable_read().write(&*self.disk, &self.directory)
    }

    /// Records that two stores have swapped their keys. Each keeps its name, its settings and its search indexes. A swap
    /// that `is_tentative` holds only if the next WAL record does.
    pub(super) fn exchange_stores(&self, left: &Store, right: &Store, is_tentative: bool) -> io::Result<()> {
        if left.wal_policy().is_some() {
            // Otherwise a power loss could preserve the swap, but not the writes that have prepared it.
            self.log.sync().map_err(|failure| io::Error::other(failure.to_string()))?;
        }
        let (numbers, record) = ((left.disk_id(), right.disk_id()), self.log.appended() + 1);
        self.change_manifest(|manifest| {
            manifest.exchange(numbers);
            for (number, store) in [(numbers.1, left), (numbers.0, right)] {
                if let Some(persisted) = manifest.store_entry_mut(number) {
                    persisted.shared_as = store.assigned_cluster_id();
                }
            }
            if is_tentative {
                manifest
                    .tentative
                    .get_or_insert(manifest::Tentative { record, swaps: Vec::new() })
                    .swaps
                    .push(numbers);
            }
        })?;
        left.set_disk_id(numbers.1);
        right.set_disk_id(numbers.0);
        self.mark_unsaved(left);
        self.mark_unsaved(right);
        Ok(())
    }
}
