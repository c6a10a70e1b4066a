//! Blocking commands.

use std::ops::Range;
use std::time::Duration;

use hypercache_resp::{Cursor, OwnedArgs, ReplyWriter};

use crate::{Context, ReplyError};

/// What a command waits for at a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Awaited {
    /// A list.
    List,
    /// A sorted set.
    ZSet,
    /// New entries of a stream.
    Stream {
        /// A digest of the streams and the IDs.
        line: u64,
    },
    /// Any change, because a consumer group reader must also learn that the stream was deleted.
    Group {
        /// A digest of the group and the idle time of `CLAIM`.
        line: u64,
        /// When to run the command again even without a change, in milliseconds since the Unix epoch.
        retry_at: Option<u64>,
    },
}

impl Awaited {
    /// Whether it is `Group`.
    pub fn is_group(self) -> bool {
        matches!(self, Self::Group { .. })
    }

    /// When to run the command again even without a change.
    pub fn retry_at(self) -> Option<u64> {
        if let Self::Group { retry_at, .. } = self { retry_at } else { None }
    }

    /// The command's line in the queue of a key. Commands that want the same from the key share a line.
    pub fn line(self) -> u64 {
        match self {
            Self::List => 0,
            Self::ZSet => 1,
            Self::Stream { line } | Self::Group { line, .. } => line,
        }
    }
}

/// The reply when a blocking command times out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unserved {
    /// A null bulk string.
    Null,
    /// A null array.
    NullArray,
    /// Zero: no replica has acknowledged the writes.
    Zero,
    /// Two zeros: the writes were persisted neither locally nor on a replica.
    TwoZeros,
}

impl Unserved {
    /// Writes the reply.
    pub fn write(self, reply: &mut ReplyWriter) {
        match self {
            Self::Null => reply.null(),
            Self::NullArray => reply.null_array(),
            Self::Zero => reply.integer(0),
            Self::TwoZeros => {
                reply.array(2);
                reply.integer(0);
                reply.integer(0);
            }
        }
    }
}

/// What a command blocks on, and for how long.
#[derive(Debug, Clone)]
pub struct Wait {
    /// The argument positions of the keys that it blocks on.
    pub keys: Range<usize>,
    /// What it waits for at those keys.
    pub awaited: Awaited,
    /// The timeout, or `None` to wait indefinitely.
    pub timeout: Option<Duration>,
    /// The reply on timeout.
    pub unserved: Unserved,
    /// The request to run on wake-up, if it differs from the original one.
    pub args: Option<OwnedArgs>,
}

impl Context<'_> {
    /// Blocks the client until one of the keys changes, and then runs the command again. If blocking is not
    /// allowed, as in a transaction, a script or over HTTP, writes the timeout reply immediately. The handler
    /// must not have written any reply yet.
    pub fn wait(&mut self, wait: Wait, reply: &mut ReplyWriter) {
        if self.may_wait {
            self.aside().wait = Some(wait);
        } else {
            wait.unserved.write(reply);
        }
    }

    /// Runs `change`, which cannot unblock any client of `key`, such as a delivery or an acknowledgement. The key's
    /// waiters are not retried for it. The key must have been read, so that it cannot expire meanwhile.
    pub fn without_waking<R>(&mut self, key: &[u8], change: impl FnOnce(&mut Self) -> R) -> R {
        let (hashed, at) = self.locate(self.store.index(), key);
        let was_changed = self.locks[at].data.waits().changed.contains(&hashed.hash);
        let result = change(self);
        if !was_changed {
            self.locks[at].data.waits().changed.remove(&hashed.hash);
        }
        result
    }
}

/// Parses the next argument as a timeout in seconds, with an optional fraction; 0 means no timeout.
pub fn seconds(cursor: &mut Cursor<'_>) -> Result<Option<Duration>, ReplyError> {
    const NOT_A_FLOAT: ReplyError = ReplyError::err("timeout is not a float or out of range");
    let number = crate::args::float(cursor.required()?).map_err(|_| NOT_A_FLOAT)?;
    // Redis rounds up to whole milliseconds, and the deadline must fit its clock.
    let millis = (number * 1000.0).ceil();
    if millis >= i64::MAX as f64 {
        return Err(ReplyError::err("timeout is out of range"));
    }
    timeout(millis as i64)
}

/// Parses the next argument as a timeout in whole milliseconds; 0 means no timeout.
pub fn milliseconds(cursor: &mut Cursor<'_>) -> Result<Option<Duration>, ReplyError> {
    let millis =
        cursor.integer().map_err(|_| ReplyError::err("timeout is not an integer or out of range"))?;
    timeout(millis)
}

fn timeout(millis: i64) -> Result<Option<Duration>, ReplyError> {
    match u64::try_from(millis) {
        Ok(0) => Ok(None),
        Ok(millis) => Ok(Some(Duration::from_millis(millis))),
        Err(_) => Err(ReplyError::err("timeout is negative")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeouts_are_parsed_and_rejected_as_in_redis() {
        let timeout_of = |argument: &str| {
            let args = OwnedArgs::new([argument]);
            seconds(&mut Cursor::at(args.view(), 0)).map_err(|error| error.to_string())
        };
        assert_eq!(timeout_of("0"), Ok(None));
        assert_eq!(timeout_of("0.0001"), Ok(Some(Duration::from_millis(1))));
        assert_eq!(timeout_of("2.5"), Ok(Some(Duration::from_millis(2500))));
        assert_eq!(timeout_of("-1"), Err("ERR timeout is negative".to_owned()));
        assert_eq!(timeout_of("1e300"), Err("ERR timeout is out of range".to_owned()));
        assert_eq!(timeout_of("inf"), Err("ERR timeout is out of range".to_owned()));
        for wrong in ["", "x", "nan"] {
            assert_eq!(
                timeout_of(wrong),
                Err("ERR timeout is not a float or out of range".to_owned()),
                "{wrong}"
            );
        }
        let args = OwnedArgs::new(["1.5"]);
        let whole = milliseconds(&mut Cursor::at(args.view(), 0));
        assert_eq!(whole, Err(ReplyError::err("timeout is not an integer or out of range")));
    }
}
