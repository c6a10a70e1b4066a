//! The result of an aggregation, and its reply.

use std::collections::VecDeque;

use hypercache_resp::{Protocol, ReplyWriter};

use crate::aggregate::value::{Row, Value};
use crate::reply;

/// What the slots of a stage's rows hold.
#[derive(Debug, Clone, Default)]
pub struct Layout {
    /// The name of each slot. The `document` slot has no name, nor has a folded field that `LOAD` has replaced.
    pub names: Vec<Option<Box<[u8]>>>,
    /// The slot of `LOAD *`.
    pub document: Option<usize>,
}

impl Layout {
    pub fn slot_of(&self, name: &[u8]) -> Option<usize> {
        self.names.iter().position(|known| known.as_deref() == Some(name))
    }

    fn properties<'a>(&'a self, row: &'a Row) -> Vec<(&'a [u8], &'a Value)> {
        let named =
            self.names.iter().zip(row).filter_map(|(name, value)| name.as_deref().zip(value.as_ref()));
        let document = self.document.and_then(|slot| row[slot].as_ref()).map_or(&[][..], Value::elements);
        let fields = document.as_chunks().0.iter().filter_map(|[name, value]| match name {
            Value::Text(name) if self.slot_of(name).is_none() => Some((&**name, value)),
            _ => None,
        });
        named.chain(fields).collect()
    }
}

/// The rows that the client has yet to get.
#[derive(Debug)]
pub struct Table {
    layout: Layout,
    total: u64,
    rows: VecDeque<Row>,
}

impl Table {
    pub(super) fn new(layout: Layout, total: u64, rows: Vec<Row>) -> Self {
        Self { layout, total, rows: rows.into() }
    }

    pub fn len(&self) -> usize {
        self.rows.len()
    }

    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// An estimate of the table's memory. Computing it takes time in proportion to the table's size.
    pub fn bytes(&self) -> usize {
        let of_row = |row: &Row| size_of_val(&**row) + row.iter().flatten().map(Value::bytes).sum::<usize>();
        self.rows.capacity() * size_of::<Row>() + self.rows.iter().map(of_row).sum::<usize>()
    }

    /// Writes a reply with the first `count` rows.
    pub fn write(&self, count: usize, reply: &mut ReplyWriter) {
        let (frame, is_map) = (reply::Layout { elements_per_hit: 1 }, reply.protocol() == Protocol::Resp3);
        frame.write_head(self.total, count.min(self.len()), reply);
        for row in self.rows.iter().take(count) {
            if is_map {
                reply.map(2);
                reply.simple("extra_attributes");
            }
            let properties = self.layout.properties(row);
            reply.map(properties.len());
            for (name, value) in properties {
                reply.bulk(name);
                value.write(reply);
            }
            if is_map {
                reply.simple("values");
                reply.array(0);
            }
        }
        frame.write_tail(reply);
    }

    /// Removes the first `count` rows. After the last row, the total is 0.
    pub fn advance(&mut self, count: usize) {
        self.rows.drain(..count.min(self.rows.len()));
        if self.is_empty() {
            *self = Self::new(Layout::default(), 0, Vec::new());
        }
    }
}
