//! A parsed query. Field names and parameters are resolved, and words are folded.

mod filters;
mod parser;
pub mod scanner;
mod vectors;

use std::ops::RangeInclusive;
use std::sync::Arc;

use hypercache_data::value::geo::shape::Shape;
pub use parser::{Settings, parse};

use crate::pattern::Pattern;
use crate::vector::HybridPolicy;

/// The positions of the `TEXT` fields that a clause searches.
pub type Scope = Arc<[usize]>;

#[derive(Debug)]
pub struct Query {
    /// For KNN, the filter.
    pub root: Clause,
    /// The vector ranges, and last the KNN clause.
    pub vectors: Vec<VectorQuery>,
    /// The K of KNN.
    pub knn: Option<usize>,
}

/// A condition on documents. A `usize` is the position of a field, unless stated otherwise.
#[derive(Debug)]
pub enum Clause {
    All,
    And(Vec<Clause>),
    /// Without children, it matches nothing.
    Or(Vec<Clause>),
    Not(Box<Clause>),
    /// Matches every document, and adds its child's score.
    Optional(Box<Clause>),
    Weighted(f64, Box<Clause>),
    Text(Scope, Text),
    /// Any word in one of the fields.
    HasWords(Scope),
    Tags(usize, Vec<Tag>),
    Range(usize, RangeInclusive<f64>),
    Near(usize, Shape),
    Missing(usize),
    /// A position in `Query::vectors`.
    VectorRange(usize),
}

#[derive(Debug)]
pub enum Text {
    /// A word, and its stem unless it is searched verbatim.
    Word(Vec<u8>, Option<Vec<u8>>),
    /// Two or more consecutive words.
    Phrase(Vec<Vec<u8>>),
    Pattern(Pattern),
}

#[derive(Debug)]
pub enum Tag {
    Exact(Vec<u8>),
    Pattern(Pattern),
}

#[derive(Debug, Default)]
pub struct VectorQuery {
    pub field: usize,
    pub vector: Vec<f32>,
    /// Set for a range.
    pub radius: Option<f64>,
    /// The name of the distance in `RETURN`, `SORTBY` and the reply.
    pub alias: Option<Box<[u8]>>,
    pub ef_runtime: Option<usize>,
    pub epsilon: Option<f64>,
    pub policy: Option<HybridPolicy>,
}

impl Clause {
    pub const NOTHING: Self = Self::Or(Vec::new());

    /// Whether any part of the clause can add to a score.
    pub fn is_scored(&self) -> bool {
        match self {
            Self::Text(..) => true,
            Self::And(children) | Self::Or(children) => children.iter().any(Self::is_scored),
            Self::Optional(child) | Self::Weighted(_, child) => child.is_scored(),
            _ => false,
        }
    }
}

/// The numbers between two bounds, each with whether it is exclusive. The range may be empty.
pub fn between((min, above): (f64, bool), (max, below): (f64, bool)) -> RangeInclusive<f64> {
    if (above && min == f64::INFINITY) || (below && max == f64::NEG_INFINITY) {
        return 1.0..=0.0;
    }
    (if above { min.next_up() } else { min })..=(if below { max.next_down() } else { max })
}
