//! The records by which `XADD IDMP` detects duplicates.
//!
//! A record maps a producer's request ID to the entry that it added, and expires relative to the time in that
//! entry's ID. Expired records are ignored immediately, and freed by later writes to the stream.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound;
use std::sync::Arc;

use smallvec::SmallVec;
use xxhash_rust::xxh3::{Xxh3Default, xxh3_128};

use crate::value::limits::Limits;
use crate::value::relocation::{Progress, Relocation};
use crate::value::stream::id::Id;
use crate::value::tree_size::tree_bytes;

type Name = Arc<[u8]>;

/// Bytes of a record without its request ID: its slots in a queue and a tree that are about half full, and the
/// reference counts.
pub(crate) const RECORD_BYTES: usize = 4 * size_of::<(Name, Id)>() + 2 * size_of::<usize>();
/// Bytes of a producer without its name and records: its slots in two trees, and the first node of its own tree.
pub(crate) const PRODUCER_BYTES: usize =
    2 * (size_of::<(Name, Producer)>() + size_of::<(u64, Name)>()) + 12 * size_of::<(Name, Id)>();
/// The most expired records that one write frees.
const EXPIRED_PER_WRITE: usize = 64;
/// Up to this size, copying a field and hashing it in one call is faster than streaming.
const SHORT_FIELD_BYTES: usize = 256;

/// How long and how many records a stream retains.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Retention {
    /// `IDMP-DURATION`.
    pub seconds: usize,
    /// `IDMP-MAXSIZE`, which applies to each producer.
    pub records: usize,
}

impl Retention {
    /// The retention of a stream whose encoding has none.
    pub const DEFAULT: Self = Self::of(&Limits::DEFAULT);
    /// The maximum of each setting. The minimum of each is 1.
    pub const MAX: Self = Self { seconds: 86_400, records: 10_000 };

    /// The retention of a new stream.
    pub const fn of(limits: &Limits) -> Self {
        Self { seconds: limits.stream_idmp_seconds, records: limits.stream_idmp_records }
    }

    /// Whether the record of an entry from the time `ms` is still valid.
    pub fn covers(self, ms: u64, now: u64) -> bool {
        now.saturating_sub(ms) < self.seconds as u64 * 1000
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Producer {
    /// The oldest first.
    queue: VecDeque<(Name, Id)>,
    by_request: BTreeMap<Name, Id>,
    bytes: usize,
}

impl Producer {
    fn oldest_ms(&self) -> Option<u64> {
        self.queue.front().map(|(_, id)| id.ms)
    }

    fn push(&mut self, request: Name, id: Id) {
        if self.by_request.remove(&request).is_some() {
            self.queue.retain(|(other, _)| *other != request);
        } else {
            self.bytes += RECORD_BYTES + request.len();
        }
        self.by_request.insert(Arc::clone(&request), id);
        self.queue.push_back((request, id));
    }

    fn relocate(&mut self, relocation: &mut Relocation<'_>) -> Progress {
        relocation.each(2, |relocation, part| match part {
            0 => relocation.tree(&mut self.by_request),
            _ => relocation.each_leaf(self.queue.len(), |relocation, at| {
                let (request, id) = &mut self.queue[at];
                if relocation.moves(request.as_ptr(), request.len()) {
                    self.by_request.remove(&**request);
                    *request = Name::from(&**request);
                    self.by_request.insert(Arc::clone(request), *id);
                }
            }),
        })?;
        relocation.deque(&mut self.queue);
        Ok(())
    }

    fn pop(&mut self) {
        let Some((request, _)) = self.queue.pop_front() else { return };
        self.by_request.remove(&request);
        self.bytes -= RECORD_BYTES + request.len();
        if self.queue.capacity() > 4 * self.queue.len() {
            self.queue.shrink_to(2 * self.queue.len());
        }
    }
}

/// The records, settings and counters of one stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Idempotency {
    retention: Retention,
    /// Each producer has at least one record.
    producers: BTreeMap<Name, Producer>,
    /// The producers by the time of their oldest record.
    by_age: BTreeSet<(u64, Name)>,
    records: usize,
    bytes: usize,
    /// The number of records ever added.
    pub added: u64,
    /// The number of duplicates ever detected.
    pub duplicates: u64,
}

impl Default for Idempotency {
    fn default() -> Self {
        Self::new()
    }
}

impl Idempotency {
    pub(crate) const fn new() -> Self {
        Self {
            retention: Retention::DEFAULT,
            producers: BTreeMap::new(),
            by_age: BTreeSet::new(),
            records: 0,
            bytes: 0,
            added: 0,
            duplicates: 0,
        }
    }

