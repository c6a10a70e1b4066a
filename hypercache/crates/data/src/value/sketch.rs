//! Sketches: fixed-size summaries of a stream of items or numbers.
//!
//! Replicas and WAL replay repeat each write, so every result must be the same on all platforms and in all
//! versions. The hashes are therefore unseeded, transcendental functions come from `libm`, and reads never
//! change a sketch.

pub mod count_min;
pub mod grid;
pub mod t_digest;
pub mod top_k;

use crate::value::relocation::{Progress, Relocation};
use crate::value::shareable::Merge;
use crate::value::sketch::count_min::CountMin;
use crate::value::sketch::t_digest::TDigest;
use crate::value::sketch::top_k::TopK;
use crate::value::view::ValueRef;
use crate::value::{Collection, DataType, Value};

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

impl DataType for Sketch {
    const NAMES: &[&str] = &["CMSk-TYPE", "TopK-TYPE", "TDIS-TYPE"];

    fn name_index(&self) -> usize {
        match self {
            Self::CountMin(_) => 0,
            Self::TopK(_) => 1,
            Self::TDigest(_) => 2,
        }
    }

    fn heap_bytes(&self) -> usize {
        match self {
            Self::CountMin(sketch) => sketch.grid.heap_bytes(),
            Self::TopK(sketch) => sketch.heap_bytes(),
            Self::TDigest(sketch) => sketch.heap_bytes(),
        }
    }

    fn share(&mut self) -> Self {
        match self {
            Self::CountMin(sketch) => Self::CountMin(CountMin { grid: sketch.grid.share(), ..*sketch }),
            Self::TopK(sketch) => Self::TopK(sketch.share()),
            Self::TDigest(sketch) => Self::TDigest(sketch.share()),
        }
    }

    fn relocate(&mut self, relocation: &mut Relocation<'_>) -> Progress {
        let array = match self {
            Self::CountMin(sketch) => &mut sketch.grid.cells,
            Self::TopK(sketch) => {
                sketch.heap.relocate(relocation)?;
                &mut sketch.grid.cells
            }
            Self::TDigest(sketch) => &mut sketch.nodes,
        };
        relocation.byte_array(array);
        Ok(())
    }

    fn merge(&mut self, budget: usize) -> Merge {
        match self {
            Self::CountMin(sketch) => sketch.grid.cells.merge(budget),
            Self::TopK(sketch) => sketch.merge(budget),
            Self::TDigest(sketch) => sketch.nodes.merge(budget),
        }
    }
}

macro_rules! variants {
    ($($type:ident),*) => {$(
        impl From<$type> for Value {
            fn from(sketch: $type) -> Self {
                Sketch::$type(sketch).into()
            }
        }

        impl Collection for $type {
            fn of(value: ValueRef<'_>) -> Option<&Self> {
                if let Sketch::$type(sketch) = value.as_sketch()? { Some(sketch) } else { None }
            }

            fn of_mut(value: &mut Value) -> Option<&mut Self> {
                if let Sketch::$type(sketch) = value.as_sketch_mut()? { Some(sketch) } else { None }
            }
        }
    )*};
}
variants!(CountMin, TopK, TDigest);

#[cfg(test)]
mod samples;
