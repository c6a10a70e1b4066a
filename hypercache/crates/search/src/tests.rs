//! Tests of the crate's interface, and the fixture that they share.

mod aggregations;
mod geo;
mod limits;
mod model;
mod properties;
mod queries;
mod replies;

use std::collections::BTreeMap;
use std::sync::Arc;

use hypercache_data::value::hash::{Hash, Pair};
use hypercache_data::value::limits::Limits;
use hypercache_data::value::{Value, json};
use hypercache_resp::frame::{Frame, FrameLimits};
use hypercache_resp::{OwnedArgs, Protocol, ReplyWriter, frame};

use crate::{Definition, Error, Index, Matches, Request};

const NOW: u64 = 1000;

/// An index and the values that it covers.
struct Fixture {
    definition: Arc<Definition>,
    index: Index,
    values: BTreeMap<Vec<u8>, Value>,
}

impl Fixture {
    fn new(definition: &str) -> Self {
        let definition = Arc::new(define(definition).unwrap());
        Self { index: Index::new(Arc::clone(&definition)), definition, values: BTreeMap::new() }
    }

    fn put(&mut self, key: &str, value: Value) {
        self.index.put(key.as_bytes(), 0, None, self.definition.read(value.view(), NOW).unwrap());
        self.values.insert(key.into(), value);
    }

    fn hash(&mut self, key: &str, fields: &[(&str, &str)]) {
        self.put(key, hash(fields.iter().map(|(name, value)| (*name, value.as_bytes()))));
    }

    fn json(&mut self, key: &str, text: &str) {
        self.put(key, json_value(text));
    }

    fn request(&self, query: &str, options: &str) -> Result<Request, Error> {
        let options = arguments(options);
        let args: Vec<_> = [query.as_bytes()].into_iter().chain(options.iter().map(Vec::as_slice)).collect();
        Request::parse(&self.definition, OwnedArgs::new(args).view())
    }

    fn search(&self, query: &str, options: &str) -> Result<Matches, Error> {
        self.index.search(&self.request(query, options)?, &|_| true, &|| false)
    }

    /// The keys of the hits in order, or the error.
    fn keys(&self, query: &str, options: &str) -> String {
        match self.search(query, options) {
            Ok(found) => found.hits.iter().map(|hit| text(&hit.key)).collect::<Vec<_>>().join(" "),
            Err(error) => format!("ERR {error}"),
        }
    }

    /// Checks each query's keys, in any order, or the start of its error.
    #[track_caller]
    fn table(&self, options: &str, cases: &[(&str, &str)]) {
        for (query, expected) in cases {
            let found = self.keys(query, options);
            if expected.starts_with("ERR") {
                assert!(found.starts_with(expected), "{query}: {found}");
            } else {
                let mut keys: Vec<_> = found.split(' ').collect();
                keys.sort_unstable();
                assert_eq!(keys.join(" "), *expected, "{query}: {found}");
            }
        }
    }

    fn reply(&self, protocol: Protocol, query: &str, options: &str) -> String {
        let (request, found) = (self.request(query, options).unwrap(), self.search(query, options).unwrap());
        written(protocol, |reply| {
            request.layout().write_head(found.total, found.hits.len(), reply);
            for hit in &found.hits {
                request.write_hit(hit, self.values[&*hit.key].view(), NOW, reply);
            }
            request.layout().write_tail(reply);
        })
    }
}

/// Splits at spaces. `<1,2>` stands for a vector of `FLOAT32`.
fn arguments(line: &str) -> Vec<Vec<u8>> {
    let argument = |word: &str| match word.strip_prefix('<').and_then(|rest| rest.strip_suffix('>')) {
        Some(list) => blob(&list.split(',').map(|element| element.parse().unwrap()).collect::<Vec<_>>()),
        None => word.into(),
    };
    line.split_whitespace().map(argument).collect()
}

fn define(line: &str) -> Result<Definition, Error> {
    Definition::parse(OwnedArgs::new(arguments(line)).view())
}

fn blob(vector: &[f32]) -> Vec<u8> {
    vector.iter().flat_map(|element| element.to_le_bytes()).collect()
}

fn hash<'a>(fields: impl IntoIterator<Item = (&'a str, &'a [u8])>) -> Value {
    let mut hash = Hash::new();
    for (field, value) in fields {
        hash.set(Pair::new(field.as_bytes(), value, None), &Limits::DEFAULT);
    }
    hash.into()
}

fn json_value(text: &str) -> Value {
    json::Json::new(json::parse(text.as_bytes(), None).unwrap()).unwrap().into()
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// What `write` writes, which must be exactly one frame.
fn written(protocol: Protocol, write: impl FnOnce(&mut ReplyWriter)) -> String {
    let mut reply = ReplyWriter::new(protocol);
    write(&mut reply);
    let (frame, len) = frame::decode(reply.bytes(), &FrameLimits::default()).unwrap().unwrap();
    assert_eq!(len, reply.len());
    show(&frame)
}

fn show(frame: &Frame) -> String {
    match frame {
        Frame::Simple(bytes) | Frame::Bulk(bytes) => text(bytes),
        Frame::Integer(number) => format!(":{number}"),
        Frame::Double(number) => format!(",{number}"),
        Frame::Array(items) => format!("[{}]", items.iter().map(show).collect::<Vec<_>>().join(" ")),
        Frame::Map(pairs) => {
            let pairs = pairs.iter().map(|(name, value)| format!("{}={}", show(name), show(value)));
            format!("{{{}}}", pairs.collect::<Vec<_>>().join(" "))
        }
        other => format!("{other:?}"),
    }
}
