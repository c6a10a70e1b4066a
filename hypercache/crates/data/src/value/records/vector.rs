//! The shareable vector that holds the records of a table.

use std::collections::BTreeMap;

use crate::value::counted;
use crate::value::records::blocks::Blocks;
use crate::value::shareable::{Layers, Overlay, Shareable};

pub(super) type Vector = Shareable<ChangedRecords>;

/// The present length, and the records that were written, by slot.
#[derive(Debug, Clone)]
pub(super) struct ChangedRecords {
    len: usize,
    written: BTreeMap<usize, Box<[u8]>>,
    /// How much longer the present records are than those of the base.
    growth: isize,
}

impl Overlay for ChangedRecords {
    type Base = Blocks;

    fn new(base: &Blocks) -> Self {
        Self { len: base.len(), written: BTreeMap::new(), growth: 0 }
    }

    fn merge(&mut self, base: &mut Blocks, budget: usize) -> bool {
        for _ in 0..budget {
            match self.written.pop_first() {
                Some((at, record)) => {
                    let (at, old) = if at < base.len() { (at, base.get(at).len()) } else { (base.grow(), 0) };
                    self.growth += old.cast_signed() - record.len().cast_signed();
                    base.replace_with(at, record);
                }
                None if base.len() > self.len => {
                    self.growth += base.get(base.len() - 1).len().cast_signed();
                    base.swap_remove(base.len() - 1);
                }
                None => return true,
            }
        }
        false
    }
}

impl Layers<ChangedRecords> {
    #[cold]
    fn record(&self, at: usize) -> &[u8] {
        self.overlay.written.get(&at).map_or_else(|| self.base.get(at), AsRef::as_ref)
    }

    #[cold]
    fn write(&mut self, at: usize, record: &[&[u8]]) {
        let old = if at < self.overlay.len { self.record(at).len() } else { 0 };
        self.overlay.growth += counted::total(record).cast_signed() - old.cast_signed();
        self.overlay.written.insert(at, record.concat().into());
        self.overlay.len = self.overlay.len.max(at + 1);
    }
}

impl Vector {
    #[inline]
    pub(super) fn len(&self) -> usize {
        match self {
            Self::Own(own) => own.len(),
            Self::Shared(layers) => layers.overlay.len,
        }
    }

    #[inline(always)]
    pub(super) fn get(&self, at: usize) -> &[u8] {
        match self {
            Self::Own(own) => own.get(at),
            Self::Shared(layers) => layers.record(at),
        }
    }

    #[inline]
    pub(super) fn replace(&mut self, at: usize, record: &[&[u8]]) {
        match self.for_write() {
            Self::Own(own) => own.replace(at, record),
            Self::Shared(layers) => layers.write(at, record),
        }
    }

    #[inline]
    pub(super) fn push(&mut self, record: &[&[u8]]) {
        match self.for_write() {
            Self::Own(own) => {
                let at = own.grow();
                own.replace(at, record);
            }
            Self::Shared(layers) => layers.write(layers.overlay.len, record),
        }
    }

    /// Removes a record and moves the last one to its slot.
    pub(super) fn swap_remove(&mut self, at: usize) {
        match self.for_write() {
            Self::Own(own) => own.swap_remove(at),
            Self::Shared(layers) => {
                layers.overlay.growth -= layers.record(at).len().cast_signed();
                let last = layers.overlay.len - 1;
                let moved = layers.overlay.written.remove(&last);
                if at != last {
                    layers.overlay.written.insert(at, moved.unwrap_or_else(|| layers.base.get(last).into()));
                }
                layers.overlay.len = last;
            }
        }
    }

    /// The bytes of the present records. Old versions that a view still holds do not count.
    #[inline]
    pub(super) fn heap_bytes(&self) -> usize {
        match self {
            Self::Own(own) => own.heap_bytes(),
            Self::Shared(layers) => layers.base.heap_bytes().saturating_add_signed(layers.overlay.growth),
        }
    }
}
