//! A report's content, which RESP and HTTP each write in their own way.

use hypercache_cluster::survey::{Missing, write_missing};
use hypercache_protocol::resp::ReplyWriter;
use serde_json::Value;

/// A map whose fields have an order. The field names have underscores, which become hyphens in RESP.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Document(pub(super) Vec<(&'static str, Field)>);

#[derive(Debug, Clone, PartialEq)]
pub(super) enum Field {
    Null,
    Flag(bool),
    Count(u64),
    Number(f64),
    Text(String),
    Texts(Vec<String>),
    Map(Document),
    List(Vec<Document>),
}

impl Field {
    /// An estimate of an integer.
    pub(super) fn rounded(number: f64) -> Self {
        Self::Count(number.round() as u64)
    }

    /// A number rounded to `places` decimal places.
    pub(super) fn decimal(number: f64, places: i32) -> Self {
        let scale = 10_f64.powi(places);
        Self::Number((number * scale).round() / scale)
    }

    /// A share of a total, or null if the total is 0.
    pub(super) fn ratio(part: f64, total: f64) -> Self {
        if total > 0.0 { Self::decimal(part / total, 4) } else { Self::Null }
    }

    pub(super) fn text(text: Option<impl Into<String>>) -> Self {
        text.map_or(Self::Null, |text| Self::Text(text.into()))
    }

    pub(super) fn map(fields: impl IntoIterator<Item = (&'static str, Self)>) -> Self {
        Self::Map(Document(fields.into_iter().collect()))
    }

    fn json(&self) -> Value {
        match self {
            Self::Null => Value::Null,
            Self::Flag(flag) => (*flag).into(),
            Self::Count(count) => (*count).into(),
            Self::Number(number) => (*number).into(),
            Self::Text(text) => text.as_str().into(),
            Self::Texts(texts) => texts.as_slice().into(),
            Self::Map(map) => map.json(),
            Self::List(maps) => maps.iter().map(Document::json).collect(),
        }
    }

    fn write(&self, reply: &mut ReplyWriter) {
        match self {
            Self::Null => reply.null(),
            Self::Flag(flag) => reply.boolean(*flag),
            Self::Count(count) => reply.number(*count),
            Self::Number(number) => reply.double(*number),
            Self::Text(text) => reply.bulk(text),
            Self::Texts(texts) => {
                reply.array(texts.len());
                texts.iter().for_each(|text| reply.bulk(text));
            }
            Self::Map(map) => map.write(&[], reply),
            Self::List(maps) => {
                reply.array(maps.len());
                maps.iter().for_each(|map| map.write(&[], reply));
            }
        }
    }
}

impl Document {
    pub fn json(&self) -> Value {
        Value::Object(self.0.iter().map(|(name, field)| ((*name).to_owned(), field.json())).collect())
    }

    /// Adds a sentence to a text field.
    pub(super) fn append(&mut self, name: &str, sentence: &str) {
        if let Some((_, Field::Text(text))) = self.0.iter_mut().find(|(known, _)| *known == name) {
            text.extend([" ", sentence]);
        }
    }

    /// Writes the document as a RESP map, with the nodes that it leaves out.
    pub fn write(&self, missing: &[Missing], reply: &mut ReplyWriter) {
        reply.map(self.0.len() + usize::from(!missing.is_empty()));
        for (name, field) in &self.0 {
            reply.bulk(name.replace('_', "-"));
            field.write(reply);
        }
        write_missing(missing, reply);
    }
}
