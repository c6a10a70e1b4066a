//! Estimates the memory of the standard library's B-trees.

use crate::value::size_class::size_class;

/// The elements that fit in a node.
const NODE_ELEMENTS: usize = 11;
/// The elements per leaf after insertions in ascending order, which leave the most space unused.
const LEAF_ELEMENTS: usize = 7;
const NODE_HEADER_BYTES: usize = 12;

/// The bytes of a tree with `len` elements of type `T`. The caller must have freed the root of an emptied tree.
pub(crate) fn tree_bytes<T>(len: usize) -> usize {
    let leaf_bytes = NODE_HEADER_BYTES + NODE_ELEMENTS * size_of::<T>();
    if len <= NODE_ELEMENTS {
        return len.min(1) * size_class(leaf_bytes);
    }
    let leaves = (len + 2) / LEAF_ELEMENTS;
    let branch_bytes = leaf_bytes + (NODE_ELEMENTS + 1) * size_of::<usize>();
    leaves * size_class(leaf_bytes) + leaves.div_ceil(LEAF_ELEMENTS - 1) * size_class(branch_bytes)
}
