//! The earlier definitions of a node's stores and function libraries, for point-in-time recovery.
//!
//! The WAL has no record of a store that is created, dropped, swapped or resharded, nor of search indexes and function
//! libraries. So before each such change the node writes the previous state to a file of its own. The files of a store that
//! is gone stay for as long as a recovery could go back to a time before the change.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use hypercache_config::RecoverTo;
use hypercache_persistence_files::disk::Disk;
use hypercache_persistence_files::layout::definitions_directory;
use hypercache_persistence_files::manifest::StoreEntry;
use hypercache_persistence_files::{Manifest, manifest, numbered};
use hypercache_store::clock::unix_millis;
use hypercache_store::recorder::Sequence;
use serde::{Deserialize, Serialize};

use crate::{FUNCTIONS_BYTES_MAX, RecoveryError};

/// The number of changes that can be undone.
const CHANGES_MAX: usize = 1024;
/// The size limit for reading a change. The manifest has the same limit.
const BYTES_MAX: u64 = 16 << 20;
/// The number of subjects that an error names.
const SUBJECTS_MAX: usize = 8;
const CHANGE: &str = "json";
const FUNCTIONS: &str = "functions";

/// A change, and the state before it.
#[derive(Debug, Clone, Serialize, Deserialize)]
struct Change {
    /// In Unix milliseconds.
    time: u64,
    /// The last WAL record before the change.
    record: Sequence,
    /// What has changed.
    subjects: BTreeSet<String>,
    /// A store has lost its files.
    is_drop: bool,
    /// The stores before the change. `None` once the change has expired; it then also represents all earlier changes.
    stores: Option<Vec<StoreEntry>>,
    /// A second file has the previous `FUNCTION DUMP` payload, or is empty if there was none.
    has_functions: bool,
}

impl Change {
    /// Whether the change happened after `target`. A change between two records counts as part of the first record. A
    /// drop counts as later than that record, so that a recovery to the record restores the dropped store.
    fn is_after(&self, target: RecoverTo) -> bool {
        match target {
            RecoverTo::Time(time) => self.time > time,
            RecoverTo::Record(record) => self.record > record || self.record == record && self.is_drop,
        }
    }

    /// Whether some current store has only snapshots taken after this change, so that no recovery can undo the change.
    fn is_out_of_reach(&self, manifest: &Manifest) -> bool {
        manifest.stores.iter().any(|store| {
            // A store that was created after the change does not prevent undoing it. From its second snapshot on it
            // counts anyway, so that the change's files are not retained forever.
            let existed = self.stores.iter().flatten().any(|earlier| earlier.number == store.number);
            store.snapshots.len() >= if existed { 1 } else { 2 }
                && store.bases().all(|base| base.snapshot.is_some_and(|file| file.taken_at >= self.time))
        })
    }
}

/// The changes since a WAL began.
#[derive(Debug)]
pub(super) struct Definitions {
    disk: Arc<dyn Disk>,
    directory: PathBuf,
    /// The changes by number. A change's files are named after its number.
    changes: BTreeMap<u64, Change>,
    /// The files that could not be read. Only a point-in-time recovery needs them.
    unreadable: BTreeMap<u64, String>,
}

impl Definitions {
    pub fn read(disk: &Arc<dyn Disk>, data_dir: &Path, log_id: u64) -> Result<Self, RecoveryError> {
        let directory = definitions_directory(data_dir, log_id);
        let paths = numbered::list(&**disk, &directory);
        let paths = paths.map_err(|error| RecoveryError::Disk { path: directory.clone(), error })?;
        let (mut changes, mut unreadable) = (BTreeMap::new(), BTreeMap::new());
        for (number, path) in
            paths.into_iter().filter(|(_, path)| path.extension().is_some_and(|it| it == CHANGE))
        {
            match disk.read(&path, BYTES_MAX).and_then(|json| Ok(serde_json::from_slice::<Change>(&json)?)) {
                Ok(change) => drop(changes.insert(number, change)),
                Err(error) => drop(unreadable.insert(number, format!("{} ({error})", path.display()))),
            }
        }
        Ok(Self { disk: Arc::clone(disk), directory, changes, unreadable })
    }

    /// Records the stores of `before`, if `after` defines them differently. `record` is the last record in the WAL.
    pub fn note_stores(&mut self, before: &Manifest, after: &Manifest, record: Sequence) -> io::Result<()> {
        let is_in = |manifest: &Manifest, store: &StoreEntry| {
            manifest.store_entry(store.number).is_some_and(|it| {
                (&it.name, it.index, it.shared_as, &it.indexes)
                    == (&store.name, store.index, store.shared_as, &store.indexes)
            })
        };
        let all = before.stores.iter().chain(&after.stores);
        let changed = all.filter(|store| !is_in(before, store) || !is_in(after, store));
        let subjects: BTreeSet<String> = changed.map(|store| format!("store {}", store.name)).collect();
        if subjects.is_empty() {
            return Ok(());
        }
        let is_drop = before.stores.iter().any(|store| after.store_entry(store.number).is_none());
        let (time, stores) = (unix_millis(), Some(before.stores.clone()));
        self.add(Change { time, record, subjects, is_drop, stores, has_functions: false }, &[])
    }

    /// Records the function libraries that are about to be replaced.
    pub fn note_functions(
        &mut self,
        payload: &[u8],
        manifest: &Manifest,
        record: Sequence,
    ) -> io::Result<()> {
        let subjects = BTreeSet::from(["the function libraries".to_owned()]);
        let (time, stores) = (unix_millis(), Some(manifest.stores.clone()));
        self.add(Change { time, record, subjects, is_drop: false, stores, has_functions: true }, payload)
    }

