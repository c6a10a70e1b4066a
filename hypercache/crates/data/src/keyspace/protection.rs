//! The sizes of the protected and the unprotected keys, which are readable without a lock.

use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicBool, AtomicUsize};

use crate::keyspace::shard::protection::Protected;
use crate::keyspace::{Census, Keyspace};

/// A shard's sizes as of its last unlock. The protected and the unprotected sizes are stored separately. If a reader
/// derived one from the other, the removal of a protected key could briefly hide the unprotected keys.
#[derive(Debug, Default)]
pub(super) struct Published {
    has_prefixes: AtomicBool,
    /// The fields of `Protected`.
    protected: [AtomicUsize; 4],
    /// The same figures for the unprotected keys, followed by their share of the table's bytes.
    unprotected: [AtomicUsize; 5],
}

impl Published {
    /// Publishes the protected and the unprotected sizes. `None` means that the shard has no protected prefixes.
    pub(super) fn store(&self, sizes: Option<(Protected, Census)>) {
        if let Some((it, rest)) = sizes {
            let of_rest = [rest.keys, rest.expiring, rest.bytes, rest.expiring_bytes, rest.table_bytes];
            let values = [it.keys, it.expiring, it.bytes, it.expiring_bytes].into_iter().chain(of_rest);
            let cells = self.protected.iter().chain(&self.unprotected);
            cells.zip(values).for_each(|(cell, value)| cell.store(value, Relaxed));
        }
        self.has_prefixes.store(sizes.is_some(), Release);
    }
}

impl Keyspace {
    /// The keys that have a protected prefix.
    pub fn protected(&self) -> Protected {
        let mut sum = Protected::default();
        for slot in self.shards.iter().filter(|slot| slot.sizes.protection.has_prefixes.load(Acquire)) {
            let [keys, expiring, bytes, expiring_bytes] =
                slot.sizes.protection.protected.each_ref().map(|it| it.load(Relaxed));
            sum = Protected {
                keys: sum.keys + keys,
                expiring: sum.expiring + expiring,
                bytes: sum.bytes + bytes,
                expiring_bytes: sum.expiring_bytes + expiring_bytes,
            };
        }
        sum
    }

    /// As `census_of`, without the protected keys and their share of the table.
    #[inline]
    pub fn unprotected_of(&self, shard: usize) -> Census {
        let published = &self.shards[shard].sizes.protection;
        if !published.has_prefixes.load(Acquire) {
            return self.census_of(shard);
        }
        let [keys, expiring, bytes, expiring_bytes, table_bytes] =
            published.unprotected.each_ref().map(|it| it.load(Relaxed));
        Census { keys, expiring, bytes, expiring_bytes, table_bytes, ..Census::default() }
    }

    /// The bytes of the protected keys in a shard, with their share of the table.
    pub fn protected_bytes_of(&self, shard: usize) -> usize {
        if !self.shards[shard].sizes.protection.has_prefixes.load(Acquire) {
            return 0;
        }
        self.census_of(shard).total_bytes().saturating_sub(self.unprotected_of(shard).total_bytes())
    }
}
