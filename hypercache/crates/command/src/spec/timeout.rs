//! The timeout argument of a command that waits for keys.

use hypercache_resp::Args;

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
            Self::BlockOption => {
                let (mut at, mut found) = (1, None);
                loop {
                    at += match &args.get(at)?.to_ascii_uppercase()[..] {
                        b"BLOCK" => {
                            found = Some(at + 1);
                            2
                        }
                        b"COUNT" | b"CLAIM" => 2,
                        b"GROUP" => 3,
                        b"NOACK" => 1,
                        _ => return found,
                    };
                }
            }
        }
    }
}
