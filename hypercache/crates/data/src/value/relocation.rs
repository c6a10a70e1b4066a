//! Moves the allocations inside a value to denser pages, in bounded steps.
//!
//! A step walks the value from a [`Cursor`] until it has done its share of work. The value may change between two
//! steps, so a cursor holds only indexes and keys. A stale cursor only makes the walk skip or repeat some allocations.
//! Every walk goes in descending order, so it ends however fast the value grows.

use std::any::Any;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt::Debug;
use std::ops::Bound;
use std::sync::Arc;
use std::{mem, ptr};

use crate::value::shareable::bytes::ByteArray;
use crate::value::shareable::deque::Deque;
use crate::value::shareable::{Overlay, Shareable};
use crate::value::size_class::size_class;

/// Larger allocations are not moved: copying them would block other requests, and they occupy whole pages.
pub(crate) const MOVED_BYTES_MAX: usize = 16 * 1024;

/// The work of one step, which takes tens of microseconds. Visiting an element and examining an allocation each count
/// as 1.
pub(super) const STEP_WORK: usize = 256;
/// Copying this many bytes counts as 1 towards `STEP_WORK`.
const BYTES_PER_WORK: usize = 256;
/// The elements of a B-tree that move together.
const RUN_ELEMENTS: usize = 256;

/// Returns whether the allocation that contains an address should be moved.
pub type IsSparse<'a> = &'a mut dyn FnMut(*const u8) -> bool;

/// The step ended before the walk of the value was complete.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Paused;

/// `Ok` once a walk is complete.
pub type Progress = Result<(), Paused>;

/// Where a walk continues: one mark for each nested loop, the outermost last.
#[derive(Debug, Default)]
pub struct Cursor(Vec<Box<dyn Any + Send>>);

/// One bounded step of a walk.
pub struct Relocation<'a> {
    is_sparse: IsSparse<'a>,
    cursor: &'a mut Cursor,
    work: usize,
    /// The bytes that were moved.
    pub(crate) bytes: usize,
    /// Whether the step has skipped memory that a capture shares.
    pub(crate) has_skipped: bool,
}

impl<'a> Relocation<'a> {
    pub fn new(cursor: &'a mut Cursor, is_sparse: IsSparse<'a>) -> Self {
        Self { is_sparse, cursor, work: 0, bytes: 0, has_skipped: false }
    }

    /// Ends the walk of one element or value. Returns whether the step has done its share of work.
    pub(crate) fn advance(&mut self) -> bool {
        self.cursor.0.clear();
        self.work += 1;
        self.work >= STEP_WORK
    }

    /// Visits the indexes below `len`. A walk may run only one resumable loop per nesting level, so a value with
    /// several parts also uses `each` to visit those parts by number.
    pub(super) fn each(
        &mut self,
        len: usize,
        mut visit: impl FnMut(&mut Self, usize) -> Progress,
    ) -> Progress {
        for at in (0..self.resume().unwrap_or(len).min(len)).rev() {
            if visit(self, at).is_err() {
                return self.pause(at + 1);
            }
            if self.advance() && at > 0 {
                return self.pause(at);
            }
        }
        Ok(())
    }

    /// As `each`, for elements that need no loop of their own.
    pub(super) fn each_leaf(&mut self, len: usize, mut visit: impl FnMut(&mut Self, usize)) -> Progress {
        self.each(len, |relocation, at| {
            visit(relocation, at);
            Ok(())
        })
    }

    /// Moves the nodes of a map, and visits its values.
    pub(super) fn map<K: Key, V>(
        &mut self,
        map: &mut BTreeMap<K, V>,
        mut visit: impl FnMut(&mut Self, &mut V) -> Progress,
    ) -> Progress {
        self.each(2, |relocation, part| {
            if part == 0 {
                return relocation.tree(map);
            }
            let end = relocation.resume::<Bound<K>>().unwrap_or(Bound::Unbounded);
            for (key, value) in map.range_mut::<K, _>((Bound::Unbounded, end)).rev() {
                if visit(relocation, value).is_err() {
                    return relocation.pause(Bound::Included(key.clone()));
                }
                if relocation.advance() {
                    return relocation.pause(Bound::Excluded(key.clone()));
                }
            }
            Ok(())
        })
    }

