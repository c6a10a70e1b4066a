//! The replication position of each partition on this node, kept in step with the WAL.
//!
//! A position is written in the same record as the change that leads to it, and the partition's slot stays locked from
//! the moment that the entry gets its number until the record is appended. Any prefix of the WAL therefore holds a
//! known prefix of each partition's replication stream.
//!
//! Locks are taken in this order: shards, slots by ascending partition, then the stream's state or the WAL.

use std::sync::OnceLock;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::{AcqRel, Relaxed};

use hypercache_cluster::recovery::Integrity;
use hypercache_config::{Compression, Fsync, PlacementGroup};
use hypercache_persistence_files::position;
use hypercache_persistence_files::position::Note;
use hypercache_store::clock::unix_millis;
use hypercache_store::recorder::{Recorder, Sequence, WalPolicy};
use hypercache_store::streams::Partition;
use hypercache_store::{Registry, Store};
use parking_lot::{Mutex, MutexGuard};
use serde::{Deserialize, Serialize};

use crate::backlog::{Backlog, Position};

/// A partition and the position of its last applied entry, as saved in `places.json`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Place {
    #[serde(rename = "factor")]
    pub group: PlacementGroup,
    /// The partition's number in the group.
    pub partition: u16,
    pub era: u64,
    /// The entry's number.
    pub entry: u64,
}

/// An entry that changes nothing moves the mark only if the entry's number is a multiple of this interval, or the entry
/// starts an era. Replicas with the same data then have the same mark, and the mark stays within the leader's backlog.
pub const MARK_INTERVAL: u64 = 256;

const INTEGRITY: u8 = 0b111;
const RESUMABLE: u8 = 1 << 3;
const UNLOGGED: u8 = 1 << 4;
const REWOUND: u8 = 1 << 5;

/// The state of this node's replica of one partition.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Mark {
    /// The last applied entry, not counting later entries that changed nothing.
    pub position: Position,
    pub integrity: Integrity,
    /// The data is exactly the stream up to `position`, so replication can continue from there.
    pub resumable: bool,
    /// Some of the data is in stores without a WAL.
    pub unlogged: bool,
    /// The node was started with `--recover-to`, and no leader has checked the replica since.
    pub rewound: bool,
}

impl From<Mark> for Note {
    fn from(mark: Mark) -> Self {
        let flag = |is_set: bool, flag: u8| if is_set { flag } else { 0 };
        let flags = mark.integrity as u8
            | flag(mark.resumable, RESUMABLE)
            | flag(mark.unlogged, UNLOGGED)
            | flag(mark.rewound, REWOUND);
        Self { era: mark.position.era, index: mark.position.index, flags }
    }
}

impl From<Note> for Mark {
    fn from(Note { era, index, flags }: Note) -> Self {
        Self {
            position: Position { era, index },
            integrity: Integrity::ALL.get(usize::from(flags & INTEGRITY)).copied().unwrap_or_default(),
            resumable: flags & RESUMABLE != 0,
            unlogged: flags & UNLOGGED != 0,
            rewound: flags & REWOUND != 0,
        }
    }
}

/// One partition's mark, in memory and on disk.
#[derive(Debug)]
pub struct Slot {
    partition: Partition,
    /// The state in memory.
    pub mark: Mark,
    /// The state on disk. It lags for stores that have only snapshots.
    saved: Mark,
    /// The latest entries in the WAL, until the partition's stream takes them.
    pub backlog: Option<Backlog>,
    /// The replica has been in sync since the node started.
    pub was_in_sync: bool,
    /// Since the node started, the replica has won an election in which no write seemed to be lost.
    pub was_elected_complete: bool,
}

impl Slot {
    /// Records an entry, and adds the mark to its WAL record, which must be appended before the slot is unlocked.
    pub fn add_to(&mut self, record: &mut Vec<u8>, position: Position, is_unlogged: bool) {
        self.mark.position = position;
        self.mark.unlogged |= is_unlogged;
        self.saved = self.mark;
        self.add_saved_to(record, 0);
    }

    fn add_saved_to(&self, record: &mut Vec<u8>, now: u64) {
        position::push(record, now, (self.partition.group.id(), self.partition.number), self.saved.into());
    }

    /// Records an entry that has no WAL record. `is_unlogged` is whether it changed a store without a WAL.
    pub fn skip(&mut self, registry: &Registry, position: Position, is_unlogged: bool) {
        let is_milestone =
            position.era != self.mark.position.era || position.index.is_multiple_of(MARK_INTERVAL);
        let is_first_unlogged = is_unlogged && !self.mark.unlogged;
        if is_milestone || is_unlogged {
            self.mark.position = position;
            self.mark.unlogged |= is_unlogged;
        }
        if is_milestone || is_first_unlogged {
            self.save(registry);
        }
    }

