//! Hash table of entries that grows and shrinks in small steps.
//!
//! It uses extendible hashing: a `Directory` points to segments of bounded size. A full segment is split and
//! two sparse ones are merged. Each step moves the entries of only one segment, so growing to millions of
//! keys never stalls the shard. Segments partition the hash space in order and a key's hash never changes, so
//! a scan in hash order stays exact while the table is resized.

pub mod ahead;
mod range;
mod sample;
mod slots;

use std::cell::Cell;

use crate::keyspace::entry::{Entry, UnixMillis};
use crate::keyspace::expiry::{Due, Earliest, Timed};
use crate::keyspace::key::KeyHasher;
use crate::keyspace::relocation::IsSparse;
use crate::keyspace::table::slots::Slots;
use crate::value::directory::Directory;
use crate::value::equality::same_bytes;
use crate::value::size_class::size_class;

/// Entries per segment before it is split. Lookups scan a segment's tags linearly.
const SEGMENT_ENTRIES_MAX: usize = 96;
/// Merge threshold for two sibling segments. It is far enough below the maximum to avoid an immediate split.
const JOINED_ENTRIES_MAX: usize = 36;
/// Unused segments that are always kept.
const UNUSED_MIN: usize = 16;
/// At this depth, collisions are assumed to be deliberate, and a segment grows instead of splitting.
const DEPTH_MAX: u32 = 28;
/// Low hash bits omitted from a scan position, so that it is exact as a JavaScript number.
const POSITION_SHIFT: u32 = 16;
/// The low bits of a position, which are zero. A client's cursor has a tag there; see `cursor`.
pub const TAG_MASK: Position = (1 << 20) - 1;

/// The highest scan cursor.
pub const POSITION_MAX: Position = u64::MAX >> POSITION_SHIFT;

/// A place in hash order. Entries that share one are returned together.
pub type Position = u64;

/// The position of a hash.
pub fn position(hash: u64) -> Position {
    (hash >> POSITION_SHIFT) & !TAG_MASK
}

/// The table.
// Field order matters: the fields that a lookup needs come first, near the shard lock.
#[derive(Debug)]
#[repr(C)]
pub struct Table {
    /// Caches the location of the last key looked up or inserted. Most commands look up their key twice.
    last: Cell<Spot>,
    /// Its shared prefix is the bits that select this table.
    directory: Directory,
    segments: Vec<Segment>,
    hasher: KeyHasher,
    unused: Vec<u32>,
    len: usize,
    /// The number of entries with a deadline.
    expiring: usize,
    /// The earliest deadline in each segment.
    earliest: Earliest,
    /// Running total of the segments' heap bytes, to avoid visiting each segment.
    segment_bytes: usize,
    /// Cached size of the segment lists. Every write reads it, and few change it.
    list_bytes: usize,
}

/// The slot of a missing entry.
const NOWHERE: usize = usize::MAX;

/// An entry's location at the time of a lookup. The slot is `NOWHERE` if no key had this hash.
#[derive(Debug, Default, Clone, Copy)]
pub struct Spot {
    hash: u64,
    segment: usize,
    slot: usize,
}

#[derive(Debug, Default)]
struct Segment {
    depth: u32,
    entries: Slots,
    deadlines: Timed,
}

impl Segment {
    /// Allocated bytes, excluding the entries.
    fn bytes(&self) -> usize {
        self.entries.bytes() + self.deadlines.bytes()
    }
}

impl Table {
    /// An empty table for keys that share `prefix_bits` leading bits of their hash.
    pub fn new(hasher: impl Into<KeyHasher>, prefix_bits: u32) -> Self {
        let mut table = Self {
            hasher: hasher.into(),
            directory: Directory::new(prefix_bits, 0),
            segments: vec![Segment::default()],
            unused: Vec::new(),
            len: 0,
            expiring: 0,
            earliest: Earliest::default(),
            segment_bytes: 0,
            list_bytes: 0,
            last: Cell::default(),
        };
        table.list_bytes = table.measure_lists();
        table
    }

