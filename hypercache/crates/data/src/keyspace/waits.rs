//! Tracks the clients blocked on keys, and which of those keys have changed.

use std::collections::BTreeSet;

use hashbrown::HashMap;
use hypercache_base::budget::tables::is_sparse;

/// A shard's blocked clients, by key hash. Waiter IDs increase over time, so ID order is FIFO order. A hash
/// collision causes a spurious wakeup: the waiter checks its key and continues to wait.
#[derive(Debug, Default)]
pub struct Waits {
    by_hash: HashMap<u64, BTreeSet<u64>>,
    changed: Vec<u64>,
}

impl Waits {
    /// `waiter` waits for the key of this hash.
    pub fn add(&mut self, hash: u64, waiter: u64) {
        self.by_hash.entry(hash).or_default().insert(waiter);
    }

    /// `waiter` no longer waits for the key of this hash.
    pub fn remove(&mut self, hash: u64, waiter: u64) {
        if let Some(queue) = self.by_hash.get_mut(&hash) {
            queue.remove(&waiter);
            if queue.is_empty() {
                self.by_hash.remove(&hash);
                if is_sparse(self.by_hash.len(), self.by_hash.capacity()) {
                    self.by_hash.shrink_to_fit();
                }
            }
        }
    }

    /// Whether no client is blocked.
    pub fn is_empty(&self) -> bool {
        self.by_hash.is_empty()
    }

    /// A key's waiters, oldest first.
    pub fn queue(&self, hash: u64) -> impl Iterator<Item = u64> {
        self.by_hash.get(&hash).into_iter().flatten().copied()
    }

    /// The next waiter for a key after the ID `after`.
    pub fn next(&self, hash: u64, after: u64) -> Option<u64> {
        self.by_hash.get(&hash)?.range(after + 1..).next().copied()
    }

    /// Records a change to a key. Nearly free if no client is blocked.
    #[inline(always)]
    pub fn note(&mut self, hash: u64) {
        if !self.by_hash.is_empty() {
            self.note_if_awaited(hash);
        }
    }

    #[inline(never)]
    fn note_if_awaited(&mut self, hash: u64) {
        if self.by_hash.contains_key(&hash) && !self.changed.contains(&hash) {
            self.changed.push(hash);
        }
    }

    /// Records a change to every awaited key that `affected` selects.
    pub fn note_all(&mut self, affected: impl Fn(u64) -> bool) {
        let waited: Vec<u64> = self.by_hash.keys().copied().filter(|hash| affected(*hash)).collect();
        waited.into_iter().for_each(|hash| self.note(hash));
    }

    /// The keys that have changed and were not taken yet.
    pub fn changed(&self) -> &[u64] {
        &self.changed
    }

    /// Takes the changed keys, in the order of their first change.
    pub fn take_changed(&mut self) -> Vec<u64> {
        std::mem::take(&mut self.changed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_queue_is_in_order_and_only_awaited_keys_are_noted() {
        let mut waits = Waits::default();
        waits.note(1);
        assert!(waits.take_changed().is_empty());
        waits.add(1, 8);
        waits.add(1, 3);
        waits.add(2, 5);
        for hash in [2, 1, 2, 9] {
            waits.note(hash);
        }
        assert_eq!(waits.changed(), [2, 1]);
        assert_eq!((waits.queue(1).collect::<Vec<_>>(), waits.take_changed()), (vec![3, 8], vec![2, 1]));
        assert_eq!((waits.next(1, 0), waits.next(1, 3), waits.next(1, 8)), (Some(3), Some(8), None));
        waits.remove(1, 3);
        waits.remove(1, 3);
        waits.remove(2, 5);
        assert_eq!((waits.queue(1).collect::<Vec<_>>(), waits.queue(2).count()), (vec![8], 0));
        waits.note_all(|hash| hash == 1);
        assert_eq!(waits.take_changed(), [1]);
    }
}
