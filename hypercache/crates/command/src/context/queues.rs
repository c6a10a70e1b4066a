//! Reports the use of possible queues and locks to their store.

use hypercache_data::value::DataType;
pub use hypercache_diagnosis_workload::queues::Event as QueueEvent;

use crate::Context;

/// A pop is attributed to this many of its keys.
const KEYS_MAX: usize = 64;

impl Context<'_> {
    /// Counts what a write did with a list, a sorted set or a stream.
    pub fn note_queue<C: DataType>(&self, key: &[u8], event: QueueEvent<'_>) {
        if self.is_client_write() {
            let (hashed, _) = self.locate(self.store.index(), key);
            self.store.queues.note(hashed, (C::NAMES[0], event), self.author.as_ref(), self.stamp.now);
        }
    }

    /// Counts an attempt to pop from each of these keys, including those that an earlier key takes precedence
    /// over.
    pub fn note_queues<'k, C: DataType>(&self, keys: impl Iterator<Item = &'k [u8]>, event: QueueEvent<'_>) {
        keys.take(KEYS_MAX).for_each(|key| self.note_queue::<C>(key, event));
    }

    /// Counts a range read, if the key is tracked.
    pub fn note_range_read(&self, key: &[u8], event: QueueEvent<'_>) {
        let (hashed, _) = self.locate(self.store.index(), key);
        self.store.queues.update(hashed.hash, |activity| activity.note(event, None, self.stamp.now));
    }

    /// Counts an `XREAD`. The engine completes this, because a read does not know its client.
    pub fn note_followed(&mut self, key: &[u8], entries: usize) {
        let (hashed, _) = self.locate(self.store.index(), key);
        self.aside().followed.push((hashed.hash, entries));
    }

    /// Counts an attempt to create a key that must not exist.
    #[inline(never)]
    pub fn note_lock(&self, key: &[u8], is_acquired: bool) {
        if self.is_client_write() {
            let (hashed, _) = self.locate(self.store.index(), key);
            let event = if is_acquired { QueueEvent::Acquired } else { QueueEvent::Refused };
            self.store.locks.note(hashed, ("string", event), self.author.as_ref(), self.stamp.now);
        }
    }

    /// WAL replay and replicas have no author.
    fn is_client_write(&self) -> bool {
        self.author.is_some() && !self.is_from_primary
    }
}