    /// Drops it segment by segment, large values in steps of their own, and calls `between` after each.
    pub fn dispose(self, mut between: impl FnMut()) {
        for segment in self.segments {
            segment.entries.iter().for_each(Entry::prefetch);
            for value in segment.entries.into_entries().filter_map(Entry::into_garbage) {
                value.dispose(&mut between);
            }
            between();
        }
    }

    /// Takes the contents, leaving the table empty.
    pub fn take_all(&mut self) -> Self {
        std::mem::replace(self, Self::new(self.hasher, self.directory.prefix_bits))
    }

    /// The hash of an entry's key.
    pub fn hash_of(&self, entry: &Entry) -> u64 {
        self.hasher.hash(entry.key())
    }

    pub fn entries(&self) -> usize {
        self.len
    }

    /// Entries with a deadline.
    pub fn expiring(&self) -> usize {
        self.expiring
    }

    /// The entry of `key`.
    #[inline]
    pub fn find(&self, hash: u64, key: &[u8]) -> Option<&Entry> {
        self.locate(hash, key).map(|(_, entry)| entry)
    }

    /// The first entry with this hash that satisfies `wanted`.
    pub fn find_by(&self, hash: u64, wanted: impl Fn(&Entry) -> bool) -> Option<&Entry> {
        let is_it = |entry: &Entry| wanted(entry) && self.hasher.hash(entry.key()) == hash;
        self.segments[self.segment_of(hash)].entries.find(hash, is_it)
    }

    #[inline(always)]
    pub fn find_mut(&mut self, hash: u64, key: &[u8]) -> Option<&mut Entry> {
        self.spot_of(hash, key).map(|spot| self.at_mut(spot))
    }

    /// The location of `key`, valid until the next insertion or removal.
    #[inline(always)]
    pub fn spot_of(&self, hash: u64, key: &[u8]) -> Option<Spot> {
        self.locate(hash, key).map(|(spot, _)| spot)
    }

    /// The location and the entry of `key`.
    #[inline(always)]
    pub fn locate(&self, hash: u64, key: &[u8]) -> Option<(Spot, &Entry)> {
        let last = self.last.get();
        if last.hash == hash {
            if last.slot == NOWHERE {
                return None;
            }
            let segment = self.segments.get(last.segment);
            let entry = segment.and_then(|segment| segment.entries.get(last.slot));
            if let Some(entry) = entry
                && same_bytes(entry.key(), key)
            {
                return Some((last, entry));
            }
        }
        self.search(hash, key).map(|spot| (spot, self.at(spot)))
    }

    /// Like `spot_of`, but searches the tags without using the cached location.
    #[inline(never)]
    fn search(&self, hash: u64, key: &[u8]) -> Option<Spot> {
        let segment = self.segment_of(hash);
        let mut has_others = false;
        let entries = &self.segments[segment].entries;
        entries.prefetch_all();
        let slot = entries.position(hash, |entry| {
            has_others = true;
            entry.prefetch();
            same_bytes(entry.key(), key)
        });
        let spot = Spot { hash, segment, slot: slot.unwrap_or(NOWHERE) };
        if slot.is_some() || !has_others {
            self.last.set(spot);
        }
        slot.map(|_| spot)
    }

    /// The entry at a spot.
    #[inline(always)]
    pub fn at(&self, spot: Spot) -> &Entry {
        self.segments[spot.segment].entries.get(spot.slot).expect("no entry has come or gone since")
    }

    #[inline(always)]
    pub fn at_mut(&mut self, spot: Spot) -> &mut Entry {
        self.segments[spot.segment].entries.get_mut(spot.slot).expect("no entry has come or gone since")
    }

    pub fn find_by_mut(&mut self, hash: u64, wanted: impl Fn(&Entry) -> bool) -> Option<&mut Entry> {
        let (segment, hasher) = (self.segment_of(hash), self.hasher);
        let is_it = |entry: &Entry| wanted(entry) && hasher.hash(entry.key()) == hash;
        self.segments[segment].entries.find_mut(hash, is_it)
    }

