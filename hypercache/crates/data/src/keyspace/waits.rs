//! Tracks the clients blocked on keys, and which of those keys have changed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hashbrown::HashMap;
use hypercache_base::budget::tables::is_sparse;

use crate::value::split_mix;

/// A waiter's position in a queue. IDs increase over time, so their order is FIFO order.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Ticket {
    /// The waiters of one line want the same from a key. If the first stays blocked, so do the others.
    pub line: u64,
    /// The waiter's ID.
    pub id: u64,
}

/// The hashes of all keys that a waiter's command touches, if there are several.
#[derive(Debug, Clone)]
pub struct KeySet {
    /// Identifies the set, so that the waiters that share it are counted together.
    pub digest: u64,
    /// The hashes, in argument order.
    pub hashes: Arc<[u64]>,
}

impl KeySet {
    /// The set of these key hashes.
    pub fn new(hashes: Arc<[u64]>) -> Self {
        Self { digest: hashes.iter().fold(0, |digest, hash| split_mix::next(&mut (digest ^ hash))), hashes }
    }
}

#[derive(Debug, Default)]
struct Queue {
    len: usize,
    is_changed: bool,
}

/// A shard's blocked clients, by key hash. A hash collision causes a spurious wakeup: the waiter checks its key and
/// continues to wait.
#[derive(Debug, Default)]
pub struct Waits {
    by_hash: HashMap<u64, Queue>,
    tickets: BTreeSet<(u64, Ticket)>,
    /// The distinct key sets of each key's waiters, by hash and digest, each with its number of waiters.
    sets: BTreeMap<(u64, u64), (KeySet, usize)>,
    changed: Vec<u64>,
}

impl Waits {
    /// Queues a waiter for the key of this hash, unless it is queued already.
    pub fn add(&mut self, hash: u64, ticket: Ticket, touched: Option<&KeySet>) {
        if !self.tickets.insert((hash, ticket)) {
            return;
        }
        self.by_hash.entry(hash).or_default().len += 1;
        if let Some(set) = touched {
            self.sets.entry((hash, set.digest)).or_insert_with(|| (set.clone(), 0)).1 += 1;
        }
    }

    /// Undoes `add`, unless that was done already.
    pub fn remove(&mut self, hash: u64, ticket: Ticket, touched: Option<&KeySet>) {
        let Some(queue) = self.by_hash.get_mut(&hash).filter(|_| self.tickets.remove(&(hash, ticket))) else {
            return;
        };
        queue.len -= 1;
        if queue.len == 0 {
            self.by_hash.remove(&hash);
            if is_sparse(self.by_hash.len(), self.by_hash.capacity()) {
                self.by_hash.shrink_to_fit();
            }
        }
        if let Some(set) = touched
            && let Some((_, waiters)) = self.sets.get_mut(&(hash, set.digest))
        {
            *waiters -= 1;
            if *waiters == 0 {
                self.sets.remove(&(hash, set.digest));
            }
        }
    }

    /// Whether no client is blocked.
    pub fn is_empty(&self) -> bool {
        self.by_hash.is_empty()
    }

    /// The number of a key's waiters.
    pub fn count(&self, hash: u64) -> usize {
        self.by_hash.get(&hash).map_or(0, |queue| queue.len)
    }

    /// Whether any waiter touches more than one key.
    pub fn has_sets(&self) -> bool {
        !self.sets.is_empty()
    }

    /// The distinct key sets of a key's waiters.
    pub fn sets(&self, hash: u64) -> impl Iterator<Item = &KeySet> {
        self.sets.range((hash, 0)..=(hash, u64::MAX)).map(|(_, (set, _))| set)
    }

    /// The oldest waiter of each line of a key.
    pub fn heads(&self, hash: u64) -> impl Iterator<Item = Ticket> {
        let next_line = move |head: &Ticket| self.after(hash, Ticket { id: u64::MAX, ..*head });
        std::iter::successors(self.after(hash, Ticket::default()), next_line)
    }

    /// The waiter behind `ticket` in its line.
    pub fn next(&self, hash: u64, ticket: Ticket) -> Option<Ticket> {
        self.after(hash, ticket).filter(|next| next.line == ticket.line)
    }

    fn after(&self, hash: u64, ticket: Ticket) -> Option<Ticket> {
        let (of, next) = self.tickets.range((hash, ticket)..).find(|found| **found != (hash, ticket))?;
        (*of == hash).then_some(*next)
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
        if self.by_hash.get_mut(&hash).is_some_and(|queue| !std::mem::replace(&mut queue.is_changed, true)) {
            self.changed.push(hash);
        }
    }

    /// Records a change to every awaited key that `affected` selects.
    pub fn note_all(&mut self, affected: impl Fn(u64) -> bool) {
        let waited: Vec<u64> = self.by_hash.keys().copied().filter(|hash| affected(*hash)).collect();
        waited.into_iter().for_each(|hash| self.note(hash));
    }

    /// The keys that have changed and were not taken yet, in the order of their first change.
    pub fn changed(&self) -> &[u64] {
        &self.changed
    }

    /// Passes the changed keys, except for the first `from`, to `take`, and forgets their changes.
    #[inline]
    pub fn take_changed(&mut self, from: usize, mut take: impl FnMut(u64)) {
        if self.changed.len() <= from {
            return;
        }
        for hash in self.changed.drain(from..) {
            if let Some(queue) = self.by_hash.get_mut(&hash) {
                queue.is_changed = false;
            }
            take(hash);
        }
        self.changed.shrink_to(4);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn queues_match_a_model() {
        let (mut waits, mut model, mut changed) = (Waits::default(), BTreeSet::new(), Vec::new());
        let set_of = |ticket: Ticket| KeySet::new(Arc::from([7, ticket.id % 3]));
        let mut seed = 1;
        for _ in 0..5000 {
            let mut draw = |below: u64| split_mix::next(&mut seed) % below;
            let (hash, ticket) = (draw(3), Ticket { line: draw(3), id: 1 + draw(4) });
            if draw(2) == 0 {
                waits.add(hash, ticket, Some(&set_of(ticket)));
                model.insert((hash, ticket));
            } else {
                waits.remove(hash, ticket, Some(&set_of(ticket)));
                model.remove(&(hash, ticket));
            }
            let queue: Vec<_> = model.iter().filter(|(of, _)| *of == hash).map(|(_, it)| *it).collect();
            let line = |head| std::iter::successors(Some(head), |ticket| waits.next(hash, *ticket));
            assert_eq!(waits.heads(hash).flat_map(line).collect::<Vec<_>>(), queue);
            assert_eq!(waits.count(hash), queue.len());
            let digests: BTreeSet<_> = queue.iter().map(|ticket| set_of(*ticket).digest).collect();
            assert!(waits.sets(hash).map(|set| set.digest).eq(digests));

            waits.note(hash);
            waits.note_all(|noted| noted == hash);
            waits.take_changed(0, |hash| changed.push(hash));
            assert!(changed.drain(..).eq(queue.first().map(|_| hash)));
        }
    }
}