    /// Whether the records, settings or counters differ from the initial state.
    pub fn is_used(&self) -> bool {
        *self != Self::new()
    }

    pub(super) fn bytes(&self) -> usize {
        let roots = self.producers.len().min(1);
        size_of::<Self>()
            + self.bytes
            + tree_bytes::<(Name, Producer)>(roots)
            + tree_bytes::<(u64, Name)>(roots)
    }

    pub(super) fn relocate(&mut self, relocation: &mut Relocation<'_>) -> Progress {
        relocation.each(2, |relocation, part| match part {
            0 => relocation.tree(&mut self.by_age),
            _ => relocation.map(&mut self.producers, |relocation, producer| producer.relocate(relocation)),
        })
    }

    /// The settings.
    pub fn retention(&self) -> Retention {
        self.retention
    }

    /// Changes the settings. Any change drops all records.
    pub fn set_retention(&mut self, retention: Retention) {
        if retention != self.retention {
            *self = Self { retention, added: self.added, duplicates: self.duplicates, ..Self::new() };
        }
    }

    /// The entry that a request has added, unless its record has expired.
    pub fn find(&self, producer: &[u8], request: &[u8], now: u64) -> Option<Id> {
        let id = *self.producers.get(producer)?.by_request.get(request)?;
        self.retention.covers(id.ms, now).then_some(id)
    }

    pub fn count_duplicate(&mut self) {
        self.duplicates = self.duplicates.saturating_add(1);
    }

    /// Adds or replaces a record and counts it. A producer with too many records loses its oldest record.
    pub fn record(&mut self, producer: &[u8], request: &[u8], id: Id) {
        if !self.producers.contains_key(producer) {
            self.producers.insert(producer.into(), Producer::default());
            self.bytes += PRODUCER_BYTES + producer.len();
        }
        let records_max = self.retention.records;
        self.change(producer, |producer| {
            producer.push(request.into(), id);
            if producer.queue.len() > records_max {
                producer.pop();
            }
        });
        self.added = self.added.saturating_add(1);
    }

    /// Changes a producer, and updates the totals and the index.
    fn change(&mut self, name: &[u8], change: impl FnOnce(&mut Producer)) {
        let only = (Bound::Included(name), Bound::Included(name));
        let Some((key, producer)) = self.producers.range_mut::<[u8], _>(only).next() else { return };
        let (before, records, bytes) = (producer.oldest_ms(), producer.queue.len(), producer.bytes);
        change(producer);
        self.records = self.records - records + producer.queue.len();
        self.bytes = self.bytes - bytes + producer.bytes;
        let after = producer.oldest_ms();
        if before != after {
            if let Some(ms) = before {
                self.by_age.remove(&(ms, Arc::clone(key)));
            }
            self.by_age.extend(after.map(|ms| (ms, Arc::clone(key))));
        }
        if after.is_none() {
            self.producers.remove(name);
            self.bytes -= PRODUCER_BYTES + name.len();
        }
        // An emptied tree keeps its root.
        if self.producers.is_empty() {
            self.producers.clear();
            self.by_age.clear();
        }
    }

    /// The producers whose oldest record has expired.
    fn overdue(&self, now: u64) -> impl Iterator<Item = &Name> {
        self.by_age.iter().take_while(move |(ms, _)| !self.retention.covers(*ms, now)).map(|(_, name)| name)
    }

    pub(super) fn has_expired(&self, now: u64) -> bool {
        self.overdue(now).next().is_some()
    }

    pub(super) fn expire(&mut self, now: u64) {
        for _ in 0..EXPIRED_PER_WRITE {
            let Some(name) = self.overdue(now).next().cloned() else { return };
            self.change(&name, Producer::pop);
        }
    }

