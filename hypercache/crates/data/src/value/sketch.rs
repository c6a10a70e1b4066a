//! Sketches: fixed-size summaries of a stream of items or numbers.
//!
//! Replicas and WAL replay repeat each write, so every result must be the same on all platforms and in all
//! versions. The hashes are therefore unseeded, transcendental functions come from `libm`, and reads never
//! change a sketch.

pub mod count_min;
pub mod grid;
pub mod t_digest;
pub mod top_k;

use crate::value::Value;
use crate::value::shareable::Merge;
use crate::value::sketch::count_min::CountMin;
use crate::value::sketch::t_digest::TDigest;
use crate::value::sketch::top_k::TopK;

/// A sketch of any type.
#[derive(Debug, Clone, PartialEq)]
pub enum Sketch {
    /// Estimates the count of any item.
    CountMin(CountMin),
    /// Tracks the most frequent items.
    TopK(TopK),
    /// Estimates quantiles.
    TDigest(TDigest),
}

/// A count would leave its range.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Overflow;

impl Sketch {
    /// Bytes on the heap, in constant time.
    pub fn heap_bytes(&self) -> usize {
        match self {
            Self::CountMin(sketch) => sketch.heap_bytes(),
            Self::TopK(sketch) => sketch.heap_bytes(),
            Self::TDigest(sketch) => sketch.heap_bytes(),
        }
    }

    /// The position of its type name among `CMSk-TYPE`, `TopK-TYPE` and `TDIS-TYPE`.
    pub fn type_index(&self) -> usize {
        match self {
            Self::CountMin(_) => 0,
            Self::TopK(_) => 1,
            Self::TDigest(_) => 2,
        }
    }

    /// See `Value::freeze`.
    pub fn share(&mut self) -> Self {
        match self {
            Self::CountMin(sketch) => Self::CountMin(sketch.share()),
            Self::TopK(sketch) => Self::TopK(sketch.share()),
            Self::TDigest(sketch) => Self::TDigest(sketch.share()),
        }
    }

    /// See `Value::merge`.
    pub fn merge(&mut self, budget: usize) -> Merge {
        match self {
            Self::CountMin(sketch) => sketch.merge(budget),
            Self::TopK(sketch) => sketch.merge(budget),
            Self::TDigest(sketch) => sketch.merge(budget),
        }
    }
}

impl From<CountMin> for Value {
    fn from(sketch: CountMin) -> Self {
        Self::Sketch(Box::new(Sketch::CountMin(sketch)))
    }
}

impl From<TopK> for Value {
    fn from(sketch: TopK) -> Self {
        Self::Sketch(Box::new(Sketch::TopK(sketch)))
    }
}

impl From<TDigest> for Value {
    fn from(sketch: TDigest) -> Self {
        Self::Sketch(Box::new(Sketch::TDigest(sketch)))
    }
}

#[cfg(test)]
mod samples;
