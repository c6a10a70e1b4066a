//! An order-statistic B+ tree: finds an entry by rank, or an entry's rank, in logarithmic time.
//!
//! The tree stores only scores and record slots. Ordering equal scores requires the records, so the caller
//! supplies the comparison: a predicate that is true for all entries before a position, and false for the rest.

use std::ops::Range;

use crate::value::relocation::{Progress, Relocation};

/// The maximum number of entries in a leaf.
const LEAF_MAX: usize = 64;
/// The maximum number of children of an inner node.
const INNER_MAX: usize = 32;

/// A score in an order-preserving bit encoding, and a slot. The score is split in halves to fit in 12 bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Entry {
    score: [u32; 2],
    pub slot: u32,
}

impl Entry {
    /// The score must not be NaN or negative zero.
    pub(super) fn new(score: f64, slot: u32) -> Self {
        let bits = score.to_bits();
        Self::of_ordinal(if score.is_sign_negative() { !bits } else { bits | 1 << 63 }, slot)
    }

    /// An entry that is ordered by an integer instead of a score.
    pub fn of_ordinal(ordinal: u64, slot: u32) -> Self {
        Self { score: [(ordinal >> 32) as u32, ordinal as u32], slot }
    }

    pub fn ordinal(self) -> u64 {
        u64::from(self.score[0]) << 32 | u64::from(self.score[1])
    }

    pub(super) fn score(self) -> f64 {
        let ordered = self.ordinal();
        f64::from_bits(if ordered >> 63 == 0 { !ordered } else { ordered & !(1 << 63) })
    }
}

#[derive(Debug)]
pub struct Tree {
    root: Node,
    /// The total capacity of the nodes, in bytes.
    bytes: usize,
}

#[derive(Debug, Clone)]
enum Node {
    Leaf(Vec<Entry>),
    Inner(Vec<Child>),
}

#[derive(Debug, Clone)]
struct Child {
    /// The first entry of the subtree.
    first: Entry,
    /// The number of entries in the subtree.
    len: u32,
    node: Node,
}

impl Clone for Tree {
    fn clone(&self) -> Self {
        let root = self.root.clone();
        let bytes = root.bytes();
        Self { root, bytes }
    }
}

impl Tree {
    pub(in crate::value) fn new() -> Self {
        Self { root: Node::Leaf(Vec::new()), bytes: 0 }
    }

    /// The number of entries.
    pub fn count(&self) -> usize {
        self.root.len() as usize
    }

    /// Inserts an entry at the partition point of `before`.
    pub fn insert(&mut self, entry: Entry, before: &impl Fn(Entry) -> bool) {
        let Some(upper) = self.root.insert(entry, before, &mut self.bytes) else { return };
        let lower = std::mem::replace(&mut self.root, Node::Leaf(Vec::new()));
        let mut children = Vec::new();
        changed(&mut children, &mut self.bytes, |children| {
            children.reserve_exact(4);
            children.extend([Child::new(lower), Child::new(upper)]);
        });
        self.root = Node::Inner(children);
    }

    /// Removes and visits the entries of these ranks, which must be in range.
    pub fn remove(&mut self, mut ranks: Range<usize>, mut visit: impl FnMut(Entry)) {
        while !ranks.is_empty() {
            ranks.end -= self.root.remove(ranks.start, ranks.len(), &mut self.bytes, &mut visit);
            while let Node::Inner(children) = &mut self.root
                && children.len() < 2
            {
                self.bytes -= children.capacity() * size_of::<Child>();
                self.root = children.pop().map_or(Node::Leaf(Vec::new()), |only| only.node);
            }
        }
    }

    /// The number of entries that satisfy `before`.
    pub fn rank(&self, before: &impl Fn(Entry) -> bool) -> usize {
        let (mut node, mut rank) = (&self.root, 0);
        loop {
            match node {
                Node::Leaf(entries) => return rank + entries.partition_point(|entry| before(*entry)),
                Node::Inner(children) => {
                    let at = child_before(children, before);
                    rank += children[..at].iter().map(|child| child.len as usize).sum::<usize>();
                    node = &children[at].node;
                }
            }
        }
    }

    /// The leaf that contains the entry at `rank`, and the rank of the leaf's first entry.
    fn leaf(&self, rank: usize) -> (&[Entry], usize) {
        let (mut node, mut start) = (&self.root, 0);
        loop {
            match node {
                Node::Leaf(entries) => return (entries, start),
                Node::Inner(children) => {
                    let (at, within) = child_of_rank(children, rank - start);
                    start = rank - within;
                    node = &children[at].node;
                }
            }
        }
    }

