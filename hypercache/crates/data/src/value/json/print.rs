//! Writes nodes as JSON text, whose length is known in advance.

use crate::value::json::Node;

/// The whitespace in JSON text. The default has none.
#[derive(Debug, Clone, Copy, Default)]
pub struct Layout<'a> {
    /// Starts each line, once per nesting level.
    pub indent: &'a [u8],
    /// Ends each line.
    pub newline: &'a [u8],
    /// Follows each colon.
    pub space: &'a [u8],
}

impl Layout<'_> {
    /// The length of a node's text. Without whitespace, this takes constant time.
    pub fn measure(&self, node: &Node) -> usize {
        let is_compact = self.indent.is_empty() && self.newline.is_empty() && self.space.is_empty();
        node.text_bytes().saturating_add(if is_compact { 0 } else { self.whitespace(node, 0) })
    }

    /// Passes a node's text to `out`, piece by piece.
    pub fn print(&self, node: &Node, out: &mut impl FnMut(&[u8])) {
        self.value(node, 0, out);
    }

    fn whitespace(&self, node: &Node, level: usize) -> usize {
        let Some(1..) = node.child_count() else { return 0 };
        let last_line = self.newline.len() + level * self.indent.len();
        let per_child = last_line + self.indent.len() + node.as_object().map_or(0, |_| self.space.len());
        let lines =
            node.children().map(|(_, child)| per_child.saturating_add(self.whitespace(child, level + 1)));
        lines.fold(last_line, usize::saturating_add)
    }

    fn value(&self, node: &Node, level: usize, out: &mut impl FnMut(&[u8])) {
        match node {
            Node::Null => out(b"null"),
            Node::Bool(true) => out(b"true"),
            Node::Bool(false) => out(b"false"),
            Node::Integer(number) => out(itoa::Buffer::new().format(*number).as_bytes()),
            Node::Unsigned(number) => out(itoa::Buffer::new().format(*number).as_bytes()),
            Node::Float(number) => out(ryu::Buffer::new().format_finite(*number).as_bytes()),
            Node::String(text) => quote(text.bytes(), out),
            Node::Array(array) if array.is_empty() => out(b"[]"),
            Node::Object(object) if object.is_empty() => out(b"{}"),
            Node::Array(array) => {
                for (at, element) in array.iter().enumerate() {
                    out(if at == 0 { b"[" } else { b"," });
                    self.start_line(level + 1, out);
                    self.value(element, level + 1, out);
                }
                self.start_line(level, out);
                out(b"]");
            }
            Node::Object(object) => {
                for (at, (name, value)) in object.iter().enumerate() {
                    out(if at == 0 { b"{" } else { b"," });
                    self.start_line(level + 1, out);
                    quote(name.bytes(), out);
                    out(b":");
                    out(self.space);
                    self.value(value, level + 1, out);
                }
                self.start_line(level, out);
                out(b"}");
            }
        }
    }

    fn start_line(&self, level: usize, out: &mut impl FnMut(&[u8])) {
        if !self.newline.is_empty() {
            out(self.newline);
        }
        if !self.indent.is_empty() {
            (0..level).for_each(|_| out(self.indent));
        }
    }
}

impl Node {
    /// The JSON text without whitespace.
    pub fn to_json(&self) -> Vec<u8> {
        let mut text = Vec::with_capacity(self.text_bytes());
        Layout::default().print(self, &mut |piece| text.extend_from_slice(piece));
        text
    }
}

/// The length of a string with its escape sequences, without quotes.
pub(super) fn escaped_len(string: &[u8]) -> usize {
    let mut len = 0;
    escape(string, &mut |piece| len += piece.len());
    len
}

fn quote(string: &[u8], out: &mut impl FnMut(&[u8])) {
    out(b"\"");
    escape(string, out);
    out(b"\"");
}

fn escape(mut rest: &[u8], out: &mut impl FnMut(&[u8])) {
    while let Some(at) = rest.iter().position(|byte| matches!(byte, ..b' ' | b'"' | b'\\')) {
        out(&rest[..at]);
        match rest[at] {
            byte @ (b'"' | b'\\') => out(&[b'\\', byte]),
            0x08 => out(b"\\b"),
            0x0c => out(b"\\f"),
            b'\n' => out(b"\\n"),
            b'\r' => out(b"\\r"),
            b'\t' => out(b"\\t"),
            byte => {
                out(b"\\u00");
                out(&[byte >> 4, byte & 0xf].map(|digit| b"0123456789abcdef"[usize::from(digit)]));
            }
        }
        rest = &rest[at + 1..];
    }
    out(rest);
}