    fn add(&mut self, change: Change, functions: &[u8]) -> io::Result<()> {
        let last = self.changes.keys().next_back().max(self.unreadable.keys().next_back()).copied();
        if last.is_none() {
            numbered::create(&*self.disk, &self.directory)?;
        }
        let number = last.unwrap_or(0) + 1;
        if change.has_functions {
            manifest::replace(&*self.disk, &self.directory, &format!("{number}.{FUNCTIONS}"), functions)?;
        }
        self.write(number, change)?;
        // Old changes expire in batches, because each expiry costs a file write.
        let oldest = self.changes.keys().nth(CHANGES_MAX / 8).copied();
        self.expire_through(oldest.filter(|_| self.changes.len() > CHANGES_MAX + CHANGES_MAX / 8))
    }

    fn write(&mut self, number: u64, change: Change) -> io::Result<()> {
        let json = serde_json::to_vec(&change)?;
        manifest::replace(&*self.disk, &self.directory, &format!("{number}.{CHANGE}"), &json)?;
        self.changes.insert(number, change);
        Ok(())
    }

    /// Forgets the changes that no recovery can undo any longer, and those before the time `before`.
    pub fn expire(&mut self, manifest: &Manifest, before: u64) -> io::Result<()> {
        // Stop at the first change that is still in reach. A later change may be out of reach only because of a store
        // that did not exist at the earlier change.
        let retained = self.changes.iter().filter(|(_, change)| change.stores.is_some());
        let expired =
            retained.take_while(|(_, change)| change.time < before || change.is_out_of_reach(manifest));
        let last = expired.last().map(|(number, _)| *number);
        self.expire_through(last)
    }

    fn expire_through(&mut self, last: Option<u64>) -> io::Result<()> {
        let Some((last, change)) = last.and_then(|last| Some((last, self.changes.get(&last)?))) else {
            return Ok(());
        };
        let expired = || self.changes.range(..=last).rev().map(|(_, change)| change);
        let subjects = expired().flat_map(|change| &change.subjects).take(SUBJECTS_MAX).cloned().collect();
        let is_drop = expired().any(|earlier| earlier.is_drop && earlier.record == change.record);
        let marker = Change { subjects, is_drop, stores: None, has_functions: false, ..*change };
        self.write(last, marker)?;
        self.changes.retain(|number, _| *number >= last);
        self.unreadable.retain(|number, _| *number > last);
        let marker = self.directory.join(format!("{last}.{CHANGE}"));
        let files = numbered::list(&*self.disk, &self.directory)?;
        let mut expired = files.iter().filter(|(number, path)| *number <= last && *path != marker);
        expired.try_for_each(|(_, path)| self.disk.remove(path))
    }

    /// The last state of each store that `manifest` no longer has.
    pub fn dropped(&self, manifest: &Manifest) -> BTreeMap<u64, &StoreEntry> {
        let earlier = self.changes.values().flat_map(|change| change.stores.iter().flatten());
        let dropped = earlier.filter(|store| manifest.store_entry(store.number).is_none());
        dropped.map(|store| (store.number, store)).collect()
    }

    /// Whether a store may have been dropped after `target` without a record. Stores are numbered consecutively.
    pub fn may_lack_drop(&self, manifest: &Manifest, target: RecoverTo) -> bool {
        let known = (manifest.stores.len() + self.dropped(manifest).len()) as u64;
        known < manifest.last_number
            && self.changes.values().next().is_none_or(|first| first.is_after(target))
    }

    fn after(&self, target: RecoverTo) -> impl Iterator<Item = (&u64, &Change)> {
        self.changes.iter().skip_while(move |(_, change)| !change.is_after(target))
    }

    /// The manifest with the stores that the node had at `target`. Stores that still exist retain their current
    /// settings.
    pub fn manifest_at(&self, manifest: &Manifest, target: RecoverTo) -> Result<Manifest, RecoveryError> {
        let forgotten = |subject| RecoveryError::Forgotten { subject, moment: target };
        let before = self.changes.iter().take_while(|(_, change)| !change.is_after(target)).last();
        if let Some((_, file)) = self.unreadable.range(before.map_or(0, |(number, _)| *number)..).next() {
            return Err(forgotten(format!("the definitions in {file}")));
        }
        let mut rewound = manifest.clone();
        let Some((_, first)) = self.after(target).next() else { return Ok(rewound) };
        if let Some((_, expired)) = self.after(target).find(|(_, change)| change.stores.is_none()) {
            return Err(forgotten(expired.subjects.iter().cloned().collect::<Vec<_>>().join(", ")));
        }
        let dropped = self.dropped(manifest);
        let with_files = |earlier: &StoreEntry| {
            let present = manifest.store_entry(earlier.number);
            let files = present.or_else(|| dropped.get(&earlier.number).copied()).unwrap_or(earlier);
            StoreEntry {
                rules: present.filter(|it| it.name == earlier.name).unwrap_or(earlier).rules.clone(),
                logged_since: files.logged_since,
                resumed_at: files.resumed_at,
                was_empty: files.was_empty,
                snapshots: files.snapshots.clone(),
                ..earlier.clone()
            }
        };
        rewound.stores = first.stores.iter().flatten().map(with_files).collect();
        Ok(rewound)
    }

    /// The function libraries at `target`, if they have changed since. The payload is empty if there were none.
    pub fn functions_at(&self, target: RecoverTo) -> Result<Option<Vec<u8>>, RecoveryError> {
        let Some((number, _)) = self.after(target).find(|(_, change)| change.has_functions) else {
            return Ok(None);
        };
        let path = self.directory.join(format!("{number}.{FUNCTIONS}"));
        self.disk
            .read(&path, FUNCTIONS_BYTES_MAX)
            .map(Some)
            .map_err(|error| RecoveryError::Disk { path, error })
    }
}