    /// Moves the nodes of a B-tree. The nodes are private to the tree, so this removes a run of elements, which frees
    /// their nodes, and inserts the elements again.
    pub(super) fn tree<T: Tree>(&mut self, tree: &mut T) -> Progress {
        let mut end = self.resume::<T::Key>();
        loop {
            let run: Vec<_> = tree.keys_below(end.as_ref()).take(RUN_ELEMENTS).collect();
            let next = run.get(RUN_ELEMENTS - 1).map(|key| (*key).clone());
            let mut nodes = run.chunk_by(|key, next| ptr::eq(ptr::from_ref(*next).wrapping_add(1), *key));
            if nodes.any(|keys| self.selects(ptr::from_ref(keys[0]).cast(), size_of::<T::Key>())) {
                let keys: Vec<_> = run.into_iter().cloned().collect();
                self.work += keys.len();
                self.bytes += keys.len() * size_of::<(T::Key, T::Value)>();
                reinsert(tree, keys);
            }
            let Some(next) = next else { return Ok(()) };
            if self.advance() {
                return self.pause(next);
            }
            end = Some(next);
        }
    }

    /// The content of a container, unless a capture shares it. Moving shared content would only add a copy.
    pub(super) fn own<'c, O: Overlay>(&mut self, container: &'c mut Shareable<O>) -> Option<&'c mut O::Base> {
        self.has_skipped |= container.is_shared();
        if let Shareable::Own(own) = container { Some(own) } else { None }
    }

    /// Visits the nodes of a queue and then moves the queue, unless a capture shares the queue.
    pub(super) fn nodes<T: Clone + Debug>(
        &mut self,
        queue: &mut Deque<T>,
        mut visit: impl FnMut(&mut Self, &mut T),
    ) -> Progress {
        let Some(nodes) = self.own(queue) else { return Ok(()) };
        self.each_leaf(nodes.len(), |relocation, at| visit(relocation, &mut nodes[at]))?;
        self.deque(nodes);
        Ok(())
    }

    /// Moves an array, unless a capture shares it.
    pub(super) fn byte_array(&mut self, array: &mut ByteArray) {
        if let Some(bytes) = self.own(array) {
            self.vec(bytes);
        }
    }

    /// Walks the content of an `Arc` and then moves the `Arc`, unless a capture shares the content.
    pub(super) fn arc<T: Default>(
        &mut self,
        arc: &mut Arc<T>,
        walk: impl FnOnce(&mut T, &mut Self) -> Progress,
    ) -> Progress {
        let Some(content) = Arc::get_mut(arc) else {
            self.has_skipped = true;
            return Ok(());
        };
        walk(content, self)?;
        if self.moves(ptr::from_ref::<T>(content).cast(), size_of::<T>()) {
            *arc = Arc::new(mem::take(content));
        }
        Ok(())
    }

    /// Moves a vector. A vector that is at least half empty moves even from a dense page, and loses its spare capacity.
    pub(super) fn vec<T>(&mut self, items: &mut Vec<T>) {
        let (capacity, needed) = (items.capacity(), size_class(size_of_val(&items[..])));
        let fitted = needed / size_of::<T>();
        let shrinks = capacity > 0 && fitted <= capacity / 2 && needed <= MOVED_BYTES_MAX;
        if self.selects(items.as_ptr().cast(), capacity * size_of::<T>()) || shrinks {
            let mut moved = Vec::with_capacity(if shrinks { fitted } else { capacity });
            moved.append(items);
            *items = moved;
            self.count(needed);
        }
    }

    /// As `vec`.
    pub(super) fn deque<T>(&mut self, items: &mut VecDeque<T>) {
        // The conversion may shift all elements.
        if items.capacity() * size_of::<T>() <= MOVED_BYTES_MAX {
            let mut list = Vec::from(mem::take(items));
            self.vec(&mut list);
            *items = list.into();
        }
    }

    pub(super) fn slice<T: Default>(&mut self, items: &mut Box<[T]>) {
        if self.moves(items.as_ptr().cast(), size_of_val(&**items)) {
            *items = items.iter_mut().map(mem::take).collect();
        }
    }

    /// Whether the caller should move an allocation of this size, which contains `address`. If so, counts it as moved.
    pub(super) fn moves(&mut self, address: *const u8, bytes: usize) -> bool {
        let moves = self.selects(address, bytes);
        if moves {
            self.count(bytes);
        }
        moves
    }

    fn selects(&mut self, address: *const u8, bytes: usize) -> bool {
        self.work += usize::from(bytes > 0);
        (1..=MOVED_BYTES_MAX).contains(&bytes) && (self.is_sparse)(address)
    }

    fn count(&mut self, bytes: usize) {
        self.work += 1 + bytes / BYTES_PER_WORK;
        self.bytes += bytes;
    }

    /// Takes the mark at which the current loop resumes. The mark has another type only if the value has changed.
    fn resume<M: Any>(&mut self) -> Option<M> {
        self.cursor.0.pop()?.downcast().ok().map(|mark| *mark)
    }

    fn pause(&mut self, mark: impl Any + Send) -> Progress {
        self.cursor.0.push(Box::new(mark));
        Err(Paused)
    }
}

