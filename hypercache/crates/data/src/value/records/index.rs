//! An index from 32-bit hashes to slots, with constant-time lookup, scans in hash order and incremental
//! resizing.
//!
//! It uses extendible hashing, like the keyspace's table: a directory indexed by the leading hash bits points
//! to bounded segments, which partition the hash space in order. A segment is a sorted array. Hashes are
//! uniform, so a hash's value predicts its position almost exactly (interpolation search, Peterson 1957).

use crate::value::directory::Directory;
use crate::value::records::Position;
use crate::value::records::renumbering::Renumbering;
use crate::value::relocation::{Progress, Relocation};
use crate::value::size_class::size_class;

/// The maximum number of slots in a segment. A fuller segment is split.
const SEGMENT_SLOTS_MAX: usize = 256;
/// Merge threshold for two sibling segments. It is far enough below the maximum to avoid an immediate split.
const JOINED_SLOTS_MAX: usize = 96;
/// At this depth, collisions are assumed to be deliberate, and a segment grows instead of splitting.
const DEPTH_MAX: u32 = 24;
const HASH_BITS: u32 = 32;

#[derive(Debug)]
pub struct Index {
    directory: Directory,
    segments: Vec<Segment>,
    unused: Vec<u32>,
    /// The total capacity of the segments, in slots.
    capacity: usize,
}

#[derive(Debug, Clone, Default)]
struct Segment {
    depth: u32,
    /// Hashes with their slots, sorted.
    slots: Vec<Slot>,
}

/// A hash in the high half, a slot in the low.
type Slot = u64;

fn pack(hash: Position, slot: u32) -> Slot {
    u64::from(hash) << HASH_BITS | u64::from(slot)
}

/// The capacity of the smallest size class for `slots`.
fn room_for(slots: usize) -> usize {
    size_class(slots * size_of::<Slot>()) / size_of::<Slot>()
}

fn hash_of(slot: Slot) -> Position {
    (slot >> HASH_BITS) as Position
}

impl Clone for Index {
    fn clone(&self) -> Self {
        let segments = self.segments.clone();
        let capacity = segments.iter().map(|segment| segment.slots.capacity()).sum();
        Self { directory: self.directory.clone(), segments, unused: self.unused.clone(), capacity }
    }
}

impl Index {
    pub(super) fn new() -> Self {
        let segments = vec![Segment::default()];
        Self { directory: Directory::new(0, 0), segments, unused: Vec::new(), capacity: 0 }
    }

    /// Calls `wanted` for each slot with this hash, and returns the first result that is `Some`.
    pub(super) fn find<T>(&self, hash: Position, wanted: impl Fn(u32) -> Option<T>) -> Option<T> {
        let segment = &self.segments[self.directory.segment_of_short(hash)];
        let same = segment.slots[segment.lower_bound(pack(hash, 0))..]
            .iter()
            .take_while(|slot| hash_of(**slot) == hash);
        same.map(|slot| *slot as u32).find_map(wanted)
    }

    /// Adds a slot that is not in the index.
    pub(super) fn insert(&mut self, hash: Position, slot: u32) {
        let mut at = self.directory.segment_of_short(hash);
        while self.segments[at].slots.len() >= SEGMENT_SLOTS_MAX && self.segments[at].depth < DEPTH_MAX {
            self.split(hash);
            at = self.directory.segment_of_short(hash);
        }
        let slot = pack(hash, slot);
        self.change(at, |segment| {
            let place = segment.lower_bound(slot);
            let len = segment.slots.len();
            if len == segment.slots.capacity() {
                segment.slots.reserve_exact(room_for(len + 4) - len);
            }
            segment.slots.insert(place, slot);
        });
    }

    /// Removes a slot that is in the index.
    pub(super) fn remove(&mut self, hash: Position, slot: u32) {
        let (at, slot) = (self.directory.segment_of_short(hash), pack(hash, slot));
        self.change(at, |segment| {
            let place = segment.lower_bound(slot);
            debug_assert_eq!(segment.slots.get(place), Some(&slot), "the slot is in the index");
            segment.slots.remove(place);
        });
        if self.segments[at].slots.len() < JOINED_SLOTS_MAX / 2 {
            self.join(hash);
        }
    }

    /// Replaces a slot that is in the index with a lower one.
    pub(super) fn lower(&mut self, hash: Position, old: u32, new: u32) {
        let segment = &mut self.segments[self.directory.segment_of_short(hash)];
        let mut place = segment.lower_bound(pack(hash, old));
        while place > 0 && segment.slots[place - 1] > pack(hash, new) {
            segment.slots[place] = segment.slots[place - 1];
            place -= 1;
        }
        segment.slots[place] = pack(hash, new);
    }

    /// Drops the removed slots and updates the others, in one pass.
    pub(super) fn renumber(&mut self, renumbering: &Renumbering) {
        for Segment { slots, .. } in &mut self.segments {
            slots.retain_mut(|slot| {
                let (old, mut new) = (*slot as u32, *slot as u32);
                renumbering.apply(&mut new);
                *slot = pack(hash_of(*slot), new);
                !renumbering.is_removed(old)
            });
            // Slots with the same hash may have changed their order.
            slots.sort_unstable();
        }
        // Go backwards, because each join searches the directory from its start for siblings that are still split.
        let mut next = Some(Position::MAX);
        while let Some(hash) = next {
            let depth = self.depth_at(hash);
            self.join(hash);
            if self.depth_at(hash) == depth {
                next = (hash & !(Position::MAX >> depth)).checked_sub(1);
            }
        }
    }

