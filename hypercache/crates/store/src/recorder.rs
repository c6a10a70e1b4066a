//! The interface through which stores persist their changes.

use std::fmt::Debug;
use std::sync::atomic::AtomicU8;
use std::sync::atomic::Ordering::Relaxed;

use hypercache_config as config;
use hypercache_config::{Compression, Fsync, Persistence};
use hypercache_data::keyspace::entry::UnixMillis;

use crate::Store;
use crate::indexes::StoredIndex;

/// A WAL record's sequence number. The first is 1, and 0 means none.
pub type Sequence = u64;

/// How a store's changes are written to the WAL.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WalPolicy {
    pub fsync: Fsync,
    pub compression: Compression,
}

impl WalPolicy {
    /// The policy for a record that changes two stores.
    #[must_use]
    pub fn and(self, other: Self) -> Self {
        let compression =
            if self.compression == Compression::None { other.compression } else { self.compression };
        Self { fsync: self.fsync.stronger(other.fsync), compression }
    }
}

/// Persists changes for replay. It is called while the shards of the changed keys are locked, so records are in
/// execution order.
pub trait Recorder: Debug + Send + Sync {
    /// Appends a record of requests that changed the store with index `store`, and possibly others.
    fn append(&self, record: &[u8], store: usize, wal_policy: WalPolicy) -> Sequence;

    /// Appends a deletion that replay cannot derive from the key's TTL: an eviction or the end of a session.
    fn record_departure(&self, store: &Store, key: &[u8], now: UnixMillis);

    /// Records on disk that two stores have swapped keys. All their shards are locked. On error, the caller must not
    /// swap them. In a transaction or a script, `record` is the next WAL record, without which recovery undoes the swap.
    fn exchange(&self, left: &Store, right: &Store, record: Option<&mut Vec<u8>>) -> Result<(), String>;

    /// Records on disk, atomically, that `store` has the files of `shadow` and these rules, and that `shadow` no longer exists.
    /// All their shards are locked.
    fn replace(&self, store: &Store, shadow: &Store, rules: &config::Store) -> Result<(), String>;

    /// Records on disk that a store is about to be created or altered.
    fn adopt(&self, store: &Store, rules: &config::Store) -> Result<(), String>;

    /// Records on disk that a store is about to have these search indexes, if the store is persistent.
    fn save_indexes(&self, store: &Store, indexes: &[StoredIndex]) -> Result<(), String>;

    /// Records on disk that a store is about to be dropped.
    fn forget(&self, store: &Store) -> Result<(), String>;
}

/// An `Option<WalPolicy>` packed into one byte, so that a write needs one load to learn that its store has no WAL.
#[derive(Debug, Default)]
pub(super) struct PackedWalPolicy(AtomicU8);

const LOGS: u8 = 1;

impl PackedWalPolicy {
    pub(super) fn set(&self, persistence: &Persistence) {
        let (fsync, compression) = (persistence.fsync as u8, persistence.compression as u8);
        self.0.store(u8::from(persistence.mode.logs()) | fsync << 1 | compression << 3, Relaxed);
    }

    #[inline]
    pub(super) fn wal_policy(&self) -> Option<WalPolicy> {
        let packed = self.0.load(Relaxed);
        if packed & LOGS == 0 {
            return None;
        }
        Some(WalPolicy {
            fsync: Fsync::ALL[usize::from(packed >> 1 & 3).min(2)],
            compression: Compression::ALL[usize::from(packed >> 3 & 3).min(2)],
        })
    }
}

#[cfg(test)]
mod tests {
    use hypercache_config::PersistenceMode;

    use super::*;

    #[test]
    fn a_wal_policy_survives_packing() {
        let packed = PackedWalPolicy::default();
        assert_eq!(packed.wal_policy(), None);
        for fsync in Fsync::ALL {
            for compression in Compression::ALL {
                let mut persistence = Persistence { fsync, compression, ..Persistence::default() };
                persistence.mode = PersistenceMode::AofOnly;
                packed.set(&persistence);
                assert_eq!(packed.wal_policy(), Some(WalPolicy { fsync, compression }));
                persistence.mode = PersistenceMode::SnapshotOnly;
                packed.set(&persistence);
                assert_eq!(packed.wal_policy(), None);
            }
        }
    }

    #[test]
    fn combined_policies_use_the_stronger_one() {
        let wal_policy = |fsync, compression| WalPolicy { fsync, compression };
        let weak = wal_policy(Fsync::Never, Compression::Zstd);
        let strong = wal_policy(Fsync::Always, Compression::None);
        assert_eq!(weak.and(strong), wal_policy(Fsync::Always, Compression::Zstd));
        assert_eq!(strong.and(weak), weak.and(strong));
    }
}
