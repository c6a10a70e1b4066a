//! Storage by small ids that are reused.

use hypercache_base::size_class::size_class;

use crate::index::postings::Postings;

/// The lowest free id is used first, so the table shrinks as its entries are replaced.
#[derive(Debug)]
pub struct Slab<T> {
    slots: Vec<Option<Box<T>>>,
    free: Postings,
}

impl<T> Default for Slab<T> {
    fn default() -> Self {
        Self { slots: Vec::new(), free: Postings::default() }
    }
}

impl<T> Slab<T> {
    /// The id that `insert` returns next.
    pub fn next_id(&self) -> u32 {
        self.free.first().unwrap_or(self.slots.len() as u32)
    }

    /// The number of ids up to the highest one in use.
    pub fn ids(&self) -> usize {
        self.slots.len()
    }

    pub fn insert(&mut self, value: T) -> u32 {
        let id = self.next_id();
        if !self.free.remove(id) {
            self.slots.push(None);
        }
        self.slots[id as usize] = Some(Box::new(value));
        id
    }

    pub fn remove(&mut self, id: u32) -> Option<T> {
        let value = self.slots.get_mut(id as usize)?.take()?;
        self.free.insert(id);
        let len = self.slots.iter().rposition(Option::is_some).map_or(0, |last| last + 1);
        if len < self.slots.len() {
            self.slots.truncate(len);
            self.free.truncate(len as u32);
            if len <= self.slots.capacity() / 4 {
                self.slots.shrink_to(2 * len);
            }
        }
        Some(*value)
    }

    pub fn get(&self, id: u32) -> Option<&T> {
        self.slots.get(id as usize)?.as_deref()
    }

    pub fn get_mut(&mut self, id: u32) -> Option<&mut T> {
        self.slots.get_mut(id as usize)?.as_deref_mut()
    }

    /// The bytes of the table and its entries, without what those point to.
    pub fn bytes(&self) -> usize {
        self.slots.capacity() * size_of::<usize>()
            + (self.slots.len() - self.free.len()) * size_class(size_of::<T>())
            + self.free.bytes()
    }
}