    /// Adds an entry whose key is not in the table.
    pub fn insert(&mut self, hash: u64, entry: Entry) {
        let mut at = self.segment_of(hash);
        while self.segments[at].entries.len() >= SEGMENT_ENTRIES_MAX && self.segments[at].depth < DEPTH_MAX {
            self.split(hash);
            at = self.segment_of(hash);
        }
        let deadline = entry.deadline();
        self.last.set(Spot { hash, segment: at, slot: self.segments[at].entries.len() });
        self.change(at, |segment| segment.entries.push(hash, entry));
        self.len += 1;
        self.retime(hash, None, deadline);
    }

    /// Updates the expiry index after an entry's deadline changed.
    #[inline(always)]
    pub fn retime(&mut self, hash: u64, old: Option<UnixMillis>, new: Option<UnixMillis>) {
        if old != new {
            self.move_deadline(hash, old, new);
        }
    }

    fn move_deadline(&mut self, hash: u64, old: Option<UnixMillis>, new: Option<UnixMillis>) {
        let at = self.segment_of(hash);
        self.expiring = self.expiring + usize::from(new.is_some()) - usize::from(old.is_some());
        self.change(at, |Segment { deadlines, entries, .. }| {
            if let Some(old) = old {
                deadlines.remove(Due::new(old, hash));
            }
            if let Some(new) = new {
                deadlines.insert(Due::new(new, hash));
            }
            deadlines.refill(|| {
                entries.iter().for_each(Entry::prefetch);
                entries.deadlines()
            });
        });
        self.earliest.set(at, self.segments[at].deadlines.first());
    }

    /// The earliest deadline and its key hash, if it is due at `now`.
    pub fn first_due(&self, now: UnixMillis) -> Option<(UnixMillis, u64)> {
        self.first_due_in(self.earliest.first()?.0, now)
    }

    /// As `first_due`, but prefers the segment of `hash`, whose entries are probably in the CPU's cache.
    pub fn next_due(&self, hash: Option<u64>, now: UnixMillis) -> Option<(UnixMillis, u64)> {
        hash.and_then(|hash| self.first_due_in(self.segment_of(hash), now)).or_else(|| self.first_due(now))
    }

    fn first_due_in(&self, segment: usize, now: UnixMillis) -> Option<(UnixMillis, u64)> {
        let due = self.segments[segment].deadlines.first().filter(|due| due.deadline() <= now)?;
        let hash_of = |entry: &Entry| self.hasher.hash(entry.key());
        let is_it = |entry: &Entry| entry.deadline().is_some_and(|deadline| due.is(deadline));
        let entry = self.segments[segment].entries.find(due.hash(), is_it)?;
        entry.deadline().filter(|deadline| *deadline <= now).map(|deadline| (deadline, hash_of(entry)))
    }

    /// Removes the first entry with this hash that satisfies `wanted`.
    pub fn remove_by(&mut self, hash: u64, wanted: impl Fn(&Entry) -> bool) -> Option<Entry> {
        let (at, hasher) = (self.segment_of(hash), self.hasher);
        let is_it = |entry: &Entry| wanted(entry) && hasher.hash(entry.key()) == hash;
        let entry = self.change(at, |segment| segment.entries.remove(hash, is_it))?;
        // Another entry now has this slot. Comparing its key on the next lookup would cost a cache miss.
        self.last.take();
        self.len -= 1;
        self.retime(hash, entry.deadline(), None);
        if self.segments[at].entries.len() < JOINED_ENTRIES_MAX / 2 {
            self.join(hash);
        }
        Some(entry)
    }

