//! Decides which hashes share their field names.

use std::collections::BTreeMap;

use xxhash_rust::xxh3::xxh3_64;

use crate::value::DataType;
use crate::value::hash::fields::Fields;
use crate::value::hash::shape::Shape;
use crate::value::hash::{Form, Hash};
use crate::value::view::ValueRef;

/// The number of shapes, and the bytes from which none is added.
const SHAPES_MAX: usize = 256;
const BYTES_MAX: usize = 32 << 10;
/// Longer names are not shared. This bounds what a hash gains when it leaves its shape.
const NAMES_BYTES_MAX: usize = 512;
/// The unshared hashes that are remembered.
const CANDIDATES: usize = 128;
/// Unused shapes are dropped once per this many hashes that get none. They stay until then, because hashes that grow
/// field by field pass through them.
const MISSES_PER_SWEEP: usize = 64;

/// The shapes of one shard.
///
/// Up to a quarter of the limits, any names become a shape, so the size of the data does not depend on the order in
/// which it is loaded. The rest is for names that a second key has, which unique names therefore cannot displace.
#[derive(Debug, Default)]
pub struct Shapes {
    /// Sorted by the fingerprint of their names.
    shapes: Vec<(u32, Shape)>,
    shape_bytes: usize,
    /// A hash table of the fingerprints of recent names without a shape, and of their keys.
    candidates: Vec<(u32, u32)>,
    misses: usize,
    keeps_unused: bool,
}

impl Shapes {
    /// Lets `hash` share its names, if they have changed. `key` is the hash value of its key.
    ///
    /// Hashes with field TTLs keep their names, so that an expiry never needs memory.
    #[inline]
    pub fn offer(&mut self, hash: &mut Hash, key: u64) {
        if let Form::Plain(Fields::Packed(packed)) = &mut hash.0 {
            packed.share_names(|names| self.shape_of(names, key as u32));
        }
    }

    fn shape_of(&mut self, names: &[u8], key: u32) -> Option<Shape> {
        let fingerprint = (names.len() <= NAMES_BYTES_MAX).then(|| xxh3_64(names) as u32)?;
        let at = match self.shapes.binary_search_by_key(&fingerprint, |(other, _)| *other) {
            Ok(at) => return Some(&self.shapes[at].1).filter(|shape| shape.names() == names).cloned(),
            Err(at) => at,
        };
        if self.is_below(4) || self.is_repeated(fingerprint, key) && self.is_below(1) {
            let shape = Shape::new(names)?;
            self.shape_bytes += shape.heap_bytes();
            self.shapes.insert(at, (fingerprint, shape.clone()));
            return Some(shape);
        }
        if self.misses.is_multiple_of(MISSES_PER_SWEEP) && !self.keeps_unused {
            let unused = self.shapes.extract_if(.., |(_, shape)| !shape.is_in_use());
            self.shape_bytes -= unused.map(|(_, shape)| shape.heap_bytes()).sum::<usize>();
        }
        self.misses = self.misses.wrapping_add(1);
        None
    }

    /// Whether the shapes take less than `1 / divisor` of the limits.
    fn is_below(&self, divisor: usize) -> bool {
        self.shapes.len() < SHAPES_MAX / divisor && self.shape_bytes < BYTES_MAX / divisor
    }

    /// Remembers a key's names, and returns whether another key has had them.
    fn is_repeated(&mut self, fingerprint: u32, key: u32) -> bool {
        self.candidates.resize(CANDIDATES, (0, 0));
        let earlier =
            std::mem::replace(&mut self.candidates[fingerprint as usize % CANDIDATES], (fingerprint, key));
        earlier.0 == fingerprint && earlier.1 != key
    }

    #[inline]
    pub fn heap_bytes(&self) -> usize {
        self.shape_bytes + (self.shapes.capacity() + self.candidates.capacity()) * size_of::<(u32, u32)>()
    }
}

/// Predicts what a node saves by sharing names, without keeping the hashes.
#[derive(Debug, Default)]
pub struct SharingEstimate {
    /// By store and shard.
    shards: BTreeMap<(usize, usize), Shapes>,
    hashes: u64,
}

impl SharingEstimate {
    /// Adds the value of another key to a shard of a store, and returns the heap bytes that it would save.
    pub fn saved_bytes(&mut self, store: usize, shard: usize, value: ValueRef<'_>) -> usize {
        let ValueRef::Hash(hash @ Hash(Form::Plain(Fields::Packed(_)))) = value else { return 0 };
        let shapes = self
            .shards
            .entry((store, shard))
            .or_insert_with(|| Shapes { keeps_unused: true, ..Shapes::default() });
        let mut shared = hash.clone();
        self.hashes += 1;
        shapes.offer(&mut shared, self.hashes);
        hash.heap_bytes() - shared.heap_bytes()
    }
}
