//! Point-in-time views of large values, which are encoded without the shard's lock.

pub mod string;

use std::sync::Arc;

use crate::value::Value;
use crate::value::frozen::string::FrozenString;
use crate::value::shareable::Merge;

/// A value as it was when it was frozen. It shares its memory with the live value, and outlives it if
/// necessary.
#[derive(Debug)]
pub struct Frozen(pub(crate) Content);

#[derive(Debug)]
pub(crate) enum Content {
    String(Arc<FrozenString>),
    /// A value without its indexes. It can only be read in storage order.
    Other(Value),
}

impl Value {
    /// Returns a view that later writes do not affect, without copying the elements.
    pub fn freeze(&mut self) -> Frozen {
        if let Self::Str(string) = self {
            return Frozen(Content::String(Arc::new(FrozenString::of(string))));
        }
        Frozen(Content::Other(match self {
            Self::Bloom(filter) => filter.share().into(),
            Self::Cuckoo(filter) => filter.share().into(),
            Self::Hash(hash) => hash.share().into(),
            Self::Json(json) => json.share().into(),
            Self::List(list) => list.share().into(),
            Self::Set(set) => set.share().into(),
            Self::Sketch(sketch) => sketch.share().into(),
            Self::Stream(stream) => stream.share().into(),
            Self::ZSet(zset) => zset.share().into(),
            other => other.clone(),
        }))
    }

    /// Frees the old versions of about `budget` elements that changed while the value was frozen.
    pub fn merge(&mut self, budget: usize) -> Merge {
        match self {
            Self::Bloom(filter) => filter.merge(budget),
            Self::Cuckoo(filter) => filter.merge(budget),
            Self::Hash(hash) => hash.merge(budget),
            Self::List(list) => list.merge(budget),
            Self::Set(set) => set.merge(budget),
            Self::Sketch(sketch) => sketch.merge(budget),
            Self::Stream(stream) => stream.merge(budget),
            Self::ZSet(zset) => zset.merge(budget),
            _ => Merge::Done,
        }
    }
}