fn reinsert<T: Tree>(tree: &mut T, keys: Vec<T::Key>) {
    let elements: Vec<_> = keys.into_iter().filter_map(|key| Some((tree.take_out(&key)?, key))).collect();
    if tree.keys_below(None).next().is_none() {
        // An emptied tree still has its root.
        *tree = T::default();
    }
    // Insertions in order leave the nodes half full, so every third element is inserted afterwards to fill them.
    let (first, last): (Vec<_>, Vec<_>) = elements.into_iter().enumerate().partition(|(at, _)| at % 3 != 2);
    first.into_iter().chain(last).for_each(|(_, (value, key))| tree.put_in(key, value));
}

/// A key that a cursor can hold.
pub(super) trait Key: Ord + Clone + Send + 'static {}

impl<K: Ord + Clone + Send + 'static> Key for K {}

/// A `BTreeMap` or a `BTreeSet`.
pub(super) trait Tree: Default {
    type Key: Key;
    type Value;

    /// In descending order. Without an `end`, all keys.
    fn keys_below(&self, end: Option<&Self::Key>) -> impl Iterator<Item = &Self::Key>;
    fn take_out(&mut self, key: &Self::Key) -> Option<Self::Value>;
    fn put_in(&mut self, key: Self::Key, value: Self::Value);
}

impl<K: Key, V> Tree for BTreeMap<K, V> {
    type Key = K;
    type Value = V;

    fn keys_below(&self, end: Option<&K>) -> impl Iterator<Item = &K> {
        self.range::<K, _>(below(end)).rev().map(|(key, _)| key)
    }

    fn take_out(&mut self, key: &K) -> Option<V> {
        self.remove(key)
    }

    fn put_in(&mut self, key: K, value: V) {
        self.insert(key, value);
    }
}

impl<K: Key> Tree for BTreeSet<K> {
    type Key = K;
    type Value = ();

    fn keys_below(&self, end: Option<&K>) -> impl Iterator<Item = &K> {
        self.range::<K, _>(below(end)).rev()
    }

    fn take_out(&mut self, key: &K) -> Option<()> {
        self.remove(key).then_some(())
    }

    fn put_in(&mut self, key: K, (): ()) {
        self.insert(key);
    }
}

fn below<K>(end: Option<&K>) -> (Bound<&K>, Bound<&K>) {
    (Bound::Unbounded, end.map_or(Bound::Unbounded, Bound::Excluded))
}

#[cfg(test)]
pub(super) mod tests;