    /// Visits `count` entries in hash order, starting at `from`. Entries that share a position are visited
    /// together, which can exceed `count`. Returns the next cursor, or `None` at the end.
    pub fn scan(&self, from: Position, count: usize, mut visit: impl FnMut(&Entry)) -> Option<Position> {
        let mut hash = from << POSITION_SHIFT;
        let mut seen = 0;
        loop {
            let segment = &self.segments[self.segment_of(hash)];
            let room = count.saturating_sub(seen).max(1);
            segment.entries.iter().for_each(Entry::prefetch);
            // Hashes are needed only where a part of a segment is wanted.
            if (seen > 0 || from == 0) && segment.entries.len() <= room {
                segment.entries.iter().for_each(&mut visit);
                seen += segment.entries.len();
            } else {
                let mut rest = Vec::with_capacity(segment.entries.len());
                let placed =
                    segment.entries.iter().map(|entry| (position(self.hasher.hash(entry.key())), entry));
                rest.extend(placed.filter(|(at, _)| *at >= from));
                let last =
                    (rest.len() > room).then(|| rest.select_nth_unstable_by_key(room - 1, |(at, _)| *at).1.0);
                let is_left = |at: Position| last.is_some_and(|last| at > last);
                for (_, entry) in rest.iter().filter(|(at, _)| !is_left(*at)) {
                    visit(entry);
                    seen += 1;
                }
                if let Some(next) = rest.iter().map(|(at, _)| *at).filter(|at| is_left(*at)).min() {
                    return Some(next);
                }
            }
            let next = self.segment_end(hash)?;
            if seen >= count && position(next) << POSITION_SHIFT == next {
                return Some(position(next));
            }
            hash = next;
        }
    }

