//! `CF.SCANDUMP` and `CF.LOADCHUNK`. As in RedisBloom, chunk 1 is the header, and the iterator of any later
//! chunk is its end offset plus 1. The chunks' format is specific to this server.

use hypercache_data::value::cuckoo::Cuckoo;
use hypercache_data::value::cuckoo::form::Header;
use hypercache_data::value::number;
use hypercache_resp::{Args, ReplyWriter};

use crate::context::EventClass;
use crate::families::cuckoo::{EXISTS, NOT_FOUND};
use crate::{Context, Outcome, ReplyError};

const NO_POSITION: ReplyError = ReplyError::new("Invalid", "position");
const NO_HEADER: ReplyError = ReplyError::new("Invalid", "header");
const NO_CHUNK: ReplyError = ReplyError::new("Couldn't", "load chunk!");

fn position(argument: &[u8]) -> Result<u64, ReplyError> {
    number::decimal(argument).and_then(|position| u64::try_from(position).ok()).ok_or(NO_POSITION)
}

pub(super) fn scandump(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let position = position(&args[2])?;
    let filter = cx.read_collection::<Cuckoo>(&args[1])?.ok_or(NOT_FOUND)?;
    reply.array(2);
    if position == 0 && filter.items() > 0 {
        reply.integer(1);
        reply.bulk(filter.header());
        return Ok(());
    }
    let start = position.checked_sub(1).filter(|_| filter.items() > 0);
    match start.and_then(|start| filter.chunk(start)) {
        Some(bytes) => {
            reply.integer(position.saturating_add(bytes.len() as u64).cast_signed());
            reply.bulk(bytes);
        }
        None => {
            reply.integer(0);
            reply.null();
        }
    }
    Ok(())
}

pub(super) fn loadchunk(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let position = position(&args[2])?;
    let (key, data) = (&args[1], &args[3]);
    let filter = cx.peek_collection::<Cuckoo>(key)?;
    match position {
        0 => return Err(NO_POSITION),
        1 => {
            if filter.is_some() {
                return Err(EXISTS);
            }
            let header = Header::read(data).ok_or(NO_HEADER)?;
            let _reserved = cx.memory().data(key, header.table_bytes().sum())?;
            cx.set(key, header.empty(), None);
        }
        _ => {
            filter.ok_or(NOT_FOUND)?;
            let start = (position - 1).checked_sub(data.len() as u64).ok_or(NO_CHUNK)?;
            let is_loaded = |filter: &mut Cuckoo| filter.load(start, data);
            if cx.change_present_collection(key, is_loaded)? != Some(true) {
                return Err(NO_CHUNK);
            }
            cx.changed(1);
        }
    }
    cx.notify(EventClass::Generic, "cf.loadchunk", key);
    reply.ok();
    Ok(())
}