    /// Visits at least `count` slots in hash order, starting at `from`. Slots with the same hash are visited
    /// together. Returns the next cursor, or `None` at the end.
    pub(super) fn scan(&self, from: Position, count: usize, mut visit: impl FnMut(u32)) -> Option<Position> {
        let (mut at, mut seen, mut last) = (from, 0, from);
        loop {
            let segment = &self.segments[self.directory.segment_of_short(at)];
            for slot in &segment.slots[segment.lower_bound(pack(at, 0))..] {
                if seen >= count && hash_of(*slot) != last {
                    return Some(hash_of(*slot));
                }
                last = hash_of(*slot);
                visit(*slot as u32);
                seen += 1;
            }
            at = self.segment_end(at)?;
            if seen >= count {
                return Some(at);
            }
        }
    }

    pub(super) fn relocate(&mut self, relocation: &mut Relocation<'_>) -> Progress {
        relocation.each_leaf(self.segments.len(), |relocation, at| {
            self.change(at, |segment| relocation.vec(&mut segment.slots));
        })?;
        relocation.vec(&mut self.segments);
        Ok(())
    }

    pub(super) fn heap_bytes(&self) -> usize {
        self.capacity * size_of::<Slot>() + self.overhead_bytes()
    }

    fn overhead_bytes(&self) -> usize {
        self.directory.heap_bytes()
            + self.unused.capacity() * size_of::<u32>()
            + self.segments.capacity() * size_of::<Segment>()
    }

    fn depth_at(&self, hash: Position) -> u32 {
        self.segments[self.directory.segment_of_short(hash)].depth
    }

    /// The first hash of the next segment, or `None` if `hash` is in the last.
    fn segment_end(&self, hash: Position) -> Option<Position> {
        let shift = HASH_BITS - self.depth_at(hash);
        Position::try_from(((u64::from(hash) >> shift) + 1) << shift).ok()
    }

    fn change<R>(&mut self, at: usize, change: impl FnOnce(&mut Segment) -> R) -> R {
        let segment = &mut self.segments[at];
        let before = segment.slots.capacity();
        let result = change(segment);
        self.capacity = self.capacity - before + segment.slots.capacity();
        result
    }

    fn split(&mut self, hash: Position) {
        let at = self.directory.segment_of_short(hash);
        let depth = self.segments[at].depth;
        let bit = 1 << (HASH_BITS - 1 - depth);
        let upper = self.change(at, |segment| {
            segment.depth += 1;
            let middle = segment.slots.partition_point(|slot| hash_of(*slot) & bit == 0);
            let mut upper = Vec::with_capacity(room_for(segment.slots.len() - middle));
            upper.extend(segment.slots.drain(middle..));
            segment.slots.shrink_to(room_for(middle));
            upper
        });
        let twin = self.add(Segment { depth: depth + 1, slots: upper });
        self.directory.split(pack(hash, 0), depth, twin);
    }

    fn add(&mut self, segment: Segment) -> u32 {
        self.capacity += segment.slots.capacity();
        if let Some(unused) = self.unused.pop() {
            self.segments[unused as usize] = segment;
            return unused;
        }
        self.segments.push(segment);
        u32::try_from(self.segments.len() - 1).expect("there are fewer segments than slots")
    }

    /// Merges the segment of `hash` with its sibling if both are sparse, then shrinks the directory.
    fn join(&mut self, hash: Position) {
        let at = self.directory.segment_of_short(hash);
        let depth = self.segments[at].depth;
        let Some(parent) = depth.checked_sub(1) else { return self.shrink(at) };
        let (low, high) = self.directory.ends(pack(hash, 0), parent);
        let twins = self.segments[low].depth == depth && self.segments[high].depth == depth;
        if !twins || self.segments[low].slots.len() + self.segments[high].slots.len() > JOINED_SLOTS_MAX {
            return self.shrink(at);
        }
        let upper = self.change(high, std::mem::take).slots;
        self.change(low, |segment| {
            segment.slots.extend_from_slice(&upper);
            segment.depth = parent;
        });
        self.directory.join(pack(hash, 0), parent, low as u32);
        self.unused.push(high as u32);
        if self.directory.places() == 1 {
            let only = std::mem::take(&mut self.segments[low]);
            (self.segments, self.unused, self.directory) = (vec![only], Vec::new(), Directory::new(0, 0));
        }
    }

    /// Releases the spare capacity of a sparse segment.
    fn shrink(&mut self, at: usize) {
        self.change(at, |Segment { slots, .. }| {
            if slots.capacity() > 4 * slots.len() + 16 {
                slots.shrink_to(2 * slots.len());
            }
        });
    }

    #[cfg(test)]
    pub(super) fn counted_heap_bytes(&self) -> usize {
        let slots: usize = self.segments.iter().map(|segment| segment.slots.capacity()).sum();
        slots * size_of::<Slot>() + self.overhead_bytes()
    }
}

impl Segment {
    /// The position of the first slot that is not less than `slot`.
    fn lower_bound(&self, slot: Slot) -> usize {
        let slots = self.slots.as_slice();
        // Estimate the position from the hash bits below the prefix that all slots of this segment share.
        let fraction = u64::from(hash_of(slot) << self.depth);
        let guess = ((fraction * slots.len() as u64) >> HASH_BITS) as usize;
        let (mut low, mut high, mut step) = (guess, guess, 4);
        while low > 0 && slots[low - 1] >= slot {
            low = low.saturating_sub(step);
            step *= 2;
        }
        step = 4;
        while high < slots.len() && slots[high] < slot {
            high = (high + step).min(slots.len());
            step *= 2;
        }
        low + slots[low..high].partition_point(|other| *other < slot)
    }
}
