//! The keys that search indexes cover, and the results that queries must have.

use std::collections::BTreeMap;

use hypercache_resp::frame::Frame;
use hypercache_test_support::wire;

use crate::connection::{Connection, encode, leaves};

/// The number of keys of each kind.
pub const SLOTS: u64 = 16;

const COLOURS: [&str; 3] = ["red", "green", "blue"];
const WORDS: [&str; 5] = ["otter", "heron", "badger", "lynx", "stork"];

/// Both kinds have the same prefix, so each index must skip the keys of the other.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Hash,
    Json,
}

/// The number of the write that each key holds. It determines all fields.
pub type Documents = BTreeMap<String, u64>;

fn colour(number: u64) -> &'static str {
    COLOURS[number as usize % COLOURS.len()]
}

fn word(number: u64) -> &'static str {
    WORDS[number as usize % WORDS.len()]
}

fn vector(position: f32) -> Vec<u8> {
    [position, 1.0].into_iter().flat_map(f32::to_le_bytes).collect()
}

impl Kind {
    pub fn key(self, slot: u64) -> String {
        format!("doc:{self:?}:{slot}")
    }

    pub fn create(self, index: &str, is_graph: bool) -> Vec<u8> {
        // With this many candidates, the graph's results are exact.
        let algorithm = if is_graph { "HNSW 8 EF_RUNTIME 100" } else { "FLAT 6" };
        let vector = format!("VECTOR {algorithm} TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2");
        let fields =
            [("number", "NUMERIC"), ("colour", "TAG"), ("text", "TEXT"), ("vector", vector.as_str())];
        let schema = fields.map(|(name, kind)| match self {
            Self::Hash => format!("{name} {kind}"),
            Self::Json => format!("$.{name} AS {name} {kind}"),
        });
        let on = format!("{self:?}").to_uppercase();
        encode(&format!("FT.CREATE {index} ON {on} PREFIX 1 doc: SCHEMA {}", schema.join(" ")))
    }

    pub fn write(self, key: &str, number: u64) -> Vec<u8> {
        let (colour, text) = (colour(number), format!("grey {} swimming", word(number)));
        if self == Self::Json {
            let json =
                serde_json::json!({"number": number, "colour": colour, "text": text, "vector": [number, 1]});
            return wire(&["JSON.SET", key, "$", &json.to_string()]);
        }
        let (digits, vector) = (number.to_string(), vector(number as f32));
        let words = ["HSET", key, "number", &digits, "colour", colour, "text", &text, "vector"];
        let mut words = words.map(str::as_bytes).to_vec();
        words.push(&vector);
        wire(&words)
    }

    /// Reads every key that can exist, without an index.
    pub fn read_all(self, connection: &mut Connection) -> Result<Documents, String> {
        let mut documents = Documents::new();
        for key in (0..SLOTS).map(|slot| self.key(slot)) {
            let command = match self {
                Self::Hash => format!("HGET {key} number"),
                Self::Json => format!("JSON.GET {key} .number"),
            };
            if let Some(text) = leaves(&connection.run(&command)?).first() {
                let number = text.parse().map_err(|_| format!("{command} returns {text}"))?;
                documents.insert(key, number);
            }
        }
        Ok(documents)
    }
}

pub struct Query {
    pub text: String,
    /// Whether a document's number passes the filter.
    matches: Box<dyn Fn(u64) -> bool>,
    /// For KNN: K, and the position of the query vector.
    nearest: Option<(usize, f32)>,
}

impl Query {
    fn new(text: &str, matches: impl Fn(u64) -> bool + 'static) -> Self {
        Self { text: text.to_owned(), matches: Box::new(matches), nearest: None }
    }

    pub fn of_number(number: u64) -> Self {
        Self::new(&format!("@number:[{number} {number}]"), move |found| found == number)
    }

    /// No two documents have the same distance from the query vector.
    fn nearest(self, count: usize, number: u64) -> Self {
        let text = format!("{}=>[KNN {count} @vector $vector]", self.text);
        Self { text, nearest: Some((count, number as f32 + 0.25)), ..self }
    }

    /// A query for each field type. `middle` divides the documents' numbers.
    pub fn all(middle: u64) -> Vec<Self> {
        vec![
            Self::new("*", |_| true),
            Self::new("@colour:{red|blue}", |number| colour(number) != "green"),
            Self::new(&format!("@number:[({middle} +inf]"), move |number| number > middle),
            Self::new("@text:swim -@text:otter", |number| word(number) != "otter"),
            Self::new("*", |_| true).nearest(3, middle),
            Self::new("(@colour:{green})", |number| colour(number) == "green").nearest(2, middle),
        ]
    }

    pub fn command(&self, index: &str) -> Vec<u8> {
        let vector = self.nearest.map(|(_, position)| vector(position));
        let mut words = ["FT.SEARCH", index, &self.text].map(str::as_bytes).to_vec();
        words.extend("NOCONTENT LIMIT 0 100 TIMEOUT 0 DIALECT 2".split(' ').map(str::as_bytes));
        if let Some(vector) = &vector {
            words.extend([&b"PARAMS"[..], b"2", b"vector", vector]);
        }
        wire(&words)
    }

    /// Compares the total and the keys in a reply with the documents.
    pub fn verify(&self, reply: &Frame, documents: &Documents) -> Result<(), String> {
        let mut matching: Vec<_> = documents.iter().filter(|(_, number)| (self.matches)(**number)).collect();
        if let Some((count, position)) = self.nearest {
            let distance = |number: u64| (number as f32 - position).abs();
            matching.sort_by(|a, b| distance(*a.1).total_cmp(&distance(*b.1)));
            matching.truncate(count);
        }
        let mut expected = vec![matching.len().to_string()];
        expected.extend(matching.into_iter().map(|(key, _)| key.clone()));
        let mut found = leaves(reply);
        expected.sort();
        found.sort();
        if found == expected {
            Ok(())
        } else {
            Err(format!("{} returns {found:?}, not {expected:?}", self.text))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_extra_or_farther_key_and_a_wrong_total_are_found() {
        let documents = Documents::from([("a".into(), 1), ("b".into(), 4), ("c".into(), 5), ("d".into(), 7)]);
        let query = Query::all(5).pop().unwrap();
        let verify = |total, keys: &[&'static str]| {
            let keys = keys.iter().map(|key| Frame::Bulk((*key).into()));
            query.verify(&Frame::Array([Frame::Integer(total)].into_iter().chain(keys).collect()), &documents)
        };
        assert_eq!(verify(2, &["d", "b"]), Ok(()));
        for (total, keys) in [(1, &["b"][..]), (3, &["a", "b", "d"]), (2, &["a", "b"]), (3, &["b", "d"])] {
            assert!(verify(total, keys).is_err(), "{total} {keys:?}");
        }
    }
}
