//! JSON documents.
//!
//! A document is a tree of [`Node`]s. Each container stores the size of its subtree, so an update touches
//! only the containers on its path. Containers are copied on write while a snapshot shares them.
//!
//! A write has three steps: a [`Path`] selects nodes, a [`Plan`] validates the edits, and [`Json::apply`]
//! makes them. Only the first two can fail.

mod array;
mod error;
mod node;
mod number;
mod object;
mod parse;
mod path;
mod plan;
mod precision;
mod print;
mod text;

#[cfg(test)]
pub(crate) mod tests;

pub use array::Array;
pub use error::Error;
pub use node::Node;
pub use number::Operation;
pub use object::Object;
pub use parse::{parse, parse_bytes, parse_first};
pub use path::{Budget, Location, Match, Matches, Path, Step};
pub use plan::{Edit, Plan};
pub use precision::Precision;
pub use print::Layout;
pub use text::Text;

use crate::value::DataType;
use crate::value::relocation::{Progress, Relocation};
use crate::value::shareable::Merge;

/// The maximum nesting depth of arrays and objects. With the innermost value, a document has 128 levels.
pub const NESTING_MAX: usize = 127;
/// The largest document, measured as JSON text without whitespace.
pub const TEXT_BYTES_MAX: usize = 128 << 20;

/// A JSON document. Equality includes the order of object members.
#[derive(Debug, Default, PartialEq)]
pub struct Json {
    root: Node,
}

impl Clone for Json {
    /// Copies all nodes, so that each document owns the memory that it accounts for.
    fn clone(&self) -> Self {
        Self { root: self.root.deep_copy() }
    }
}

impl Json {
    /// A document with this root, unless it exceeds a limit.
    pub fn new(root: Node) -> Result<Self, Error> {
        if root.text_bytes() > TEXT_BYTES_MAX {
            return Err(Error::TooLarge);
        }
        if root.nesting() > NESTING_MAX { Err(Error::TooDeep) } else { Ok(Self { root }) }
    }

    /// The top-level value.
    pub fn root(&self) -> &Node {
        &self.root
    }

    /// A point-in-time view that shares the document's memory, in constant time.
    pub fn share(&self) -> Self {
        Self { root: self.root.clone() }
    }
}

impl DataType for Json {
    const NAMES: &[&str] = &["ReJSON-RL"];

    fn heap_bytes(&self) -> usize {
        self.root.heap_bytes()
    }

    fn share(&mut self) -> Self {
        Self::share(&*self)
    }

    fn relocate(&mut self, relocation: &mut Relocation<'_>) -> Progress {
        self.root.relocate(relocation)
    }

    /// Containers are copied on write, so nothing is left to merge.
    fn merge(&mut self, _: usize) -> Merge {
        Merge::Done
    }
}
