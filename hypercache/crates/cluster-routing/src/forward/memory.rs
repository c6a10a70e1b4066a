//! Keeps forwarded requests and their replies within the memory limits of both nodes.
//!
//! A batch states how large an answer its sender can hold, so the leader refuses a command before it changes anything.

use hypercache_base::budget::{BUDGET, BYTES_MIN, Purpose, Refused};
use hypercache_command::Command;
use hypercache_command::spec::Flags;
use hypercache_resp::{Args, ReplyWriter};
use hypercache_session::session::Frontend;

use crate::forward::protocol::BatchHeader;

/// Copies that forwarding makes of a request or a reply on one node.
pub const COPIES: usize = 3;
/// The most memory that a reply takes on its way to JSON, as a multiple of its size.
pub const JSON_COPIES_MAX: usize = 32;

/// The largest answer that a node can hold, as a power of two.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AnswerLimit(u8);

impl AnswerLimit {
    /// Its bit offset in the flags of a batch header.
    const SHIFT: u32 = 7;
    const MAX: u8 = 31;

    /// The limit of this node now.
    pub fn current() -> Self {
        let bytes = (BUDGET.recent_free_bytes() / (1 + COPIES)).max(BYTES_MIN);
        Self(Self::MAX.min(bytes.ilog2() as u8))
    }

    /// Reads it from a header's flags.
    pub fn from_flags(flags: i64) -> Self {
        Self((flags >> Self::SHIFT) as u8 & Self::MAX)
    }

    /// Its bits in a header's flags.
    pub fn flags(self) -> i64 {
        i64::from(self.0) << Self::SHIFT
    }
}

/// Empties the writer for the reply to a forwarded command, which follows `answered` bytes of earlier replies.
#[inline]
pub fn begin_reply(reply: &mut ReplyWriter, head: &BatchHeader, command: &Command, answered: usize) {
    let AnswerLimit(power) = head.answer_limit;
    let mut bytes = 1_usize << power;
    if head.frontend == Frontend::Http && command.spec.flags.has(Flags::WRITE) {
        bytes /= JSON_COPIES_MAX / (1 + COPIES);
    }
    reply.truncate(0);
    reply.expect_copies(COPIES);
    reply.forward_after(answered, bytes);
}

/// Checks that this node has the memory to forward a request.
#[inline]
pub fn check_request(args: Args<'_>) -> Result<(), Refused> {
    BUDGET.check(Purpose::Request, (1 + COPIES) * args.extent())
}

/// Whether this node has the memory to receive a batch of this size.
pub fn can_receive(bytes: usize) -> bool {
    BUDGET.check(Purpose::Request, 2 * bytes).is_ok()
}

/// Whether this node can deliver an answer. Concurrent batches state the same limit, so their sum may not fit.
pub fn can_deliver(answer: &[u8]) -> bool {
    answer.len() < BYTES_MIN || BUDGET.check(Purpose::Reply, COPIES * answer.len()).is_ok()
}
