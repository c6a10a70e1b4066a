//! A set of ids, such as the documents that contain a term.

use std::borrow::Cow;

use hypercache_base::size_class::size_class;
use roaring::RoaringBitmap;
use smallvec::SmallVec;

/// The most ids in a sorted list. Most terms are rare, and a bitmap needs several allocations.
const FEW_MAX: usize = 128;
/// A bitmap has one container for each range of this many ids.
const CONTAINER_IDS: usize = 1 << 16;
const CONTAINER_BYTES: usize = 48;

#[derive(Debug)]
pub enum Postings {
    Few(SmallVec<u32, 4>),
    Many(Box<Many>),
}

#[derive(Debug)]
pub struct Many {
    ids: RoaringBitmap,
    len: usize,
    /// The largest `len` since the bitmap was allocated. Its containers never shrink by themselves.
    peak: usize,
}

impl Default for Postings {
    fn default() -> Self {
        Self::Few(SmallVec::new())
    }
}

impl Postings {
    pub fn len(&self) -> usize {
        match self {
            Self::Few(ids) => ids.len(),
            Self::Many(many) => many.len,
        }
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub fn first(&self) -> Option<u32> {
        match self {
            Self::Few(ids) => ids.first().copied(),
            Self::Many(many) => many.ids.min(),
        }
    }

    pub fn last(&self) -> Option<u32> {
        match self {
            Self::Few(ids) => ids.last().copied(),
            Self::Many(many) => many.ids.max(),
        }
    }

    pub fn insert(&mut self, id: u32) {
        match self {
            Self::Few(ids) => match ids.binary_search(&id) {
                Ok(_) => {}
                Err(at) if ids.len() < FEW_MAX => ids.insert(at, id),
                Err(_) => *self = Self::many(ids.iter().copied().chain([id]).collect()),
            },
            Self::Many(many) => {
                many.len += usize::from(many.ids.insert(id));
                many.peak = many.peak.max(many.len);
            }
        }
    }

    /// Returns whether the id was in the set.
    pub fn remove(&mut self, id: u32) -> bool {
        let found = match self {
            Self::Few(ids) => ids.binary_search(&id).map(|at| ids.remove(at)).is_ok(),
            Self::Many(many) => {
                let found = many.ids.remove(id);
                many.len -= usize::from(found);
                found
            }
        };
        self.shrink();
        found
    }

    /// Removes the ids from `end` on.
    pub fn truncate(&mut self, end: u32) {
        match self {
            Self::Few(ids) => ids.truncate(ids.partition_point(|id| *id < end)),
            Self::Many(many) => many.len -= many.ids.remove_range(end..) as usize,
        }
        self.shrink();
    }

    pub fn bitmap(&self) -> Cow<'_, RoaringBitmap> {
        match self {
            Self::Few(ids) => Cow::Owned(ids.iter().collect()),
            Self::Many(many) => Cow::Borrowed(&many.ids),
        }
    }

    /// Adds to `found` the ids that are also in `within`.
    pub fn add_to(&self, found: &mut RoaringBitmap, within: &RoaringBitmap) {
        match self {
            Self::Few(ids) => found.extend(ids.iter().filter(|id| within.contains(**id))),
            Self::Many(many) => *found |= &many.ids & within,
        }
    }

    /// An estimate of the heap bytes, in constant time.
    pub fn bytes(&self) -> usize {
        match self {
            Self::Few(ids) => list_bytes(ids),
            Self::Many(many) => {
                let containers = many.ids.max().map_or(0, |last| last as usize / CONTAINER_IDS + 1);
                // An array container takes two bytes for each id, and is on average two thirds full.
                size_class(size_of::<Many>())
                    + containers.min(many.len).max(3) * CONTAINER_BYTES
                    + (3 * many.peak).min(containers * CONTAINER_IDS / 8)
            }
        }
    }

    fn many(ids: RoaringBitmap) -> Self {
        let len = ids.len() as usize;
        Self::Many(Box::new(Many { ids, len, peak: len }))
    }

    fn shrink(&mut self) {
        match self {
            Self::Few(ids) if ids.len() <= ids.capacity() / 4 => ids.shrink_to_fit(),
            Self::Many(many) if many.len <= FEW_MAX / 2 => *self = Self::Few(many.ids.iter().collect()),
            Self::Many(many) if many.len <= many.peak / 2 => *self = Self::many(many.ids.clone()),
            _ => {}
        }
    }
}

pub fn list_bytes<T, const INLINE: usize>(list: &SmallVec<T, INLINE>) -> usize {
    if list.spilled() { size_class(list.capacity() * size_of::<T>()) } else { 0 }
}