    /// Moves segment number `at` if `is_sparse` selects it, and calls `relocate` with each entry and the
    /// hasher. Returns the bytes moved, excluding entries, or `None` if `at` is out of range.
    pub fn relocate(
        &mut self,
        at: usize,
        is_sparse: IsSparse<'_>,
        mut relocate: impl FnMut(&mut Entry, KeyHasher, IsSparse<'_>),
    ) -> Option<usize> {
        let segment = self.segments.get_mut(at)?;
        let lists =
            segment.entries.relocate(is_sparse, |entry, is_sparse| relocate(entry, self.hasher, is_sparse));
        Some(lists + segment.deadlines.relocate(is_sparse))
    }

    /// A random entry, uniformly distributed within the segment that `random` selects.
    pub fn sample(&self, random: u64) -> Option<&Entry> {
        if self.len == 0 {
            return None;
        }
        let mut place = (random as usize) % self.directory.places();
        // Skip empty segments.
        while self.segments[self.directory.at(place)].entries.is_empty() {
            place = (place + 1) % self.directory.places();
        }
        let entries = &self.segments[self.directory.at(place)].entries;
        Some(entries.nth((random >> 32) as usize % entries.len()))
    }

    /// Bytes allocated for the table and its expiry index, excluding entries. O(1).
    pub fn overhead_bytes(&self) -> usize {
        debug_assert_eq!(self.list_bytes, self.measure_lists());
        self.segment_bytes + self.list_bytes + self.earliest.bytes
    }

    /// Bytes allocated for the directory and the segment lists.
    fn measure_lists(&self) -> usize {
        size_class(self.directory.heap_bytes())
            + size_class(self.segments.capacity() * size_of::<Segment>())
            + size_class(self.unused.capacity() * size_of::<u32>())
    }

    /// Modifies a segment and updates `segment_bytes`.
    fn change<R>(&mut self, at: usize, change: impl FnOnce(&mut Segment) -> R) -> R {
        let segment = &mut self.segments[at];
        let before = segment.bytes();
        let result = change(segment);
        self.segment_bytes = self.segment_bytes - before + segment.bytes();
        result
    }

    #[inline]
    fn segment_of(&self, hash: u64) -> usize {
        self.directory.segment_of(hash)
    }

    /// The first hash of the next segment, or `None` if `hash` is in the last.
    fn segment_end(&self, hash: u64) -> Option<u64> {
        let prefix_bits = self.directory.prefix_bits;
        let depth = self.segments[self.segment_of(hash)].depth + prefix_bits;
        if depth == 0 {
            return None;
        }
        let next = ((hash >> (64 - depth)) + 1).checked_shl(64 - depth).filter(|next| *next != 0)?;
        // The last segment of this table ends where the prefix ends.
        let same = prefix_bits == 0 || next >> (64 - prefix_bits) == hash >> (64 - prefix_bits);
        same.then_some(next)
    }

    fn split(&mut self, hash: u64) {
        let at = self.segment_of(hash);
        let depth = self.segments[at].depth;
        let old = self.change(at, std::mem::take);
        // Segments fill evenly, so splits come in bursts.
        old.entries.iter().for_each(Entry::prefetch);
        let (hasher, bit) = (self.hasher, 63 - self.directory.prefix_bits - depth);
        let half = || Slots::with_room(old.entries.len() / 2);
        let mut halves = [half(), half()];

        for entry in old.entries.into_entries() {
            let hash = hasher.hash(entry.key());
            let half = (hash >> bit & 1) as usize;

            halves[half].push(hash, entry);
        }
        let [low_deadlines, high_deadlines] = halves.each_ref().map(|half| Timed::of(half.deadlines()));
        let [low, high] = halves;
        self.earliest.set(at, low_deadlines.first());
        self.change(at, |segment| {
            *segment = Segment { depth: depth + 1, entries: low, deadlines: low_deadlines };
        });
        let twin = self.add(Segment { depth: depth + 1, entries: high, deadlines: high_deadlines });
        self.directory.split(hash, depth, twin);
        self.list_bytes = self.measure_lists();
    }

    fn add(&mut self, segment: Segment) -> u32 {
        let first = segment.deadlines.first();
        self.segment_bytes += segment.bytes();
        let at = if let Some(unused) = self.unused.pop() {
            self.segments[unused as usize] = segment;
            unused
        } else {
            if self.segments.len() == self.segments.capacity() {
                // Grow by an eighth: with many keys, doubling would waste a lot of memory.
                self.segments.reserve_exact(self.segments.len() / 8 + 1);
            }
            self.segments.push(segment);
            u32::try_from(self.segments.len() - 1)
                .expect("segments fit 32 bits: each holds hundreds of entries")
        };
        self.earliest.set(at as usize, first);
        at
    }

    /// Merges the segment of `hash` with its sibling if both are sparse, then shrinks the directory.
    fn join(&mut self, hash: u64) {
        let at = self.segment_of(hash);
        let depth = self.segments[at].depth;
        let Some(parent) = depth.checked_sub(1) else { return };
        let (low, high) = self.directory.ends(hash, parent);
        let together = self.segments[low].entries.len() + self.segments[high].entries.len();
        if self.segments[low].depth != depth
            || self.segments[high].depth != depth
            || together > JOINED_ENTRIES_MAX
        {
            return;
        }
        let moved = self.change(high, std::mem::take);
        self.change(low, |segment| {
            segment.entries.append(moved.entries);
            segment.depth = parent;
            if moved.deadlines.first().is_some() {
                segment.deadlines = Timed::of(segment.entries.deadlines());
            }
        });
        self.earliest.set(low, self.segments[low].deadlines.first());
        self.earliest.set(high, None);
        self.unused.push(high as u32);
        self.directory.join(hash, parent, low as u32);
        if self.unused.len() > self.segments.len() / 2 + UNUSED_MIN {
            self.compact();
        }
        self.list_bytes = self.measure_lists();
    }

    /// Drops the unused segments. Called when more than half are unused.
    fn compact(&mut self) {
        let mut old = std::mem::take(&mut self.segments);
        let mut moved_to = vec![None; old.len()];
        self.directory.renumber(|from| {
            *moved_to[from].get_or_insert_with(|| {
                self.segments.push(std::mem::take(&mut old[from]));
                self.segments.len() as u32 - 1
            })
        });
        (self.unused, self.earliest) = (Vec::new(), Earliest::default());
        self.segments.shrink_to_fit();
        for (at, segment) in self.segments.iter().enumerate() {
            self.earliest.set(at, segment.deadlines.first());
        }
    }
}

#[cfg(test)]
mod tests;
