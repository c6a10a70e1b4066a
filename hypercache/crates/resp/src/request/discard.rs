//! Skips a request that does not fit in memory, so that its connection stays usable.

use super::{Limits, Parser, ProtocolError, long_length};

impl Parser {
    /// The memory that the argument list of the incomplete request takes. None unless that request is a RESP
    /// array.
    pub fn partial_bytes(&self) -> Option<usize> {
        self.remaining.map(|_| size_of_val(self.spans.as_slice()))
    }

    /// Abandons the incomplete request and frees its part of `buffer`. Call `discard` until it returns true.
    pub fn refuse(&mut self, buffer: &mut Vec<u8>) {
        let (end, remaining) = match self.partial_argument(buffer) {
            Some(argument) => (argument.end, self.remaining.map(|remaining| remaining - 1)),
            None => (self.start + self.position, self.remaining),
        };
        *self = Self { remaining, discarding: Some(end.saturating_sub(buffer.len())), ..Self::default() };
        *buffer = buffer.get(end..).unwrap_or_default().to_vec();
    }

    /// Whether more of a refused request is to come.
    #[inline]
    pub fn is_discarding(&self) -> bool {
        self.discarding.is_some()
    }

    /// Removes what belongs to the refused request from `buffer`. Returns whether the request has ended.
    pub fn discard(&mut self, buffer: &mut Vec<u8>, limits: &Limits) -> Result<bool, ProtocolError> {
        let (mut end, mut remaining) = (self.discarding.unwrap_or(0), self.remaining.unwrap_or(0));
        while remaining > 0
            && let Some((length, used)) = long_length(buffer.get(end..).unwrap_or_default(), limits)?
        {
            end += used + length + 2;
            remaining -= 1;
        }
        let left = end.saturating_sub(buffer.len());
        buffer.drain(..end - left);
        let has_ended = left == 0 && remaining == 0;
        (self.discarding, self.remaining) =
            if has_ended { (None, None) } else { (Some(left), Some(remaining)) };
        Ok(has_ended)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::ReplyWriter;

    const LIMITS: Limits =
        Limits { bulk_bytes: 1000, arguments: 100, inline_bytes: 100, authenticated: true };

    proptest! {
        #[test]
        fn the_next_request_survives_a_refusal_at_any_byte(
            args in prop::collection::vec("[$*1\r\n]{0,120}", 1..8),
            at in any::<prop::sample::Index>(),
            piece in 1..50_usize,
        ) {
            let mut wire = ReplyWriter::default();
            wire.array(args.len());
            args.iter().for_each(|arg| wire.bulk(arg));
            let at = 4 + at.index(wire.len() - 4);
            wire.raw(b"*1\r\n$4\r\nPING\r\n");
            let (mut parser, mut buffer) = (Parser::default(), wire.bytes()[..at].to_vec());
            prop_assert_eq!(parser.advance(&buffer, &LIMITS), Ok(false));
            parser.refuse(&mut buffer);
            for piece in wire.bytes()[at..].chunks(piece) {
                buffer.extend_from_slice(piece);
                if parser.is_discarding() && !parser.discard(&mut buffer, &LIMITS).unwrap() {
                    prop_assert!(buffer.len() < 8);
                }
            }
            prop_assert_eq!(parser.advance(&buffer, &LIMITS), Ok(true));
            prop_assert_eq!(&parser.args(&buffer)[0], b"PING");
        }
    }
}
