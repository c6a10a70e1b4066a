//! Builds a list from all of its elements, with the same chunks as pushing them would give.

use std::collections::VecDeque;

use crate::value::element::Element;
use crate::value::limits::Limits;
use crate::value::list::chunk::Chunk;
use crate::value::list::entries::NewEntry;
use crate::value::list::integers::Integers;
use crate::value::list::pieces::Pieces;
use crate::value::list::{Form, List, bytes_max};

#[derive(Debug)]
pub struct Builder {
    full: VecDeque<Chunk>,
    last: Chunk,
    /// The value of `list-max-listpack-size`.
    size: i32,
}

impl Builder {
    pub fn new(limits: &Limits) -> Self {
        Self { full: VecDeque::new(), last: Chunk::with_capacity(256), size: limits.list_listpack_size }
    }

    #[inline(always)]
    pub fn push(&mut self, element: Element<'_>) {
        let entry = NewEntry::new(element);
        if !self.last.entries().take(&entry, self.size) {
            self.close_chunk(if self.last.len() > 1 { self.last.heap_bytes() } else { 0 });
        }
        self.last.load(&entry);
    }

    #[cold]
    fn close_chunk(&mut self, next_capacity: usize) {
        if self.last.len() > 0 {
            self.last.shrink();
            self.full.push_back(std::mem::replace(&mut self.last, Chunk::with_capacity(next_capacity)));
        }
    }

    /// With `is_large`, the list has the quicklist encoding even if it fits in a listpack.
    pub fn finish(mut self, is_large: bool) -> List {
        if is_large || !self.full.is_empty() || self.last.entries().listpack_bytes() > bytes_max(self.size) {
            self.close_chunk(0);
            self.full.shrink_to_fit();
            return List(Form::Large(Box::new(Pieces::of(self.full))));
        }
        let entries = self.last.entries();
        List(Integers::of(entries).map_or_else(|| Form::Small(entries.into()), Form::Integers))
    }
}
