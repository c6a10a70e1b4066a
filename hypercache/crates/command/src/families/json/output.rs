//! Writes JSON values as replies.

use hypercache_data::value::json::{Layout, Node, TEXT_BYTES_MAX};
use hypercache_resp::{ReplyWriter, keyword};

use crate::families::json::errors;
use crate::{Outcome, ReplyError};

/// The most JSON text in one reply. Overlapping matches and indentation can make it much larger than the
/// document.
const BYTES_MAX: usize = 2 * TEXT_BYTES_MAX;

/// The `FORMAT` of a value in a reply.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Format {
    /// JSON text.
    Text,
    /// RESP types for scalars, and JSON text for containers.
    ExpandScalars,
    /// RESP types for all values.
    Expand,
}

impl Format {
    /// Parses a format. The commands have different names for `Text`.
    pub fn parse(word: &[u8], text_name: &str) -> Result<Self, ReplyError> {
        let names = [(text_name, Self::Text), ("EXPAND1", Self::ExpandScalars), ("EXPAND", Self::Expand)];
        keyword(word, names).ok_or(errors::REPLY_FORMAT)
    }

    pub fn write(self, reply: &mut ReplyWriter, node: &Node) {
        match (self, node) {
            (Self::Text, _) | (Self::ExpandScalars, Node::Array(_) | Node::Object(_)) => {
                text(reply, node, Layout::default(), node.text_bytes());
            }
            (_, Node::Null) => reply.null(),
            (_, Node::Bool(value)) => reply.boolean(*value),
            (_, Node::Integer(number)) => reply.integer(*number),
            (_, Node::Unsigned(number)) => reply.double(*number as f64),
            (_, Node::Float(number)) => reply.double(*number),
            (_, Node::String(string)) => reply.bulk(string.bytes()),
            (_, Node::Array(array)) => {
                reply.array(array.len());
                array.iter().for_each(|element| self.write(reply, element));
            }
            (_, Node::Object(object)) => {
                reply.map(object.len());
                for (name, value) in object.iter() {
                    reply.bulk(name.bytes());
                    self.write(reply, value);
                }
            }
        }
    }
}

/// Fails if a reply would hold too much JSON text.
pub fn check_size(bytes: usize) -> Outcome {
    if bytes > BYTES_MAX { Err(errors::REPLY_TOO_LARGE) } else { Ok(()) }
}

/// Writes JSON text, whose length is `bytes`, as a bulk string.
pub fn text(reply: &mut ReplyWriter, node: &Node, layout: Layout<'_>, bytes: usize) {
    // A reply's reservation has room for one copy.
    if reply.admits(bytes) {
        let mut text = Vec::with_capacity(bytes);
        layout.print(node, &mut |piece| text.extend_from_slice(piece));
        reply.bulk(text);
    }
}

/// Writes an array of results, with null for the missing ones.
pub fn list<T>(
    reply: &mut ReplyWriter,
    results: impl ExactSizeIterator<Item = Option<T>>,
    write: impl Fn(&mut ReplyWriter, T),
) {
    reply.array(results.len());
    results.for_each(|result| reply.optional(result, &write));
}
