//! Parses the arguments of `XREAD` and `XREADGROUP`.

use std::ops::Range;
use std::time::Duration;

use hypercache_resp::{Args, Cursor, OwnedArgs};

use crate::context::wait::{Awaited, Unserved};
use crate::context::{Wait, wait};
use crate::families::stream_reply;
use crate::{ReplyError, error};

const IDLE_NOT_AN_INTEGER: ReplyError = ReplyError::err("min-idle-time is not an integer or out of range");
const IDLE_NEGATIVE: ReplyError = ReplyError::err("min-idle-time must be a positive integer");
const NO_GROUP: ReplyError = ReplyError::err("Missing GROUP option for XREADGROUP");

pub(super) struct Request<'a> {
    pub(super) keys: Args<'a>,
    /// The argument positions of the keys.
    keys_at: Range<usize>,
    /// The `BLOCK` timeout. `None` does not block, and `Some(None)` blocks indefinitely.
    block: Option<Option<Duration>>,
    /// One per key.
    pub(super) ids: Args<'a>,
    /// The maximum number of entries per stream.
    pub(super) count: usize,
    /// The group of `XREADGROUP`; empty for `XREAD`.
    pub(super) group: &'a [u8],
    pub(super) consumer: &'a [u8],
    /// `NOACK`: delivered entries do not become pending.
    pub(super) no_ack: bool,
    /// `CLAIM`: pending entries that have been idle for this many milliseconds are delivered first.
    pub(super) claim: Option<u64>,
}

impl<'a> Request<'a> {
    pub(super) fn read(args: Args<'a>, as_consumer: bool) -> Result<Self, ReplyError> {
        let (mut block, mut count, mut group, mut no_ack) = (None, usize::MAX, None, false);
        let (mut cursor, mut claim) = (Cursor::at(args, 1), None);
        let keys_at = loop {
            let (word, more) = (cursor.required()?, cursor.remaining());
            let is = |option: &str| word.eq_ignore_ascii_case(option.as_bytes());
            if is("BLOCK") && more > 0 {
                block = Some(wait::milliseconds(&mut cursor)?);
            } else if is("COUNT") && more > 0 {
                count = stream_reply::limit(cursor.integer()?);
            } else if is("STREAMS") && more > 0 {
                break args.len() - more;
            } else if is("GROUP") && more > 1 {
                require_consumer(as_consumer, "GROUP")?;
                group = Some((cursor.required()?, cursor.required()?));
            } else if is("CLAIM") && more > 0 {
                require_consumer(as_consumer, "CLAIM")?;
                let idle = cursor.integer().map_err(|_| IDLE_NOT_AN_INTEGER)?;
                claim = Some(u64::try_from(idle).map_err(|_| IDLE_NEGATIVE)?);
            } else if is("NOACK") {
                require_consumer(as_consumer, "NOACK")?;
                no_ack = true;
            } else {
                return Err(error::SYNTAX);
            }
        };
        let named = args.from(keys_at);
        if !named.len().is_multiple_of(2) {
            return Err(unbalanced(as_consumer));
        }
        if as_consumer && group.is_none() {
            return Err(NO_GROUP);
        }
        let half = named.len() / 2;
        let (group, consumer) = group.unwrap_or_default();
        let keys_at = keys_at..keys_at + half;
        Ok(Self {
            keys: named.first(half),
            keys_at,
            block,
            ids: named.from(half),
            count,
            group,
            consumer,
            no_ack,
            claim,
        })
    }

    /// How to block on these streams, if `BLOCK` was given. `args` replaces the original request on wake-up.
    pub(super) fn wait(&self, awaited: Awaited, args: Option<OwnedArgs>) -> Option<Wait> {
        let (keys, unserved) = (self.keys_at.clone(), Unserved::NullArray);
        self.block.map(|timeout| Wait { keys, awaited, timeout, unserved, args })
    }
}

fn require_consumer(as_consumer: bool, option: &str) -> Result<(), ReplyError> {
    let text = || format!("The {option} option is only supported by XREADGROUP. You called XREAD instead.");
    if as_consumer { Ok(()) } else { Err(ReplyError::text(text())) }
}

fn unbalanced(as_consumer: bool) -> ReplyError {
    let (command, id) =
        if as_consumer { ("xreadgroup", "an ID or '>'") } else { ("xread", "an ID, '+', or '$'") };
    ReplyError::text(format!(
        "Unbalanced '{command}' list of streams: for each stream key {id} must be specified."
    ))
}
