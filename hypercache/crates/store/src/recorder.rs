//! Who keeps changes on disk, as stores see it.

use std::fmt::Debug;
use std::sync::atomic::AtomicU8;
use std::sync::atomic::Ordering::Relaxed;

use hypercache_config as config;
use hypercache_config::Compression;
use hypercache_config::Fsync;
use hypercache_config::Persistence;
use hypercache_data::keyspace::entry::UnixMillis;

use crate::Store;

/// The number of a record: the first is 1. 0: none.
pub type Sequence = u64;

/// What a store promises of each of its changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Promise {
    /// When a change is on disk.
    pub fsync: Fsync,
    /// How its record is packed.
    pub compression: Compression,
}

impl Promise {
    /// What holds for a record with changes to two stores.
    #[must_use]
    pub fn and(self, other: Self) -> Self {
        let compression =
            if self.compression == Compression::None { other.compression } else { self.compression };
        Self { fsync: self.fsync.stronger(other.fsync), compression }
    }
}

/// Keeps changes, so that they can be made again. Called while the shards of the changed keys are locked: the order of
/// records is the order of changes.
pub trait Recorder: Debug + Send + Sync {
    /// Takes in a record of requests that have changed a store, whose index is told, and maybe others; its number.
    fn keep(&self, record: &[u8], store: usize, promise: Promise) -> Sequence;

    /// Takes in that a key has left a store beside commands, in a way that its deadline alone does not tell: it was evicted,
    /// or went with its session.
    fn keep_departure(&self, store: &Store, key: &[u8], now: UnixMillis);

    /// Notes on disk that two stores show each other's keys from now on; all their shards are locked. An error, in words, where
    /// that cannot be noted: then they must not.
    fn exchange(&self, left: &Store, right: &Store) -> Result<(), String>;

    /// Records on disk, atomically, that `store` has the files of `shadow` and these rules, and that `shadow` no longer exists.
    /// All their shards are locked.
    fn replace(&self, store: &Store, shadow: &Store, rules: &config::Store) -> Result<(), String>;

    /// Notes on disk a store that is about to be made, or to have other rules. An error, in words, where that cannot be noted.
    fn adopt(&self, store: &Store, rules: &config::Store) -> Result<(), String>;

    /// Notes on disk that a store is about to be dropped. An error, in words, where that cannot be noted.
    fn forget(&self, store: &Store) -> Result<(), String>;
}

/// A promise in one byte, so that whoever changes a store learns in one load that nothing is to be kept.
#[derive(Debug, Default)]
pub(super) struct Told(AtomicU8);

const LOGS: u8 = 1;
const FSYNC: [Fsync; 3] = [Fsync::Never, Fsync::Periodic, Fsync::Always];
const COMPRESSION: [Compression; 3] = [Compression::None, Compression::Lz4, Compression::Zstd];

impl Told {
    pub(super) fn set(&self, persistence: &Persistence) {
        let place = |found: Option<usize>| u8::try_from(found.unwrap_or(0)).unwrap_or(0);
        let fsync = place(FSYNC.iter().position(|fsync| *fsync == persistence.fsync));
        let compression = place(COMPRESSION.iter().position(|one| *one == persistence.compression));
        self.0.store(u8::from(persistence.mode.logs()) | fsync << 1 | compression << 3, Relaxed);
    }

    #[inline]
    pub(super) fn promise(&self) -> Option<Promise> {
        let told = self.0.load(Relaxed);
        if told & LOGS == 0 {
            return None;
        }
        Some(Promise {
            fsync: FSYNC[usize::from(told >> 1 & 3).min(2)],
            compression: COMPRESSION[usize::from(told >> 3 & 3).min(2)],
        })
    }
}

#[cfg(test)]
mod tests {
    use hypercache_config::PersistenceMode;

    use super::*;

    #[test]
    fn a_promise_is_told_as_it_was_given() {
        let told = Told::default();
        assert_eq!(told.promise(), None);
        for fsync in FSYNC {
            for compression in COMPRESSION {
                let mut persistence = Persistence { fsync, compression, ..Persistence::default() };
                persistence.mode = PersistenceMode::AofOnly;
                told.set(&persistence);
                assert_eq!(told.promise(), Some(Promise { fsync, compression }));
                persistence.mode = PersistenceMode::SnapshotOnly;
                told.set(&persistence);
                assert_eq!(told.promise(), None);
            }
        }
    }

    #[test]
    fn of_two_promises_the_stronger_holds() {
        let promise = |fsync, compression| Promise { fsync, compression };
        let weak = promise(Fsync::Never, Compression::Zstd);
        let strong = promise(Fsync::Always, Compression::None);
        assert_eq!(weak.and(strong), promise(Fsync::Always, Compression::Zstd));
        assert_eq!(strong.and(weak), weak.and(strong));
    }
}
