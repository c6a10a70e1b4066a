//! Writes a frame in the protocol version of the connection.

use super::Frame;
use crate::{Protocol, ReplyWriter};

impl Frame {
    /// Appends this value to `out`. In RESP2, a RESP3-only type is encoded as its closest equivalent.
    pub fn encode(&self, protocol: Protocol, out: &mut Vec<u8>) {
        let mut reply = ReplyWriter::new(protocol);
        self.write(&mut reply);
        out.append(&mut reply.take());
    }

    fn write(&self, reply: &mut ReplyWriter) {
        match self {
            Self::Simple(text) => reply.status(text),
            Self::Error(text) => reply.raw(&[b"-", &text[..], b"\r\n"].concat()),
            Self::Integer(number) => reply.integer(*number),
            Self::Bulk(bytes) => reply.bulk(bytes),
            Self::Null => reply.null(),
            Self::Array(items) => reply.array(items.len()),
            Self::Set(items) => reply.set(items.len()),
            Self::Push(items) => reply.push(items.len()),
            Self::Map(pairs) => reply.map(pairs.len()),
            Self::Double(number) => reply.double(*number),
            Self::Boolean(truth) => reply.boolean(*truth),
            Self::BigNumber(digits) => reply.big_number(digits),
            Self::Verbatim { format, text } => reply.verbatim_bytes(*format, text),
            Self::BulkError(text) if reply.protocol() == Protocol::Resp2 => {
                reply.error("", &String::from_utf8_lossy(text));
            }
            Self::BulkError(text) => {
                reply.raw(&[format!("!{}\r\n", text.len()).as_bytes(), text, b"\r\n"].concat())
            }
        }
        match self {
            Self::Array(items) | Self::Set(items) | Self::Push(items) => {
                items.iter().for_each(|it| it.write(reply))
            }
            Self::Map(pairs) => {
                pairs.iter().flat_map(|(key, value)| [key, value]).for_each(|it| it.write(reply))
            }
            _ => {}
        }
    }
}
