//! Validates the edits of a command, and then applies them all in one pass.

use std::mem;
use std::ops::Range;
use std::sync::Arc;

use smallvec::SmallVec;

use crate::value::json::node::Size;
use crate::value::json::{Error, Json, Location, Match, NESTING_MAX, Node, Object, TEXT_BYTES_MAX, Text};

/// Removed values of this size are returned to the caller, which can free them outside its locks.
const GARBAGE_BYTES_MIN: usize = 16 << 10;

/// A change to one node. It has no effect on a node of another type than it names.
#[derive(Debug, Clone)]
pub enum Edit {
    /// Replaces the node.
    Replace(Node),
    /// Removes the node from its parent.
    Remove,
    /// Applies an RFC 7396 merge patch.
    Merge(Node),
    /// Adds a member to an object.
    Add(Text, Node),
    /// Appends to a string.
    Append(Text),
    /// Inserts elements into an array, before an index.
    Insert(usize, Arc<[Node]>),
    /// Removes one element of an array.
    Pop(usize),
    /// Removes the elements of an array that are outside a range.
    Trim(Range<usize>),
}

impl Edit {
    /// The most that the edit adds to `target`.
    fn added(&self, target: &Node) -> Size {
        match (self, target) {
            (Self::Replace(value), _) => value.size(),
            (Self::Merge(patch), _) => patch.size() + Size { heap: merge_growth(target, patch), text: 0 },
            (Self::Add(name, value), Node::Object(object)) => {
                name.size() + value.size() + Size { heap: object.growth(1), text: 2 }
            }
            (Self::Append(suffix), Node::String(text)) => {
                Size { heap: text.growth(suffix.bytes().len()), text: suffix.size().text - 2 }
            }
            (Self::Insert(_, new), Node::Array(array)) => {
                let slots = Size { heap: array.growth(new.len()), text: new.len() };
                new.iter().fold(slots, |sum, element| sum + element.size())
            }
            _ => Size::default(),
        }
    }

    /// The nesting that the edit creates, counted from its target.
    fn nesting(&self) -> usize {
        match self {
            Self::Replace(value) | Self::Merge(value) => value.nesting(),
            Self::Add(_, value) => 1 + value.nesting(),
            Self::Insert(_, new) => 1 + new.iter().map(Node::nesting).max().unwrap_or(0),
            _ => 0,
        }
    }
}

/// The bytes that the objects in `target` allocate to make room for the new members of a patch.
fn merge_growth(target: &Node, patch: &Node) -> usize {
    let (Node::Object(target), Node::Object(patch)) = (target, patch) else { return 0 };
    let (mut bytes, mut new) = (0, 0);
    for (name, value) in patch.iter() {
        match target.find(name.bytes()) {
            Some((_, old)) => bytes += merge_growth(old, value),
            None => new += 1,
        }
    }
    bytes + target.growth(new)
}

/// Edits that keep a document within its limits. A plan is valid as long as its targets keep their slots.
#[derive(Debug, Clone, Default)]
pub struct Plan {
    /// In document order, so the edits below a node follow that node's edit.
    edits: SmallVec<(Location, Edit), 1>,
    added: Size,
}

impl Plan {
    /// Validates edits to `document`. A node that matched several times is edited once, and edits inside a
    /// node that is replaced or removed are dropped.
    pub fn new<'d>(
        document: &'d Json,
        edits: impl IntoIterator<Item = (Match<'d>, Edit)>,
    ) -> Result<Self, Error> {
        let mut edits: SmallVec<_, 1> = edits.into_iter().collect();
        edits.sort_by(|(left, _), (right, _)| left.location.cmp(&right.location));
        edits.dedup_by(|(next, _), (kept, edit)| match edit {
            Edit::Replace(_) | Edit::Remove => next.location.starts_with(&kept.location),
            _ => next.location == kept.location,
        });
        let replaced = edits.iter().filter(|(_, edit)| matches!(edit, Edit::Replace(_)));
        let remaining =
            document.root.text_bytes() - replaced.map(|(old, _)| old.node.text_bytes()).sum::<usize>();
        let mut plan = Self { edits: SmallVec::with_capacity(edits.len()), added: Size::default() };
        for (target, edit) in &edits {
            plan.added = plan.added + edit.added(target.node);
            if remaining + plan.added.text > TEXT_BYTES_MAX {
                return Err(Error::TooLarge);
            }
        }
        for (target, edit) in edits {
            if target.location.len() + edit.nesting() > NESTING_MAX {
                return Err(Error::TooDeep);
            }
            plan.edits.push((target.location, edit));
        }
        Ok(plan)
    }

