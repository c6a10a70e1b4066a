//! The large values of a slot range, which are frozen under the shard's lock and then sent in parts.

use std::collections::VecDeque;

use hypercache_data::keyspace::capture::{Captured, LARGE_BYTES};
use hypercache_data::keyspace::entry::Entry;
use hypercache_data::keyspace::shard::Shard;
use hypercache_persistence_files::snapshot::large::RestoreCommands;
use hypercache_store::Store;
use hypercache_store::clock::unix_millis;

use crate::resharding::range::push;

/// A batch takes no more parts once it has this size.
const BATCH_BYTES: usize = 2 << 20;

/// The values that wait to be sent.
#[derive(Debug, Default)]
pub struct LargeValues {
    found: Vec<Captured<Entry>>,
    frozen: VecDeque<RestoreCommands>,
}

impl LargeValues {
    /// Takes an entry if it is large. `freeze` must follow under the same lock.
    pub fn take(&mut self, shard: &Shard, entry: &Entry) -> bool {
        let is_taken = entry.footprint() >= LARGE_BYTES;
        if is_taken {
            let lifetime = shard
                .sessions()
                .map(|sessions| sessions.lifetime(sessions.of_key(entry.key())).unwrap_or_default());
            self.found.push(Captured { entry, lifetime, frequency: None }.header());
        }
        is_taken
    }

    /// Freezes the entries that were taken. Returns their size.
    pub fn freeze(&mut self, store: &Store, shard: &mut Shard) -> usize {
        let mut bytes = 0;
        for header in self.found.drain(..) {
            let hash = store.keyspace().hashed(header.entry.key()).hash;
            let entry = shard.freeze(hash, header).expect("the key was found under the same lock");
            bytes += entry.bytes;
            self.frozen.push_back(RestoreCommands::new(entry, shard.time(unix_millis())));
        }
        bytes
    }

    /// Drops the waiting version of a key, which would otherwise overwrite the newer one that is being collected.
    pub fn forget(&mut self, key: &[u8]) {
        self.frozen.retain(|commands| commands.entry().header.entry.key() != key);
    }

    /// Whether everything has been added to a batch.
    pub fn is_empty(&self) -> bool {
        self.frozen.is_empty()
    }

    /// Adds parts to a batch until it is full.
    pub fn fill(&mut self, record: &mut Vec<u8>) {
        while record.len() < BATCH_BYTES
            && let Some(commands) = self.frozen.front_mut()
        {
            if commands.push_next(record) {
                continue;
            }
            let header = &commands.entry().header;
            if header.lifetime.is_some_and(|lifetime| lifetime.ttl == 0) {
                push(record, &[b"PERSIST", header.entry.key()]);
            }
            self.frozen.pop_front();
        }
    }
}