    /// The entry at a rank, which must be in range.
    pub fn get(&self, rank: usize) -> Entry {
        let (entries, start) = self.leaf(rank);
        entries[rank - start]
    }

    /// The entries of a range of ranks, from either end. Each leaf is looked up once.
    pub(super) fn range(&self, ranks: Range<usize>) -> impl DoubleEndedIterator<Item = Entry> {
        let (mut leaf, mut start): (&[Entry], _) = (&[], 0);
        ranks.map(move |rank| {
            if rank.checked_sub(start).is_none_or(|within| within >= leaf.len()) {
                (leaf, start) = self.leaf(rank);
            }
            leaf[rank - start]
        })
    }

    /// Changes the slot of the last entry that satisfies `up_to`.
    pub(super) fn set_slot(&mut self, up_to: &impl Fn(Entry) -> bool, old: u32, new: u32) {
        let mut node = &mut self.root;
        loop {
            match node {
                Node::Leaf(entries) => {
                    // A scan of one leaf is cheaper than comparisons that read records.
                    entries.iter_mut().find(|entry| entry.slot == old).expect("the slot is in use").slot =
                        new;
                    return;
                }
                Node::Inner(children) => {
                    let at = child_before(children, up_to);
                    if children[at].first.slot == old {
                        children[at].first.slot = new;
                    }
                    node = &mut children[at].node;
                }
            }
        }
    }

    /// Passes every slot to `change`.
    pub(super) fn renumber(&mut self, change: &impl Fn(&mut u32)) {
        self.root.renumber(change);
    }

    pub(in crate::value) fn relocate(&mut self, relocation: &mut Relocation<'_>) -> Progress {
        self.root.relocate(relocation, &mut self.bytes)
    }

    pub fn heap_bytes(&self) -> usize {
        self.bytes
    }

    /// Asserts that each node's cached first entry and count, and the total size, are correct.
    #[cfg(test)]
    pub(super) fn check(&self) {
        self.root.check();
        assert_eq!(self.bytes, self.root.bytes());
    }
}

impl Child {
    fn new(node: Node) -> Self {
        Self { first: node.first(), len: node.len(), node }
    }
}

impl Node {
    fn first(&self) -> Entry {
        match self {
            Self::Leaf(entries) => entries[0],
            Self::Inner(children) => children[0].first,
        }
    }

    fn len(&self) -> u32 {
        match self {
            Self::Leaf(entries) => entries.len() as u32,
            Self::Inner(children) => children.iter().map(|child| child.len).sum(),
        }
    }

    /// Heap bytes of the subtree.
    fn bytes(&self) -> usize {
        match self {
            Self::Leaf(entries) => entries.capacity() * size_of::<Entry>(),
            Self::Inner(children) => {
                let below: usize = children.iter().map(|child| child.node.bytes()).sum();
                children.capacity() * size_of::<Child>() + below
            }
        }
    }

    /// Inserts an entry. Returns the upper part if the node was split.
    fn insert(&mut self, entry: Entry, before: &impl Fn(Entry) -> bool, bytes: &mut usize) -> Option<Self> {
        match self {
            Self::Leaf(entries) => {
                let at = entries.partition_point(|other| before(*other));
                insert_at(entries, at, entry, LEAF_MAX, bytes).map(Self::Leaf)
            }
            Self::Inner(children) => {
                let at = child_before(children, before);
                let child = &mut children[at];
                let upper = child.node.insert(entry, before, bytes);
                child.first = child.node.first();
                child.len += 1;
                let upper = Child::new(upper?);
                child.len -= upper.len;
                insert_at(children, at + 1, upper, INNER_MAX, bytes).map(Self::Inner)
            }
        }
    }

    /// Removes up to `count` entries from `rank` to the end of its leaf. Returns their number.
    fn remove(
        &mut self,
        rank: usize,
        count: usize,
        bytes: &mut usize,
        visit: &mut impl FnMut(Entry),
    ) -> usize {
        match self {
            Self::Leaf(entries) => changed(entries, bytes, |entries| {
                let removed = count.min(entries.len() - rank);
                entries.drain(rank..rank + removed).for_each(visit);
                if entries.capacity() > 2 * entries.len() + 16 {
                    entries.shrink_to(entries.len() + entries.len() / 4);
                }
                removed
            }),
            Self::Inner(children) => {
                let (at, within) = child_of_rank(children, rank);
                let child = &mut children[at];
                let removed = child.node.remove(within, count, bytes, visit);
                child.len -= removed as u32;
                if child.len == 0 {
                    *bytes -= children.remove(at).node.bytes();
                    return removed;
                }
                child.first = child.node.first();
                if child.node.is_sparse() {
                    join(children, at, bytes);
                }
                removed
            }
        }
    }

