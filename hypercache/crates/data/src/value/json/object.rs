//! Objects that keep their insertion order, with lookup, insertion and removal in amortized constant time.
//!
//! Removing a member of a large object leaves an empty slot, so that the later members need not move.

use std::hash::BuildHasher;

use hashbrown::{DefaultHashBuilder, HashTable};

use crate::value::json::node::{Size, arc_bytes};
use crate::value::json::{Node, Text};
use crate::value::relocation::{Progress, Relocation};
use crate::value::size_class::size_class;

/// Up to this many members are searched linearly.
const UNINDEXED_MAX: usize = 16;

type Slot = Option<(Text, Node)>;

/// A JSON object.
#[derive(Debug, Clone, Default)]
pub struct Object {
    /// The members. Only an object with an index can have empty slots.
    slots: Vec<Slot>,
    index: Option<Box<Index>>,
    /// The total size of the names and values.
    content: Size,
}

#[derive(Debug, Clone)]
struct Index {
    table: HashTable<u32>,
    hasher: DefaultHashBuilder,
}

impl Index {
    /// An index of `slots`, if there are more than `UNINDEXED_MAX`.
    fn of(slots: &[Slot]) -> Option<Box<Self>> {
        (slots.len() > UNINDEXED_MAX).then(|| {
            let mut index =
                Self { table: HashTable::with_capacity(slots.len()), hasher: DefaultHashBuilder::default() };
            (0..slots.len()).for_each(|slot| index.add(slots, slot));
            Box::new(index)
        })
    }

    fn add(&mut self, slots: &[Slot], slot: usize) {
        let hash = |slot: &u32| self.hasher.hash_one(name_in(&slots[*slot as usize]));
        self.table.insert_unique(hash(&(slot as u32)), slot as u32, hash);
    }

    fn heap_bytes(&self) -> usize {
        size_class(size_of::<Self>()) + size_class(self.table.allocation_size())
    }
}

fn name_in(slot: &Slot) -> &[u8] {
    slot.as_ref().map_or(&[], |(name, _)| name.bytes())
}

impl PartialEq for Object {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl FromIterator<(Text, Node)> for Object {
    fn from_iter<I: IntoIterator<Item = (Text, Node)>>(members: I) -> Self {
        let mut object = Self::default();
        members.into_iter().for_each(|(name, value)| object.insert(name, value));
        object
    }
}

impl Object {
    pub fn len(&self) -> usize {
        self.index.as_ref().map_or(self.slots.len(), |index| index.table.len())
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The members in insertion order.
    pub fn iter(&self) -> impl Iterator<Item = &(Text, Node)> {
        self.slots.iter().flatten()
    }

    /// Appends a member, or replaces its value. No member changes its slot.
    pub fn insert(&mut self, name: Text, value: Node) {
        if let Some((slot, _)) = self.find(name.bytes()) {
            return self.update(slot, |old| *old = value);
        }
        self.content = self.content + name.size() + value.size();
        self.slots.push(Some((name, value)));
        match &mut self.index {
            Some(index) => index.add(&self.slots, self.slots.len() - 1),
            None => self.index = Index::of(&self.slots),
        }
    }

    /// The slot and value of a member.
    pub(super) fn find(&self, name: &[u8]) -> Option<(usize, &Node)> {
        let slot = match &self.index {
            Some(index) => {
                let has_name = |slot: &u32| name_in(&self.slots[*slot as usize]) == name;
                *index.table.find(index.hasher.hash_one(name), has_name)? as usize
            }
            None => self.slots.iter().position(|slot| name_in(slot) == name)?,
        };
        Some((slot, self.get(slot)?))
    }

    pub(super) fn slots(&self) -> usize {
        self.slots.len()
    }

    pub(super) fn get(&self, slot: usize) -> Option<&Node> {
        self.slots[slot].as_ref().map(|(_, value)| value)
    }

    pub(super) fn name(&self, slot: usize) -> Option<&Text> {
        self.slots[slot].as_ref().map(|(name, _)| name)
    }

    pub(super) fn size(&self) -> Size {
        let heap = arc_bytes::<Self>()
            + size_class(self.slots.capacity() * size_of::<Slot>())
            + self.index.as_deref().map_or(0, Index::heap_bytes);
        self.content + Size { heap, text: 2 + (2 * self.len()).saturating_sub(1) }
    }

    /// An estimate of the bytes that making room for `more` members allocates.
    pub(super) fn growth(&self, more: usize) -> usize {
        let needed = self.slots.len() + more;
        if needed > self.slots.capacity() {
            2 * needed * (size_of::<Slot>() + 2 * size_of::<u32>())
        } else {
            0
        }
    }

    pub(super) fn update(&mut self, slot: usize, change: impl FnOnce(&mut Node)) {
        if let Some((_, value)) = &mut self.slots[slot] {
            let others = self.content - value.size();
            change(value);
            self.content = others + value.size();
        }
    }

    /// Removes the members in `slots`. Afterwards the remaining members may have new slots.
    pub(super) fn remove(&mut self, slots: &[usize], mut discard: impl FnMut(Node)) {
        for &slot in slots {
            let Some((name, value)) = self.slots[slot].take() else { continue };
            if let Some(Index { table, hasher }) = self.index.as_deref_mut()
                && let Ok(entry) = table.find_entry(hasher.hash_one(name.bytes()), |at| *at as usize == slot)
            {
                entry.remove();
            }
            self.content = self.content - name.size() - value.size();
            discard(value);
        }
        if !slots.is_empty() && (self.index.is_none() || self.len() < self.slots.len() / 2) {
            self.slots.retain(Option::is_some);
            self.slots.shrink_to(2 * self.slots.len());
            self.index = Index::of(&self.slots);
        }
    }

    pub(super) fn relocate(&mut self, relocation: &mut Relocation<'_>) -> Progress {
        relocation.each(self.slots.len(), |relocation, at| {
            let Some((name, value)) = &mut self.slots[at] else { return Ok(()) };
            let others = self.content - name.size() - value.size();
            let progress = value.relocate(relocation).and_then(|()| name.relocate(relocation));
            self.content = others + name.size() + value.size();
            progress
        })?;
        relocation.vec(&mut self.slots);
        if let Some(index) = &mut self.index
            && let Some(slot) = index.table.iter().next().map(std::ptr::from_ref)
            && relocation.moves(slot.cast(), index.table.allocation_size())
        {
            *index = index.clone();
        }
        Ok(())
    }

    pub(super) fn shrink(&mut self) {
        self.slots.shrink_to_fit();
    }
}
