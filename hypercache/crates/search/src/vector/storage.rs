//! The distinct vectors of a field and the documents that have them.
//!
//! Each distinct vector is a node. Its id is stable, but its row changes, because the rows are kept dense.

use std::hash::{BuildHasher, Hasher};

use hashbrown::{DefaultHashBuilder, HashMap, HashTable};
use roaring::RoaringBitmap;
use smallvec::SmallVec;

use super::distance::{Metric, Space};
use super::element::ElementType;
use super::rows::{Rows, shrink};

/// Estimates of the heap memory of `Owners::Many`: for the bitmap, and for each document in it.
const BITMAP_BYTES: usize = 192;
const OWNER_BYTES: usize = 3;

/// The documents that have a vector.
#[derive(Debug)]
pub(super) enum Owners {
    None,
    One(u32),
    Many(Box<RoaringBitmap>),
}

impl Owners {
    fn bytes(&self) -> usize {
        match self {
            Self::Many(documents) => BITMAP_BYTES + OWNER_BYTES * documents.len() as usize,
            _ => 0,
        }
    }

    fn insert(&mut self, document: u32) {
        match self {
            Self::None => *self = Self::One(document),
            Self::One(first) => *self = Self::Many(Box::new([*first, document].into())),
            Self::Many(documents) => _ = documents.insert(document),
        }
    }

    fn remove(&mut self, document: u32) {
        let Self::Many(documents) = self else { return *self = Self::None };
        documents.remove(document);
        if let (1, Some(last)) = (documents.len(), documents.min()) {
            *self = Self::One(last);
        }
    }

    #[inline]
    pub(super) fn any_in(&self, filter: Option<&RoaringBitmap>) -> bool {
        match self {
            Self::None => false,
            Self::One(document) => filter.is_none_or(|filter| filter.contains(*document)),
            Self::Many(documents) => filter.is_none_or(|filter| !filter.is_disjoint(documents)),
        }
    }
}

#[derive(Debug)]
struct Node {
    id: u32,
    hash: u32,
    owners: Owners,
}

/// A map from small integers to integers.
#[derive(Debug, Default)]
struct Slots(Vec<u32>);

impl Slots {
    const EMPTY: u32 = u32::MAX;

    fn get(&self, key: u32) -> Option<&u32> {
        self.0.get(key as usize).filter(|&&value| value != Self::EMPTY)
    }

    fn insert(&mut self, key: u32, value: u32) {
        self.0.resize(self.0.len().max(key as usize + 1), Self::EMPTY);
        self.0[key as usize] = value;
    }

    fn remove(&mut self, key: u32) {
        self.0[key as usize] = Self::EMPTY;
        while self.0.pop_if(|value| *value == Self::EMPTY).is_some() {}
        shrink(&mut self.0);
    }

    fn bytes(&self) -> usize {
        self.0.capacity() * size_of::<u32>()
    }
}

#[derive(Debug)]
pub(super) struct Storage {
    pub(super) space: Space,
    /// The number of distances that take a millisecond at most, when the vectors are not in the CPU's cache.
    pub(super) distances_per_step: usize,
    vectors: Rows<f32>,
    nodes: Rows<Node>,
    row_of_node: Slots,
    free_ids: RoaringBitmap,
    /// The hash and id of every node that has owners.
    by_content: HashTable<(u32, u32)>,
    hasher: DefaultHashBuilder,
    /// The node of each document that has one, and the sorted nodes of each that has several.
    single: Slots,
    several: HashMap<u32, Box<[u32]>>,
    documents: usize,
    /// The heap memory behind `Node::owners` and the values of `several`.
    list_bytes: usize,
}

impl Storage {
    pub(super) fn new(metric: Metric, element: ElementType, dimension: usize) -> Self {
        let width = dimension * element.words();
        Self {
            space: Space::new(metric, element),
            distances_per_step: (1 << 20) / (width + 64) + 1,
            vectors: Rows::new(width.max(1)),
            nodes: Rows::new(1),
            row_of_node: Slots::default(),
            free_ids: RoaringBitmap::new(),
            by_content: HashTable::new(),
            hasher: DefaultHashBuilder::default(),
            single: Slots::default(),
            several: HashMap::new(),
            documents: 0,
            list_bytes: 0,
        }
    }

    /// The words of a vector.
    pub(super) fn width(&self) -> usize {
        self.vectors.width
    }

    pub(super) fn documents(&self) -> usize {
        self.documents
    }

    /// The number of nodes that have owners.
    pub(super) fn used(&self) -> usize {
        self.by_content.len()
    }

    pub(super) fn rows(&self) -> usize {
        self.nodes.len()
    }

    /// Every node's id is below this.
    pub(super) fn id_limit(&self) -> u32 {
        self.row_of_node.0.len() as u32
    }

    pub(super) fn bytes(&self) -> usize {
        self.used() * (self.vectors.row_bytes() + self.nodes.row_bytes())
            + self.row_of_node.bytes()
            + self.by_content.allocation_size()
            + self.single.bytes()
            + self.several.allocation_size()
            + self.list_bytes
    }