    /// The edits, in document order.
    pub fn edits(&self) -> &[(Location, Edit)] {
        &self.edits
    }

    /// An upper estimate of the memory that the edits add.
    pub fn heap_bytes(&self) -> usize {
        self.added.heap
    }

    /// The most text that the edits add.
    pub fn text_bytes(&self) -> usize {
        self.added.text
    }
}

impl Json {
    /// Applies a plan that was made for this document. Returns the large values that it removed, if any.
    pub fn apply(&mut self, plan: Plan) -> Option<Self> {
        let mut editor = Editor { copies: plan.edits.len() > 1, garbage: Vec::new() };
        editor.visit(&mut self.root, &plan.edits, 0);
        (!editor.garbage.is_empty()).then(|| Self { root: editor.garbage.into() })
    }
}

struct Editor {
    /// Whether the edits may share their values, so that each target needs a copy.
    copies: bool,
    garbage: Vec<Node>,
}

impl Editor {
    /// Applies the edits at and below a node. Children come first, because a node's own edit can move them.
    fn visit(&mut self, node: &mut Node, edits: &[(Location, Edit)], depth: usize) {
        let (own, below) = match edits {
            [(location, edit), below @ ..] if location.len() == depth => (Some(edit), below),
            _ => (None, edits),
        };
        let mut removed = SmallVec::<usize, 2>::new();
        for group in below.chunk_by(|(left, _), (right, _)| left[depth] == right[depth]) {
            let (location, edit) = &group[0];
            let slot = location[depth] as usize;
            let change = |child: &mut Node| self.visit(child, group, depth + 1);
            match node {
                _ if matches!(edit, Edit::Remove) && location.len() == depth + 1 => removed.push(slot),
                Node::Array(array) => Arc::make_mut(array).update(slot, change),
                Node::Object(object) => Arc::make_mut(object).update(slot, change),
                _ => {}
            }
        }
        match node {
            _ if removed.is_empty() => {}
            Node::Array(array) => Arc::make_mut(array).remove(&removed, |old| self.discard(old)),
            Node::Object(object) => Arc::make_mut(object).remove(&removed, |old| self.discard(old)),
            _ => {}
        }
        if let Some(edit) = own {
            self.edit(node, edit);
        }
    }

    fn edit(&mut self, node: &mut Node, edit: &Edit) {
        match (edit, node) {
            (Edit::Replace(value), node) => self.discard(mem::replace(node, self.own(value))),
            (Edit::Merge(patch), node) => self.merge(node, patch),
            (Edit::Add(name, value), Node::Object(object)) => {
                Arc::make_mut(object).insert(name.deep_copy(), self.own(value))
            }
            (Edit::Append(suffix), Node::String(text)) => text.append(suffix),
            (Edit::Insert(index, new), Node::Array(array)) => {
                Arc::make_mut(array).insert(*index, new.iter().map(|element| self.own(element)));
            }
            (Edit::Pop(index), Node::Array(array)) => {
                Arc::make_mut(array).remove(&[*index], |old| self.discard(old))
            }
            (Edit::Trim(kept), Node::Array(array)) => {
                let array = Arc::make_mut(array);
                array.remove_range(kept.end..array.len(), |old| self.discard(old));
                array.remove_range(0..kept.start, |old| self.discard(old));
            }
            _ => {}
        }
    }

    fn merge(&mut self, target: &mut Node, patch: &Node) {
        let Node::Object(members) = patch else { return self.discard(mem::replace(target, self.own(patch))) };
        let Node::Object(object) = target else {
            self.discard(mem::replace(target, Object::default().into()));
            return self.merge(target, patch);
        };
        let object = Arc::make_mut(object);
        for (name, value) in members.iter() {
            match (object.find(name.bytes()).map(|(slot, _)| slot), value) {
                (slot, Node::Null) => object.remove(slot.as_slice(), |old| self.discard(old)),
                (Some(slot), _) => object.update(slot, |old| self.merge(old, value)),
                (None, _) => {
                    let mut new = Node::Null;
                    self.merge(&mut new, value);
                    object.insert(name.deep_copy(), new);
                }
            }
        }
    }

    fn own(&self, value: &Node) -> Node {
        if self.copies { value.deep_copy() } else { value.clone() }
    }

    fn discard(&mut self, old: Node) {
        if old.heap_bytes() >= GARBAGE_BYTES_MIN {
            self.garbage.push(old);
        }
    }
}
