//! Shared code for the commands that pop from the first existing key of several, or else block.

use std::ops::Range;
use std::time::Duration;

use hypercache_data::value::{Collection, DataType};
use hypercache_resp::{Args, Cursor, ReplyWriter};

use crate::context::wait::{Awaited, Unserved};
use crate::context::{QueueEvent, Wait, wait};
use crate::{Context, Outcome};

/// Handles `key [key ...] timeout`: calls `take` for the first key that holds a collection, or blocks.
pub fn pop<C: Collection + DataType>(
    cx: &mut Context<'_>,
    args: Args<'_>,
    reply: &mut ReplyWriter,
    awaited: Awaited,
    take: impl FnOnce(&mut Context<'_>, &[u8], &mut ReplyWriter) -> Outcome,
) -> Outcome {
    let keys = 1..args.len() - 1;
    let timeout = wait::seconds(&mut Cursor::at(args, keys.end))?;
    cx.note_queues::<C>(args.first(keys.end).from(keys.start).iter(), QueueEvent::Awaited);
    for key in args.first(keys.end).from(keys.start).iter() {
        if cx.peek_collection::<C>(key)?.is_some() {
            return take(cx, key, reply);
        }
    }
    wait_for(cx, keys, awaited, timeout, reply);
    Ok(())
}

/// Blocks on these keys.
pub fn wait_for(
    cx: &mut Context<'_>,
    keys: Range<usize>,
    awaited: Awaited,
    timeout: Option<Duration>,
    reply: &mut ReplyWriter,
) {
    cx.wait(Wait { keys, awaited, timeout, unserved: Unserved::NullArray, args: None }, reply);
}
