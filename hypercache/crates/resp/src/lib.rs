//! RESP, the Redis protocol: requests and replies, the strings and numbers that they carry, and the hash slots of keys.
//!
//! This crate does no I/O. It implements RESP2 and RESP3 as specified in
//! <https://redis.io/docs/latest/develop/reference/protocol-spec/>.

pub mod args;
pub mod cursor;
pub mod frame;
pub mod info;
pub mod number;
pub mod reply;
pub mod request;
pub mod slot;
pub mod string;
pub mod written;

pub use args::{Args, OwnedArgs};
pub use cursor::{Cursor, keyword};
pub use reply::{ReplyWriter, double_text};

/// Which version of the protocol a client speaks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Protocol {
    /// RESP2, the default for new connections.
    #[default]
    Resp2,
    /// RESP3, after `HELLO 3`.
    Resp3,
}

impl Protocol {
    /// The version number used by `HELLO`.
    pub fn number(self) -> i64 {
        match self {
            Self::Resp2 => 2,
            Self::Resp3 => 3,
        }
    }
}
