//! The timeout argument of a command that waits for keys.

use hypercache_resp::Args;

use crate::spec::keys::stream_options;

/// Where the timeout is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Timeout {
    /// In the first argument, in seconds.
    First,
    /// In the last argument, in seconds.
    Last,
    /// After the `BLOCK` option of a stream read, in milliseconds.
    BlockOption,
}

impl Timeout {
    /// Its position in a request. None if the request has no timeout.
    pub fn position(self, args: Args<'_>) -> Option<usize> {
        match self {
            Self::First => Some(1),
            Self::Last => Some(args.len() - 1),
            Self::BlockOption => stream_options(args)?.1,
        }
    }
}
