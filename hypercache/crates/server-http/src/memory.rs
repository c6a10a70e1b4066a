//! Estimates the memory that JSON takes, in request bodies and in responses.

use hypercache_base::budget::{BUDGET, BYTES_MIN, Growth, Purpose, Refused, Reservation};
use hypercache_cluster_routing::forward::memory::JSON_COPIES_MAX;
use hypercache_command::ReplyError;
use hypercache_resp::ReplyWriter;

use crate::problem::Problem;

/// Copies of a body on its way to a command: parsed, unescaped, and as arguments.
pub const BODY_COPIES: usize = 3;
/// The overhead of a parsed value in addition to its text, in a list that grows by doubling.
const VALUE_BYTES: usize = 64;
/// Copies of a reply on its way to the response: decoded, as JSON values, and as text in a growing buffer.
const REPLY_COPIES: usize = 4;
/// What each line of a reply adds to those copies.
const LINE_BYTES: usize = 80;
/// What each escaped byte adds to them.
const ESCAPE_BYTES: usize = 16;

impl From<Refused> for Problem {
    fn from(refused: Refused) -> Self {
        ReplyError::from(refused).into()
    }
}

/// Reserves memory for parsing JSON. Values that are nested deeper than `depth` must stay unparsed.
pub fn reserve_parsing(json: &[u8], depth: usize) -> Result<Reservation<'static>, Refused> {
    if json.len() * VALUE_BYTES < BYTES_MIN {
        return Ok(Reservation::default());
    }
    BUDGET.reserve(Purpose::Request, BODY_COPIES * json.len() + VALUE_BYTES * count_values(json, depth))
}

/// Counts the values and member names down to `depth_max`.
fn count_values(json: &[u8], depth_max: usize) -> usize {
    let (mut count, mut depth, mut at) = (0, 0_usize, 0);
    while let Some(byte) = json.get(at) {
        at += 1;
        match byte {
            b'"' => at = string_end(json, at),
            b'[' | b'{' => depth += 1,
            b']' | b'}' => depth = depth.saturating_sub(1),
            _ => {}
        }
        count += usize::from(matches!(byte, b'[' | b'{' | b',' | b':') && depth <= depth_max);
    }
    count
}

/// The position after the string that continues at `at`.
fn string_end(json: &[u8], mut at: usize) -> usize {
    while let Some(found) = json.get(at..).and_then(|rest| memchr::memchr2(b'"', b'\\', rest)) {
        if json[at + found] == b'"' {
            return at + found + 1;
        }
        at += found + 2;
    }
    json.len()
}

/// The memory for turning the replies of one request into its response.
#[derive(Default)]
pub struct ResponseMemory {
    growth: Growth,
    bytes: usize,
}

impl ResponseMemory {
    /// A write cannot be refused after it has run, so its reply is reserved for the worst case beforehand.
    pub fn prepare_write(&mut self, reply: &mut ReplyWriter) -> Result<(), Refused> {
        reply.expect_copies(JSON_COPIES_MAX);
        self.growth.cover(Purpose::Reply, 0, self.bytes, 0)
    }

    /// Adds a complete reply. Only that of a read can be refused.
    pub fn add(&mut self, writes: bool, reply: &[u8]) -> Result<(), Refused> {
        let bytes = self.bytes + reply_bytes(reply);
        if !writes {
            self.growth.cover(Purpose::Reply, 0, bytes, 0)?;
        }
        self.bytes = bytes;
        Ok(())
    }
}

/// The memory that a reply takes on its way to the response.
fn reply_bytes(reply: &[u8]) -> usize {
    // Without branches, and with counts that fit in a byte, the compiler vectorizes the loop.
    let extra = |piece: &[u8]| {
        let (mut lines, mut controls, mut others) = (0_u8, 0_u8, 0_u8);
        for &byte in piece {
            lines += u8::from(byte == b'\n');
            controls += u8::from(byte < 0x20);
            others += u8::from((byte == b'"') | (byte == b'\\') | (byte >= 0x80));
        }
        LINE_BYTES * usize::from(lines)
            + ESCAPE_BYTES * usize::from(controls - lines)
            + REPLY_COPIES * usize::from(others)
    };
    REPLY_COPIES * reply.len() + reply.chunks(224).map(extra).sum::<usize>()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_and_escaped_bytes_add_to_the_memory_of_a_reply() {
        let extra = [0, LINE_BYTES, ESCAPE_BYTES, REPLY_COPIES, REPLY_COPIES, REPLY_COPIES];
        for (byte, extra) in b"a\n\r\"\\\x80".iter().zip(extra) {
            assert_eq!(reply_bytes(&[*byte; 1000]), 1000 * (REPLY_COPIES + extra), "{byte}");
        }
    }

    #[test]
    fn counts_values_outside_strings_and_above_the_depth() {
        assert_eq!(count_values(br#"[1,"a,\",[",[2,3]]"#, 2), 5);
        assert_eq!(count_values(br#"{"value":[1,2,3]}"#, 1), 2);
        assert_eq!(count_values(br#"]]["\"#, 1), 1);
    }
}