    #[inline]
    pub(super) fn row(&self, node: u32) -> usize {
        self.row_of_node.0[node as usize] as usize
    }

    #[inline]
    pub(super) fn vector_at(&self, row: usize) -> &[f32] {
        self.vectors.get(row)
    }

    #[inline]
    pub(super) fn owners_at(&self, row: usize) -> &Owners {
        &self.nodes.get(row)[0].owners
    }

    #[inline]
    pub(super) fn vector(&self, node: u32) -> &[f32] {
        self.vector_at(self.row(node))
    }

    #[inline]
    pub(super) fn owners(&self, node: u32) -> &Owners {
        self.owners_at(self.row(node))
    }

    pub(super) fn is_used(&self, node: u32) -> bool {
        self.owners(node).any_in(None)
    }

    pub(super) fn between(&self, a: u32, b: u32) -> f64 {
        self.space.distance(self.vector(a), self.vector(b))
    }

    pub(super) fn nodes_of(&self, document: u32) -> &[u32] {
        match self.single.get(document) {
            Some(node) => std::slice::from_ref(node),
            None => self.several.get(&document).map_or(&[], |nodes| nodes),
        }
    }

    /// Returns a vector's node, and whether it is new. A new one has the last row, and must be assigned next.
    pub(super) fn intern(&mut self, vector: &[f32]) -> (u32, bool) {
        let vector = self.space.prepare(vector);
        let bits = || vector.iter().map(|element| element.to_bits());
        let mut hasher = self.hasher.build_hasher();
        bits().for_each(|element| hasher.write_u32(element));
        let hash = hasher.finish() as u32;
        let same = |&(other_hash, node): &(u32, u32)| {
            other_hash == hash && self.vector(node).iter().map(|element| element.to_bits()).eq(bits())
        };
        if let Some(&(_, node)) = self.by_content.find(widen(hash), same) {
            return (node, false);
        }
        let id = self.free_ids.min().unwrap_or(self.id_limit());
        self.free_ids.remove(id);
        self.row_of_node.insert(id, self.rows() as u32);
        self.vectors.push(vector);
        self.nodes.push([Node { id, hash, owners: Owners::None }]);
        self.by_content.insert_unique(widen(hash), (hash, id), |entry| widen(entry.0));
        (id, true)
    }

    /// Sets a document's nodes, which are sorted and distinct. Returns the nodes that have lost their last owner.
    pub(super) fn assign(&mut self, document: u32, nodes: &[u32]) -> SmallVec<u32, 4> {
        let mut old = SmallVec::<u32, 4>::from(self.nodes_of(document));
        if *old == *nodes {
            return SmallVec::new();
        }
        match old.len() {
            0 => self.documents += 1,
            1 => self.single.remove(document),
            _ => self.list_bytes -= self.several.remove(&document).map_or(0, |nodes| size_of_val(&*nodes)),
        }
        match nodes {
            [] => self.documents -= 1,
            [node] => self.single.insert(document, *node),
            _ => {
                self.list_bytes += size_of_val(nodes);
                self.several.insert(document, nodes.into());
            }
        }
        for &node in nodes.iter().filter(|node| old.binary_search(node).is_err()) {
            self.change_owners(node, |owners| owners.insert(document));
        }
        old.retain(|node| nodes.binary_search(node).is_err());
        old.iter().for_each(|&node| self.change_owners(node, |owners| owners.remove(document)));
        old.retain(|node| !self.is_used(*node));
        if self.several.len() <= self.several.capacity() / 4 {
            self.several.shrink_to_fit();
        }
        if self.by_content.len() <= self.by_content.capacity() / 4 {
            self.by_content.shrink_to_fit(|entry| widen(entry.0));
        }
        old
    }

    fn change_owners(&mut self, node: u32, change: impl FnOnce(&mut Owners)) {
        let row = self.row(node);
        let Node { hash, owners, .. } = &mut self.nodes.get_mut(row)[0];
        self.list_bytes -= owners.bytes();
        change(owners);
        self.list_bytes += owners.bytes();
        if !owners.any_in(None)
            && let Ok(entry) = self.by_content.find_entry(widen(*hash), |entry| entry.1 == node)
        {
            entry.remove();
        }
    }

    /// Frees a node that has no owners. The last row takes the place of its row.
    pub(super) fn free(&mut self, node: u32) {
        let row = self.row(node);
        self.row_of_node.insert(self.nodes.get(self.rows() - 1)[0].id, row as u32);
        self.row_of_node.remove(node);
        self.vectors.swap_remove(row);
        self.nodes.swap_remove(row);
        if node < self.id_limit() {
            self.free_ids.insert(node);
        } else {
            self.free_ids.remove_range(self.id_limit()..node);
        }
    }
}

/// The table uses both the lowest and the highest bits of a hash.
fn widen(hash: u32) -> u64 {
    u64::from(hash) << 32 | u64::from(hash)
}