    /// Appends the mark to the WAL, if the partition has a store that uses it. Returns the record and its fsync policy.
    pub fn save(&mut self, registry: &Registry) -> Option<(Sequence, Fsync)> {
        let handling = strongest_promise(registry, self.partition.group)?;
        self.saved = self.mark;
        Some((self.append(registry.recorder()?, handling), handling.1.fsync))
    }

    /// Records that the replica has every acknowledged write, as far as its persistence settings preserve them.
    pub fn confirm(&mut self, registry: &Registry) {
        for mark in [&mut self.mark, &mut self.saved] {
            (mark.integrity, mark.rewound) = (Integrity::Complete, false);
        }
        if self.save(registry).is_none()
            && let Some(recorder) = registry.recorder()
        {
            self.append(recorder, (0, WITHOUT_STORE));
        }
    }

    fn append(&self, recorder: &dyn Recorder, (store, wal_policy): (usize, WalPolicy)) -> Sequence {
        let mut record = Vec::new();
        self.add_saved_to(&mut record, unix_millis());
        recorder.append(&record, store, wal_policy)
    }
}

/// The policy for a record that belongs to no store with a WAL.
const WITHOUT_STORE: WalPolicy = WalPolicy { fsync: Fsync::Periodic, compression: Compression::None };

/// The index and WAL policy of the store in a placement group that syncs its WAL records soonest.
fn strongest_promise(registry: &Registry, group: PlacementGroup) -> Option<(usize, WalPolicy)> {
    let stores = registry.all().filter(|store| store.group() == group);
    let promises = stores.filter_map(|store| Some((store.index(), store.wal_policy()?)));
    promises
        .reduce(|best, next| if best.1.fsync.stronger(next.1.fsync) == best.1.fsync { best } else { next })
}

/// The marks of all partitions.
#[derive(Debug)]
pub struct Positions {
    node: u32,
    partitions: u16,
    /// By group ID; allocated on first use.
    slots: [OnceLock<Box<[Mutex<Slot>]>>; PlacementGroup::COUNT],
    /// The marks that each group's slots start with.
    initial: Mutex<[Mark; PlacementGroup::COUNT]>,
    is_loaded: AtomicBool,
    /// The node was started with a `--recover-to` that is older than its files.
    is_past_target: AtomicBool,
    /// The data is older than the cluster has recorded.
    is_rolled_back: AtomicBool,
    /// The files were written in another directory.
    is_moved: AtomicBool,
    /// The groups that had a persistent store before the node started, if they are known.
    persistent_groups: OnceLock<Vec<PlacementGroup>>,
}

impl Positions {
    /// `partitions` is the number of partitions in each sharded group.
    pub fn new(node: u32, partitions: usize) -> Self {
        Self {
            node,
            partitions: u16::try_from(partitions).unwrap_or(position::OTHERS),
            slots: [const { OnceLock::new() }; PlacementGroup::COUNT],
            initial: Mutex::new([Mark::default(); PlacementGroup::COUNT]),
            is_loaded: AtomicBool::new(false),
            is_past_target: AtomicBool::new(false),
            is_rolled_back: AtomicBool::new(false),
            is_moved: AtomicBool::new(false),
            persistent_groups: OnceLock::new(),
        }
    }

    pub fn node(&self) -> u32 {
        self.node
    }

    /// Ends the phase in which marks can be loaded from disk. Returns true only on the first call.
    pub fn end_loading(&self) -> bool {
        !self.is_loaded.swap(true, AcqRel)
    }

    pub fn note_past_target(&self) {
        self.is_past_target.store(true, Relaxed);
    }

    /// Whether a replica still has writes that the operator has asked to undo.
    pub fn is_past_target(&self, partition: Partition) -> bool {
        self.is_past_target.load(Relaxed)
            && self.lock(partition).is_some_and(|slot| !slot.was_in_sync && !slot.mark.rewound)
    }

    pub fn note_moved(&self) {
        self.is_moved.store(true, Relaxed);
    }

    /// Whether a replica came from another directory, and no leader has checked it since.
    pub fn is_moved(&self, partition: Partition) -> bool {
        self.is_moved.load(Relaxed) && self.lock(partition).is_some_and(|slot| !slot.was_in_sync)
    }

    /// Records that the data was rolled back to an older state. Replicas keep their integrity if they are in
    /// `unaffected` or have been in sync since the node started.
    pub(crate) fn note_rollback(&self, unaffected: &[Partition]) {
        self.is_rolled_back.store(true, Relaxed);
        unaffected.iter().for_each(|partition| drop(self.lock(*partition)));
        let doubt = |mark: &mut Mark| mark.integrity = mark.integrity.min(Integrity::Restored);
        self.initial.lock().iter_mut().for_each(doubt);
        for mut slot in self.allocated().map(Mutex::lock) {
            if !slot.was_in_sync && !unaffected.contains(&slot.partition) {
                doubt(&mut slot.mark);
                doubt(&mut slot.saved);
            }
        }
    }