    /// The number of producers that have an unexpired record, and the number of unexpired records.
    pub fn tracked(&self, now: u64) -> (usize, usize) {
        self.overdue(now).fold((self.producers.len(), self.records), |(producers, records), name| {
            let queue = &self.producers[name].queue;
            let expired = queue.iter().take_while(|(_, id)| !self.retention.covers(id.ms, now)).count();
            (producers - usize::from(expired == queue.len()), records - expired)
        })
    }

    /// The producers from a name on, each with its records, including expired ones.
    pub(crate) fn producers_from(
        &self,
        name: &[u8],
    ) -> impl Iterator<Item = (&[u8], &VecDeque<(Name, Id)>)> + use<'_> {
        let producers = self.producers.range::<[u8], _>((Bound::Included(name), Bound::Unbounded));
        producers.map(|(name, producer)| (&**name, &producer.queue))
    }
}

/// The request ID of `IDMPAUTO`. It ignores the order of the fields, and equals Redis's so that imported
/// records match.
pub fn request_of<'f>(fields: impl Iterator<Item = (&'f [u8], &'f [u8])>) -> [u8; 16] {
    let halves = |hash: u128| [hash as u64, (hash >> 64) as u64];
    let (mut sums, mut parity) = ([0_u64; 2], 0);
    for (name, value) in fields {
        let hash = hash_of([name, &(name.len() as u64).to_le_bytes(), value]);
        sums = [0, 1].map(|half| sums[half].wrapping_add(halves(hash)[half]));
        parity ^= hash;
    }
    let [low, high] = [0, 1].map(|half| u128::from(sums[half] ^ halves(parity)[1 - half].rotate_left(1)));
    ((high << 64) | low).to_le_bytes()
}

fn hash_of(parts: [&[u8]; 3]) -> u128 {
    if parts.iter().map(|part| part.len()).sum::<usize>() <= SHORT_FIELD_BYTES {
        let mut joined = SmallVec::<u8, SHORT_FIELD_BYTES>::new();
        parts.iter().for_each(|part| joined.extend_from_slice_copy(part));
        return xxh3_128(&joined);
    }
    let mut hasher = Xxh3Default::new();
    parts.iter().for_each(|part| hasher.update(part));
    hasher.digest128()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn automatic_request_ids_equal_those_in_a_dump_of_redis() {
        let fields: [(&[u8], &[u8]); 2] = [(b"cc", b"ddd"), (b"a", b"b")];
        assert_eq!(
            request_of(fields.into_iter()),
            0xab1a_d61c_b15d_0e87_bd0d_78f3_0fa9_6d21_u128.to_be_bytes()
        );
        assert_eq!(hash_of([&[7; 100]; 3]), xxh3_128(&[7; 300]));
    }

    proptest! {
        #[test]
        fn records_match_a_list_and_are_all_freed(
            steps in prop::collection::vec((0_u8..3, 0_u8..6, 0_u64..300, any::<bool>()), 1..60),
        ) {
            let (mut state, mut model, mut now) = (Idempotency::new(), Vec::<(u8, u8, Id)>::new(), 0);
            state.set_retention(Retention { seconds: 1, records: 3 });
            for (producer, request, passed, expires) in steps {
                now += passed;
                model.retain(|(.., id)| id.ms + 1000 > now);
                if expires {
                    state.expire(now);
                }
                let expected = model.iter().find(|it| (it.0, it.1) == (producer, request)).map(|it| it.2);
                prop_assert_eq!(state.find(&[producer], &[request], now), expected);
                if expected.is_none() {
                    state.record(&[producer], &[request], Id { ms: now, seq: 0 });
                    model.push((producer, request, Id { ms: now, seq: 0 }));
                }
                if model.iter().filter(|it| it.0 == producer).count() > 3 {
                    model.remove(model.iter().position(|it| it.0 == producer).unwrap());
                }
                let producers: BTreeSet<_> = model.iter().map(|it| it.0).collect();
                prop_assert_eq!(state.tracked(now), (producers.len(), model.len()));
            }
            state.expire(now + 1000);
            prop_assert_eq!((state.bytes, state.records, state.by_age.len()), (0, 0, 0));
        }
    }
}
