//! Tracks the clients blocked on keys, and which of those keys have changed.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;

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
    /// Identifies the set, so that the waiters that share it are visited once.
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

/// Waiters, sorted by key hash, line and age.
type Lines<V> = BTreeMap<(u64, Ticket), V>;

/// The first waiter of a key that sorts after `ticket`.
fn after<V>(lines: &Lines<V>, hash: u64, ticket: Ticket) -> Option<(Ticket, &V)> {
    let ((of, next), value) = lines.range((Excluded((hash, ticket)), Unbounded)).next()?;
    (*of == hash).then_some((*next, value))
}

/// The oldest waiter of each line of a key.
fn heads<V>(lines: &Lines<V>, hash: u64) -> impl Iterator<Item = (Ticket, &V)> {
    let next_line = move |(head, _): &(Ticket, &V)| after(lines, hash, Ticket { id: u64::MAX, ..*head });
    std::iter::successors(after(lines, hash, Ticket::default()), next_line)
}

/// A shard's blocked clients, by key hash. A hash collision causes a spurious wakeup: the waiter checks its key and
/// continues to wait.
#[derive(Debug, Default)]
pub struct Waits {
    queues: Lines<()>,
    /// The waiters that touch several keys, with one line per key set.
    sets: Lines<KeySet>,
    /// The awaited keys that have changed and whose waiters were not served yet.
    pub changed: BTreeSet<u64>,
}

impl Waits {
    /// Queues a waiter, whose ID must not be 0, for the key of this hash.
    pub fn add(&mut self, hash: u64, ticket: Ticket, touched: Option<&KeySet>) {
        self.queues.insert((hash, ticket), ());
        self.sets.extend(touched.map(|set| ((hash, Ticket { line: set.digest, ..ticket }), set.clone())));
    }

    /// Undoes `add`.
    pub fn remove(&mut self, hash: u64, ticket: Ticket, touched: Option<&KeySet>) {
        self.queues.remove(&(hash, ticket));
        if let Some(set) = touched {
            self.sets.remove(&(hash, Ticket { line: set.digest, ..ticket }));
        }
    }

    /// Whether no client is blocked.
    pub fn is_empty(&self) -> bool {
        self.queues.is_empty()
    }

    /// Counts a key's waiters.
    pub fn count(&self, hash: u64) -> usize {
        self.queues.range((hash, Ticket::default())..).take_while(|((of, _), ())| *of == hash).count()
    }

    /// Whether any waiter touches more than one key.
    pub fn has_sets(&self) -> bool {
        !self.sets.is_empty()
    }

    /// The distinct key sets of a key's waiters.
    pub fn sets(&self, hash: u64) -> impl Iterator<Item = &KeySet> {
        heads(&self.sets, hash).map(|(_, set)| set)
    }

    /// The oldest waiter of each line of a key.
    pub fn heads(&self, hash: u64) -> impl Iterator<Item = Ticket> {
        heads(&self.queues, hash).map(|(head, ())| head)
    }

    /// The waiter behind `ticket` in its line.
    pub fn next(&self, hash: u64, ticket: Ticket) -> Option<Ticket> {
        after(&self.queues, hash, ticket).map(|(next, ())| next).filter(|next| next.line == ticket.line)
    }

    /// Records a change to a key. Nearly free if no client is blocked.
    #[inline(always)]
    pub fn note(&mut self, hash: u64) {
        if !self.queues.is_empty() {
            self.note_if_awaited(hash);
        }
    }

    #[inline(never)]
    fn note_if_awaited(&mut self, hash: u64) {
        if after(&self.queues, hash, Ticket::default()).is_some() {
            self.changed.insert(hash);
        }
    }

    /// Records a change to every awaited key that `affected` selects.
    pub fn note_all(&mut self, affected: impl Fn(u64) -> bool) {
        self.changed.extend(self.queues.keys().map(|(hash, _)| *hash).filter(|hash| affected(*hash)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn queues_match_a_model() {
        let (mut waits, mut model, mut seed) = (Waits::default(), BTreeSet::new(), 1);
        let set_of = |ticket: Ticket| KeySet::new(Arc::from([7, ticket.id % 3]));
        for _ in 0..5000 {
            let mut draw = |below: u64| split_mix::next(&mut seed) % below;
            let (hash, id) = (draw(3), 1 + draw(8));
            let ticket = Ticket { line: id % 4, id };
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
            assert_eq!(waits.changed.pop_first(), queue.first().map(|_| hash));
        }
    }
}
