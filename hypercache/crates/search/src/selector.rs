//! The JSONPath of a field.

use hypercache_data::value::json;
use hypercache_data::value::json::{Budget, Json, Node, Path, Step};
use smallvec::SmallVec;

use crate::error::{Error, excerpt, invalid};

/// Bounds the memory for the matches of one path.
const MATCH_BYTES_MAX: usize = 64 << 20;

/// A valid path. A `Path` borrows its text, so the common forms are stored as steps, and the others are
/// parsed for each document.
#[derive(Debug, Clone)]
pub enum Selector {
    One(Vec<Step<'static>>),
    /// The steps, followed by `[*]`.
    Children(Vec<Step<'static>>),
    Query(Box<[u8]>),
}

impl Selector {
    pub fn parse(text: &[u8]) -> Result<Self, Error> {
        let path = Path::parse(text).map_err(|error| invalid!("{error} in `{}`", excerpt(text)))?;
        let parent = || owned_steps(&Path::parse(text.strip_suffix(b"[*]")?).ok()?);
        let steps = owned_steps(&path).map(Self::One).or_else(|| parent().map(Self::Children));
        Ok(steps.unwrap_or_else(|| Self::Query(text.into())))
    }

    pub fn select<'d>(&self, document: &'d Json) -> Result<SmallVec<&'d Node, 1>, json::Error> {
        Ok(match self {
            Self::One(steps) => document.follow(steps).map(|found| found.node).into_iter().collect(),
            Self::Children(steps) => match document.follow(steps).map(|found| found.node) {
                Some(Node::Array(array)) => array.iter().collect(),
                Some(Node::Object(object)) => object.iter().map(|(_, value)| value).collect(),
                _ => SmallVec::new(),
            },
            Self::Query(text) => {
                let mut budget = Budget::new(|bytes| bytes <= MATCH_BYTES_MAX);
                budget.allow_for(document);
                Path::parse(text)?.select(document, &mut budget)?.iter().map(|found| found.node).collect()
            }
        })
    }
}

fn owned_steps(path: &Path<'_>) -> Option<Vec<Step<'static>>> {
    let steps = path.steps()?.iter().map(|step| match step {
        Step::Name(name) => Step::Name(name.to_string().into()),
        Step::Index(index) => Step::Index(*index),
    });
    Some(steps.collect())
}
