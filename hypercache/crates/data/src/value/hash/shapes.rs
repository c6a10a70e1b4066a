//! Decides which hashes share their field names.

use xxhash_rust::xxh3::xxh3_64;

use crate::value::hash::fields::Fields;
use crate::value::hash::shape::Shape;
use crate::value::hash::{Form, Hash};

const SHAPES_MAX: usize = 64;
/// Longer names are not shared. This bounds the memory of the shapes, and what a hash gains when it leaves one.
pub const NAMES_BYTES_MAX: usize = 512;
/// The unshared hashes that are remembered.
const CANDIDATES: usize = 32;

/// The shapes of one shard. The same names in the same order become a shape when a second key has them.
#[derive(Debug, Default)]
pub struct Shapes {
    /// Each with the fingerprint of its names.
    shapes: Vec<(u32, Shape)>,
    /// The fingerprints of recent names without a shape, and of their keys.
    candidates: Vec<(u32, u32)>,
    next_candidate: usize,
    bytes: usize,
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
        if let Some((_, shape)) = self.shapes.iter().find(|(other, _)| *other == fingerprint) {
            return (shape.names() == names).then(|| shape.clone());
        }
        let is_repeated = self
            .candidates
            .iter()
            .fold(false, |any, other| any | (other.0 == fingerprint) & (other.1 != key));
        if is_repeated && self.shapes.len() < SHAPES_MAX {
            let shape = Shape::new(names)?;
            self.shapes.push((fingerprint, shape.clone()));
            self.measure();
            return Some(shape);
        }
        self.candidates.resize(CANDIDATES, (0, 0));
        self.candidates[self.next_candidate] = (fingerprint, key);
        if self.next_candidate == 0 {
            // Unused shapes stay while there is room, because hashes that grow field by field pass through them.
            if self.shapes.len() == SHAPES_MAX {
                self.shapes.retain(|(_, shape)| shape.is_in_use());
            }
            self.measure();
        }
        self.next_candidate = (self.next_candidate + 1) % CANDIDATES;
        None
    }

    fn measure(&mut self) {
        self.bytes = self.shapes.iter().map(|(_, shape)| shape.heap_bytes()).sum::<usize>()
            + (self.shapes.capacity() + self.candidates.capacity()) * size_of::<(u32, u32)>();
    }

    #[inline]
    pub fn heap_bytes(&self) -> usize {
        self.bytes
    }
}