    pub(crate) fn is_rolled_back(&self) -> bool {
        self.is_rolled_back.load(Relaxed)
    }

    pub fn note_persistent_groups(&self, groups: &[PlacementGroup]) {
        self.persistent_groups.get_or_init(|| groups.to_vec());
    }

    /// Whether this node has never acknowledged a persistent write to a partition, so that it cannot have lost one.
    pub fn is_unused(&self, partition: Partition) -> bool {
        self.persistent_groups.get().is_some_and(|groups| !groups.contains(&partition.group))
            && !self.is_rolled_back()
            && self.lock(partition).is_some_and(|slot| !slot.was_in_sync)
    }

    /// Sets the marks of a group from disk.
    pub fn load(&self, group: PlacementGroup, others: Mark, marks: impl Iterator<Item = (u16, Mark)>) {
        self.initial.lock()[usize::from(group.id())] = others;
        for (number, mark) in marks {
            if let Some(mut slot) = self.lock(Partition { group, number }) {
                (slot.mark, slot.saved) = (mark, mark);
            }
        }
    }

    /// Locks the slot of a partition.
    pub fn lock(&self, Partition { group, number }: Partition) -> Option<MutexGuard<'_, Slot>> {
        let slots = match self.slots[usize::from(group.id())].get() {
            Some(slots) => slots,
            None => self.allocate(group),
        };
        slots.get(usize::from(number)).map(Mutex::lock)
    }

    #[cold]
    fn allocate(&self, group: PlacementGroup) -> &[Mutex<Slot>] {
        // Held so that a checkpoint either includes the new slots or is appended before their records.
        let initial = self.initial.lock();
        let at = usize::from(group.id());
        let (mark, count) = (initial[at], if group.is_sharded() { self.partitions } else { 1 });
        let slot = |number| Slot {
            partition: Partition { group, number },
            mark,
            saved: mark,
            backlog: None,
            was_in_sync: false,
            was_elected_complete: false,
        };
        self.slots[at].get_or_init(|| (0..count).map(slot).map(Mutex::new).collect())
    }

    /// The mark of a partition.
    pub fn mark(&self, partition: Partition) -> Mark {
        self.lock(partition).map(|slot| slot.mark).unwrap_or_default()
    }

    fn allocated(&self) -> impl Iterator<Item = &Mutex<Slot>> {
        self.slots.iter().filter_map(OnceLock::get).flat_map(|slots| slots.iter())
    }

    /// The marks of all partitions that are in use.
    pub fn marks(&self) -> Vec<(Partition, Mark)> {
        self.allocated().map(Mutex::lock).map(|slot| (slot.partition, slot.mark)).collect()
    }

    /// Records that the partitions of a group have data that is not in the WAL.
    pub fn note_unlogged(&self, group: PlacementGroup) {
        for mut slot in self.allocated().map(Mutex::lock).filter(|slot| slot.partition.group == group) {
            slot.mark.unlogged = true;
        }
    }

    /// Appends all marks as one record, so that older WAL segments can be removed.
    ///
    /// For a partition without a WAL, the position on disk is that of its last snapshot. `snapshotted` has the marks at
    /// which new snapshots were taken.
    pub fn checkpoint(
        &self,
        registry: &Registry,
        recorder: &dyn Recorder,
        snapshotted: &[(Partition, Mark)],
    ) {
        let logged: Vec<_> =
            registry.all().filter(|store| store.wal_policy().is_some()).map(Store::group).collect();
        let initial = self.initial.lock();
        let mut slots: Vec<_> = self.allocated().map(Mutex::lock).collect();
        let mut record = Vec::new();
        position::push_checkpoint(&mut record, unix_millis(), self.node);
        for group in PlacementGroup::all() {
            let mark = initial[usize::from(group.id())];
            // An unsharded group without a note counts as missing.
            if group.is_sharded() || mark.integrity != Integrity::Missing {
                position::push(&mut record, 0, (group.id(), position::OTHERS), mark.into());
            }
        }
        for slot in &mut slots {
            if logged.contains(&slot.partition.group) {
                slot.saved = slot.mark;
            } else if let Ok(at) =
                snapshotted.binary_search_by_key(&slot.partition, |(partition, _)| *partition)
            {
                slot.saved = Mark { unlogged: true, ..snapshotted[at].1 };
            }
            slot.add_saved_to(&mut record, 0);
        }
        recorder.append(&record, 0, WITHOUT_STORE);
    }
}
