//! The row of a hit, in the form in which it travels between nodes.
//!
//! Each column is one byte for its type, followed by a little-endian number of 8 bytes or by a RESP bulk string. For `LOAD *`,
//! a column is a list that ends with `ABSENT`.

use hypercache_data::keyspace::entry::UnixMillis;
use hypercache_data::value::json::Node;
use hypercache_data::value::view::ValueRef;
use hypercache_resp::{ReplyWriter, number};

use crate::aggregate::value::{Row, Value};
use crate::error::{Error, invalid};
use crate::index::ranking::Hit;
use crate::reply::Shown;
use crate::request::{Request, Source};
use crate::text;

const ABSENT: u8 = 0;
const NULL: u8 = 1;
const NUMBER: u8 = 2;
const TEXT: u8 = 3;
const LIST: u8 = 4;

/// A property that is read from each hit. Nodes send its value as it was written, so they need not agree on case
/// folding.
#[derive(Debug)]
pub struct Column {
    /// The slot for the value as it was written.
    pub slot: Option<usize>,
    /// The slot for the value in lower case.
    pub folded_slot: Option<usize>,
    pub origin: Origin,
}

impl Column {
    pub fn as_written(slot: usize, origin: Origin) -> Self {
        Self { slot: Some(slot), folded_slot: None, origin }
    }
}

#[derive(Debug)]
pub enum Origin {
    Key,
    Score,
    /// The names and values of all fields, in turn.
    Document,
    Field {
        source: Source,
        is_numeric: bool,
    },
}

impl Request {
    pub(crate) fn write_row(
        &self,
        columns: &[Column],
        (hit, value, now): (&Hit, ValueRef<'_>, UnixMillis),
        row: &mut ReplyWriter,
    ) {
        for column in columns {
            match &column.origin {
                _ if row.is_full() => {}
                Origin::Key => write_text(&hit.key, row),
                Origin::Score => write_number(hit.score, row),
                Origin::Document => write_document(value, now, row),
                Origin::Field { source, is_numeric } => {
                    write_shown(self.show(source, hit, value, now), *is_numeric, row);
                }
            }
        }
        // An empty string triggers the writer's memory check, which runs only for strings.
        row.bulk("");
    }
}

fn write_number(number: f64, row: &mut ReplyWriter) {
    row.raw(&[NUMBER]);
    row.raw(&number.to_le_bytes());
}

fn write_text(text: &[u8], row: &mut ReplyWriter) {
    row.raw(&[TEXT]);
    row.bulk(text);
}

fn write_document(value: ValueRef<'_>, now: UnixMillis, row: &mut ReplyWriter) {
    row.raw(&[LIST]);
    for pair in value.as_hash().into_iter().flat_map(|hash| hash.iter()).filter(|pair| pair.is_live(now)) {
        write_text(&pair.field.bytes(), row);
        write_text(&pair.value.bytes(), row);
    }
    if let Some(json) = value.as_json() {
        write_text(b"$", row);
        write_text(json.root().to_json().as_ref(), row);
    }
    row.raw(&[ABSENT]);
}

fn write_shown(shown: Option<Shown<'_>>, is_numeric: bool, row: &mut ReplyWriter) {
    match shown {
        Some(Shown::Bytes(text)) => match is_numeric.then(|| number::float(&text.bytes())).flatten() {
            Some(number) => write_number(number, row),
            None => write_text(&text.bytes(), row),
        },
        Some(Shown::Distance(distance)) => write_number(distance, row),
        Some(Shown::Node(Node::Null)) => row.raw(&[NULL]),
        Some(Shown::Node(Node::Bool(truth))) => write_number(u8::from(*truth).into(), row),
        Some(Shown::Node(Node::String(text))) => write_text(text.bytes(), row),
        Some(Shown::Node(node)) => match node.as_float() {
            Some(number) => write_number(number, row),
            None => write_text(node.to_json().as_ref(), row),
        },
        // No other type has this byte, so the aggregation fails.
        Some(Shown::Nodes(_) | Shown::Failed(_)) => row.raw(&[u8::MAX]),
        None => row.raw(&[ABSENT]),
    }
}

/// The inverse of `write_row`, into a row of `width` slots.
pub fn read_row(mut bytes: &[u8], columns: &[Column], width: usize) -> Result<Row, Error> {
    let mut row = vec![None; width];
    for column in columns {
        let value = read_value(&mut bytes, true)
            .ok_or_else(|| invalid!("A JSONPath could not be evaluated on a document"))?;
        if let (Some(slot), Some(Value::Text(written))) = (column.folded_slot, &value) {
            row[slot] = Some(Value::text(text::fold(written)));
        }
        if let Some(slot) = column.slot {
            row[slot] = value;
        }
    }
    Ok(row.into())
}

/// The outer `None` is for malformed input.
fn read_value(bytes: &mut &[u8], may_be_list: bool) -> Option<Option<Value>> {
    Some(Some(match *bytes.split_off_first()? {
        ABSENT => return Some(None),
        NULL => Value::Null,
        NUMBER => Value::Number(f64::from_le_bytes(bytes.split_off(..8)?.try_into().ok()?)),
        TEXT => {
            let header = bytes.split_off(..=bytes.iter().position(|byte| *byte == b'\n')?)?;
            let length =
                usize::try_from(number::decimal(header.strip_prefix(b"$")?.trim_ascii_end())?).ok()?;
            Value::text(&bytes.split_off(..length + 2)?[..length])
        }
        LIST if may_be_list => {
            let mut list = Vec::new();
            while let Some(element) = read_value(bytes, false)? {
                list.push(element);
            }
            Value::List(list.into())
        }
        _ => return None,
    }))
}
