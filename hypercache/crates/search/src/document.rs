//! The indexed fields of one key, copied out of the store.

use hypercache_data::keyspace::entry::UnixMillis;
use hypercache_data::value::hash::{Hash, Pair};
use hypercache_data::value::json::{Json, Node};
use hypercache_data::value::view::ValueRef;
use hypercache_resp::number;
use smallvec::SmallVec;
use xxhash_rust::xxh3::Xxh3Default;

use crate::definition::field::{Field, Kind};
use crate::definition::{Definition, KeyType};
use crate::geo;
use crate::vector::ElementType;

/// The content of each field, or the position of the first field whose value does not fit its type. Such a
/// document matches nothing.
#[derive(Debug, Clone)]
pub struct Document(pub(crate) Result<Vec<Content>, usize>);

/// The values of a field. JSON's `null` and `[]` are present, but have no value.
#[derive(Debug, Clone)]
pub enum Content {
    Missing,
    Strings(SmallVec<Box<[u8]>, 1>),
    /// Numbers, or the geohash scores of points.
    Numbers(SmallVec<f64, 1>),
    /// The words of any number of vectors; see `ElementType`.
    Vectors(Vec<f32>),
}

impl Document {
    /// Whether every value fits its field's type.
    pub fn is_valid(&self) -> bool {
        self.0.is_ok()
    }

    /// A hash of the indexed content.
    pub fn fingerprint(&self) -> u64 {
        let fields = match &self.0 {
            Ok(fields) => fields,
            Err(field) => return *field as u64,
        };
        let mut hasher = Xxh3Default::new();
        for content in fields {
            match content {
                Content::Missing => hasher.update(&usize::MAX.to_le_bytes()),
                Content::Strings(strings) => {
                    hasher.update(&strings.len().to_le_bytes());
                    for string in strings {
                        hasher.update(&string.len().to_le_bytes());
                        hasher.update(string);
                    }
                }
                Content::Numbers(numbers) => {
                    hasher.update(&numbers.len().to_le_bytes());
                    numbers.iter().for_each(|number| hasher.update(&number.to_le_bytes()));
                }
                Content::Vectors(elements) => {
                    hasher.update(&elements.len().to_le_bytes());
                    for chunk in elements.chunks(64) {
                        let mut bytes = [[0; 4]; 64];
                        bytes.iter_mut().zip(chunk).for_each(|(to, from)| *to = from.to_le_bytes());
                        hasher.update(bytes[..chunk.len()].as_flattened());
                    }
                }
            }
        }
        hasher.digest()
    }
}

impl Definition {
    /// Copies the indexed fields out of a value, without the hash fields that have expired at `now`. Returns
    /// `None` for another type. It runs under a shard lock, so it does not tokenize.
    pub fn read(&self, value: ValueRef<'_>, now: UnixMillis) -> Option<Document> {
        let fields = self.fields.iter().enumerate();
        Some(Document(match (self.key_type, value) {
            (KeyType::Hash, ValueRef::Hash(hash)) if !hash.lapsed(now) => {
                fields.map(|(at, field)| read_hash(field, hash, now).ok_or(at)).collect()
            }
            (KeyType::Json, ValueRef::Json(json)) => {
                fields.map(|(at, field)| read_json(field, json).ok_or(at)).collect()
            }
            _ => return None,
        }))
    }
}

fn read_hash(field: &Field, hash: &Hash, now: UnixMillis) -> Option<Content> {
    let Some(Pair { value, .. }) = hash.pair(&field.identifier).filter(|pair| pair.is_live(now)) else {
        return Some(Content::Missing);
    };
    let value = &*value.bytes();
    Some(match field.kind {
        Kind::Text { .. } | Kind::Tag { .. } => Content::Strings(SmallVec::from([value.into()])),
        Kind::Numeric => Content::Numbers(SmallVec::from([number::float(value)?])),
        Kind::Geo => Content::Numbers(SmallVec::from([geo::point(value)?.score()])),
        Kind::Vector(vector) => Content::Vectors(vector.element.decode(value, vector.dimension)?),
    })
}

fn read_json(field: &Field, json: &Json) -> Option<Content> {
    let nodes = field.selector.as_ref()?.select(json).ok()?;
    if nodes.is_empty() {
        return Some(Content::Missing);
    }
    let scalars = nodes.iter().flat_map(|node| {
        let elements = node.as_array().map(|array| array.iter());
        elements.is_none().then_some(*node).into_iter().chain(elements.into_iter().flatten())
    });
    let scalars = scalars.filter(|node| !matches!(node, Node::Null));
    Some(match field.kind {
        Kind::Text { .. } | Kind::Tag { .. } => {
            let strings = scalars.map(|node| match node {
                Node::String(text) => Some(text.bytes().into()),
                Node::Bool(_) if !field.is_text() => Some(node.to_json().into()),
                _ => None,
            });
            Content::Strings(strings.collect::<Option<_>>()?)
        }
        Kind::Numeric => Content::Numbers(scalars.map(Node::as_float).collect::<Option<_>>()?),
        Kind::Geo => {
            let scores = scalars.map(|node| match node {
                Node::String(text) => Some(geo::point(text.bytes())?.score()),
                _ => None,
            });
            Content::Numbers(scores.collect::<Option<_>>()?)
        }
        Kind::Vector(vector) => Content::Vectors(read_vectors(&nodes, vector.element, vector.dimension)?),
    })
}

fn read_vectors(nodes: &[&Node], element_type: ElementType, dimension: usize) -> Option<Vec<f32>> {
    let mut elements = Vec::with_capacity(dimension);
    for node in nodes.iter().filter(|node| !matches!(node, Node::Null)) {
        for element in node.as_array().filter(|array| array.len() == dimension)?.iter() {
            element_type.push(element.as_float()?, &mut elements)?;
        }
    }
    Some(elements)
}
