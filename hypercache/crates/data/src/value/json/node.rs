//! A value in a document.

use std::ops::{Add, Sub};
use std::sync::Arc;

use crate::value::json::{Array, Object, Text};
use crate::value::relocation::{Progress, Relocation};
use crate::value::size_class::size_class;

/// A JSON value, in 16 bytes. A clone shares the memory of the original.
///
/// A child is addressed by its slot: its index in an array, or its position in an object's storage.
#[derive(Debug, Clone, Default, PartialEq)]
pub enum Node {
    /// `null`.
    #[default]
    Null,
    /// `true` or `false`.
    Bool(bool),
    /// A signed 64-bit integer.
    Integer(i64),
    /// An integer above `i64::MAX`.
    Unsigned(u64),
    /// A finite floating-point number.
    Float(f64),
    String(Text),
    Array(Arc<Array>),
    Object(Arc<Object>),
}

/// Allocated bytes, and bytes of JSON text without whitespace.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Size {
    pub heap: usize,
    pub text: usize,
}

impl Add for Size {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self { heap: self.heap + other.heap, text: self.text + other.text }
    }
}

impl Sub for Size {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        Self { heap: self.heap - other.heap, text: self.text - other.text }
    }
}

/// The allocation of an `Arc<T>`, with its two reference counts.
pub(super) fn arc_bytes<T>() -> usize {
    size_class(2 * size_of::<usize>() + size_of::<T>())
}

impl From<u64> for Node {
    fn from(number: u64) -> Self {
        i64::try_from(number).map_or(Self::Unsigned(number), Self::Integer)
    }
}

impl From<Vec<Node>> for Node {
    fn from(elements: Vec<Node>) -> Self {
        Self::Array(Arc::new(Array::new(elements)))
    }
}

impl From<Object> for Node {
    fn from(mut object: Object) -> Self {
        object.shrink();
        Self::Object(Arc::new(object))
    }
}

impl Node {
    /// The name that `JSON.TYPE` returns.
    pub fn type_name(&self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::Bool(_) => "boolean",
            Self::Integer(_) | Self::Unsigned(_) => "integer",
            Self::Float(_) => "number",
            Self::String(_) => "string",
            Self::Array(_) => "array",
            Self::Object(_) => "object",
        }
    }

    pub fn as_text(&self) -> Option<&Text> {
        if let Self::String(text) = self { Some(text) } else { None }
    }

    pub fn as_array(&self) -> Option<&Array> {
        if let Self::Array(array) = self { Some(array) } else { None }
    }

    pub fn as_object(&self) -> Option<&Object> {
        if let Self::Object(object) = self { Some(object) } else { None }
    }

    /// The number of elements or members, if this is a container.
    pub fn child_count(&self) -> Option<usize> {
        self.as_array().map(Array::len).or_else(|| self.as_object().map(Object::len))
    }

    /// The allocated bytes, in constant time.
    pub fn heap_bytes(&self) -> usize {
        self.size().heap
    }

    /// The length as JSON text without whitespace, in constant time.
    pub fn text_bytes(&self) -> usize {
        self.size().text
    }

    /// Compares two values, ignoring the order of object members. `same` compares the scalars.
    pub fn is_equivalent(&self, other: &Self, same: fn(&Self, &Self) -> bool) -> bool {
        match (self, other) {
            (Self::Array(left), Self::Array(right)) => {
                left.len() == right.len()
                    && left.iter().zip(right.iter()).all(|(a, b)| a.is_equivalent(b, same))
            }
            (Self::Object(left), Self::Object(right)) => {
                left.len() == right.len()
                    && left.iter().all(|(name, a)| {
                        right.find(name.bytes()).is_some_and(|(_, b)| a.is_equivalent(b, same))
                    })
            }
            _ => same(self, other),
        }
    }

    pub(super) fn size(&self) -> Size {
        let text = match self {
            Self::Null | Self::Bool(true) => 4,
            Self::Bool(false) => 5,
            Self::Integer(number) => itoa::Buffer::new().format(*number).len(),
            Self::Unsigned(number) => itoa::Buffer::new().format(*number).len(),
            Self::Float(number) => ryu::Buffer::new().format_finite(*number).len(),
            Self::String(text) => return text.size(),
            Self::Array(array) => return array.size(),
            Self::Object(object) => return object.size(),
        };
        Size { heap: 0, text }
    }

    /// The children in document order, with their slots.
    pub(super) fn children(&self) -> impl Iterator<Item = (usize, &Self)> {
        let slots = match self {
            Self::Array(array) => array.len(),
            Self::Object(object) => object.slots(),
            _ => 0,
        };
        (0..slots).filter_map(move |slot| match self {
            Self::Array(array) => Some((slot, array.get(slot)?)),
            _ => Some((slot, self.as_object()?.get(slot)?)),
        })
    }

    /// The nesting depth of containers, including this node.
    pub(super) fn nesting(&self) -> usize {
        self.child_count()
            .map_or(0, |_| 1 + self.children().map(|(_, child)| child.nesting()).max().unwrap_or(0))
    }

    pub(super) fn relocate(&mut self, relocation: &mut Relocation<'_>) -> Progress {
        match self {
            Self::String(text) => text.relocate(relocation),
            Self::Array(array) => relocation.arc(array, Array::relocate),
            Self::Object(object) => relocation.arc(object, Object::relocate),
            _ => Ok(()),
        }
    }

    /// A copy that shares no memory.
    pub(super) fn deep_copy(&self) -> Self {
        match self {
            Self::String(text) => Self::String(text.deep_copy()),
            Self::Array(array) => array.iter().map(Self::deep_copy).collect::<Vec<_>>().into(),
            Self::Object(object) => object
                .iter()
                .map(|(name, value)| (name.deep_copy(), value.deep_copy()))
                .collect::<Object>()
                .into(),
            scalar => scalar.clone(),
        }
    }
}
