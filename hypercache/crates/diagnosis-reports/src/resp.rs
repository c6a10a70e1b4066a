//! Writes a report as a RESP map.
//!
//! RESP needs the length of a map before its entries, which serde does not know if a field is flattened. So the report
//! is read back from its JSON, which preserves the order of the fields and tells `1` from `1.0`.

use std::fmt;

use hypercache_resp::ReplyWriter;
use serde::de::{MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};

/// What separates the words of a field's name in RESP. JSON always has underscores.
#[derive(Clone, Copy)]
pub enum Spelling {
    Hyphens,
    Underscores,
}

/// The names and values of a report, in the order of their declaration.
pub struct Fields(pub Vec<(String, Field)>);

pub enum Field {
    Null,
    Flag(bool),
    Count(u64),
    Number(f64),
    Text(String),
    List(Vec<Field>),
    Map(Fields),
}

impl Fields {
    pub fn of(report: &impl Serialize) -> Self {
        Self::parse(&serde_json::to_vec(report).expect("a report has only strings as keys"))
    }

    fn parse(json: &[u8]) -> Self {
        match serde_json::from_slice(json) {
            Ok(Field::Map(fields)) => fields,
            _ => unreachable!("a report is a struct without negative integers"),
        }
    }

    /// Writes a map to which the caller appends `more` entries.
    pub fn write(&self, spelling: Spelling, more: usize, reply: &mut ReplyWriter) {
        reply.map(self.0.len() + more);
        for (name, field) in &self.0 {
            match spelling {
                Spelling::Hyphens => reply.bulk(name.replace('_', "-")),
                Spelling::Underscores => reply.bulk(name),
            }
            field.write(spelling, reply);
        }
    }
}

impl Field {
    fn write(&self, spelling: Spelling, reply: &mut ReplyWriter) {
        match self {
            Self::Null => reply.null(),
            Self::Flag(flag) => reply.boolean(*flag),
            Self::Count(count) => reply.number(*count),
            Self::Number(number) => reply.double(*number),
            Self::Text(text) => reply.bulk(text),
            Self::List(items) => {
                reply.array(items.len());
                items.iter().for_each(|item| item.write(spelling, reply));
            }
            Self::Map(fields) => fields.write(spelling, 0, reply),
        }
    }
}

impl<'de> Deserialize<'de> for Field {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(FieldVisitor)
    }
}

struct FieldVisitor;

impl<'de> Visitor<'de> for FieldVisitor {
    type Value = Field;

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("a field of a report")
    }

    fn visit_unit<E>(self) -> Result<Field, E> {
        Ok(Field::Null)
    }

    fn visit_bool<E>(self, flag: bool) -> Result<Field, E> {
        Ok(Field::Flag(flag))
    }

    fn visit_u64<E>(self, count: u64) -> Result<Field, E> {
        Ok(Field::Count(count))
    }

    fn visit_f64<E>(self, number: f64) -> Result<Field, E> {
        Ok(Field::Number(number))
    }

    fn visit_str<E>(self, text: &str) -> Result<Field, E> {
        Ok(Field::Text(text.to_owned()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Field, A::Error> {
        std::iter::from_fn(|| items.next_element().transpose()).collect::<Result<_, _>>().map(Field::List)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Field, A::Error> {
        let entries = std::iter::from_fn(|| entries.next_entry().transpose());
        Ok(Field::Map(Fields(entries.collect::<Result<_, _>>()?)))
    }
}