    fn renumber(&mut self, change: &impl Fn(&mut u32)) {
        match self {
            Self::Leaf(entries) => entries.iter_mut().for_each(|entry| change(&mut entry.slot)),
            Self::Inner(children) => children.iter_mut().for_each(|child| {
                change(&mut child.first.slot);
                child.node.renumber(change);
            }),
        }
    }

    fn relocate(&mut self, relocation: &mut Relocation<'_>, bytes: &mut usize) -> Progress {
        match self {
            Self::Leaf(entries) => changed(entries, bytes, |entries| relocation.vec(entries)),
            Self::Inner(children) => {
                relocation
                    .each(children.len(), |relocation, at| children[at].node.relocate(relocation, bytes))?;
                changed(children, bytes, |children| relocation.vec(children));
            }
        }
        Ok(())
    }

    /// The node's current and maximum number of items.
    fn fill(&self) -> (usize, usize) {
        match self {
            Self::Leaf(entries) => (entries.len(), LEAF_MAX),
            Self::Inner(children) => (children.len(), INNER_MAX),
        }
    }

    fn is_sparse(&self) -> bool {
        let (used, most) = self.fill();
        used < most / 3
    }

    #[cfg(test)]
    fn check(&self) {
        if let Self::Inner(children) = self {
            assert!(!children.is_empty());
            for child in children {
                assert_eq!((child.first, child.len), (child.node.first(), child.node.len()));
                child.node.check();
            }
        }
    }
}

/// The child that contains the partition point of `before`.
fn child_before(children: &[Child], before: &impl Fn(Entry) -> bool) -> usize {
    children.partition_point(|child| before(child.first)).saturating_sub(1)
}

/// The index of the child that contains the entry at `rank`, and the entry's rank within that child.
fn child_of_rank(children: &[Child], mut rank: usize) -> (usize, usize) {
    for (at, child) in children.iter().enumerate() {
        if rank < child.len as usize {
            return (at, rank);
        }
        rank -= child.len as usize;
    }
    unreachable!("a rank is below the number of entries")
}

/// Inserts into a node of at most `most` items. Returns the upper part if the node was split. Appending to a full node
/// leaves it full, so ascending insertions pack the tree densely. So do descending insertions, as from a snapshot.
fn insert_at<T>(items: &mut Vec<T>, at: usize, item: T, most: usize, bytes: &mut usize) -> Option<Vec<T>> {
    if items.len() < most {
        changed(items, bytes, |items| {
            if items.len() == items.capacity() {
                items.reserve_exact((items.len() / 4).max(4).min(most - items.len()));
            }
            items.insert(at, item);
        });
        return None;
    }
    let mut upper = match at {
        0 => items.split_off(1),
        _ if at == items.len() => Vec::new(),
        _ => items.split_off(most / 2),
    };
    changed(items, bytes, Vec::shrink_to_fit);
    *bytes += upper.capacity() * size_of::<T>();
    match at.checked_sub(items.len()) {
        Some(at) => insert_at(&mut upper, at, item, most, bytes),
        None => insert_at(items, at, item, most, bytes),
    };
    Some(upper)
}

/// Merges a sparse child with a neighbour if the result is at most three quarters full.
fn join(children: &mut Vec<Child>, at: usize, bytes: &mut usize) {
    let fits = |left: usize| {
        let (Some(lower), Some(upper)) = (children.get(left), children.get(left + 1)) else { return false };
        let ((lower, most), (upper, _)) = (lower.node.fill(), upper.node.fill());
        lower + upper <= most * 3 / 4
    };
    let Some(left) = [Some(at), at.checked_sub(1)].into_iter().flatten().find(|left| fits(*left)) else {
        return;
    };
    let upper = children.remove(left + 1);
    let lower = &mut children[left];
    lower.len += upper.len;
    match (&mut lower.node, upper.node) {
        (Node::Leaf(lower), Node::Leaf(upper)) => append(lower, upper, bytes),
        (Node::Inner(lower), Node::Inner(upper)) => append(lower, upper, bytes),
        _ => unreachable!("all leaves are equally deep"),
    }
}

fn append<T>(lower: &mut Vec<T>, upper: Vec<T>, bytes: &mut usize) {
    *bytes -= upper.capacity() * size_of::<T>();
    changed(lower, bytes, |lower| {
        lower.reserve_exact(upper.len());
        lower.extend(upper);
    });
}

fn changed<T, R>(items: &mut Vec<T>, bytes: &mut usize, change: impl FnOnce(&mut Vec<T>) -> R) -> R {
    let before = items.capacity();
    let result = change(items);
    *bytes = *bytes + items.capacity() * size_of::<T>() - before * size_of::<T>();
    result
}
