//! `XNACK`: returns pending entries to their group, so that any consumer can claim them immediately.

use hypercache_data::value::stream::Stream;
use hypercache_data::value::stream::group::Pending;
use hypercache_data::value::stream::id::Id;
use hypercache_resp::{Args, ReplyWriter, keyword};

use crate::args::integer;
use crate::families::stream_id::Ids;
use crate::families::{stream_id, stream_reply};
use crate::{Context, Outcome, ReplyError};

const BAD_MODE: ReplyError = ReplyError::err("mode must be SILENT, FAIL, or FATAL");
const BAD_COUNT: ReplyError = ReplyError::err("numids must be a positive integer");
const TOO_FEW: ReplyError = ReplyError::err("number of IDs doesn't match numids");
const NO_IDS: ReplyError = ReplyError::err("syntax error, expected IDS keyword");
const BAD_RETRY_COUNT: ReplyError = ReplyError::err("Invalid RETRYCOUNT value, must be >= 0");

/// How the delivery count changes.
#[derive(Clone, Copy)]
enum Deliveries {
    Subtract(u64),
    Set(u64),
}

const MODES: [(&str, Deliveries); 3] = [
    ("SILENT", Deliveries::Subtract(1)),
    ("FAIL", Deliveries::Subtract(0)),
    ("FATAL", Deliveries::Set(Pending::DELIVERIES_MAX)),
];

struct Release {
    ids: Ids,
    deliveries: Deliveries,
    force: bool,
}

impl Release {
    fn read(args: Args<'_>) -> Result<Self, ReplyError> {
        let mut deliveries = keyword(&args[3], MODES).ok_or(BAD_MODE)?;
        let (mut rest, mut ids, mut force) = (args.from(4), None, false);
        while let Some(word) = rest.get(0) {
            rest = rest.from(1);
            if word.eq_ignore_ascii_case(b"IDS") && !rest.is_empty() {
                ids = Some(stream_id::take_counted(&mut rest, BAD_COUNT, TOO_FEW)?);
            } else if word.eq_ignore_ascii_case(b"RETRYCOUNT") && !rest.is_empty() {
                deliveries = Deliveries::Set(u64::try_from(integer(&rest[0])?).map_err(|_| BAD_RETRY_COUNT)?);
                rest = rest.from(1);
            } else if word.eq_ignore_ascii_case(b"FORCE") {
                force = true;
            } else {
                let word = String::from_utf8_lossy(word);
                return Err(ReplyError::text(format!("Unrecognized XNACK option '{word}'")));
            }
        }
        Ok(Self { ids: stream_id::all(ids.ok_or(NO_IDS)?)?, deliveries, force })
    }
}

pub(super) fn xnack(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let (key, name) = (&args[1], &args[2]);
    let no_group = || stream_reply::no_key_or_group(key, name, "");
    let group =
        cx.peek_collection::<Stream>(key)?.and_then(|stream| stream.group(name)).ok_or_else(no_group)?;
    let Release { mut ids, deliveries, force } = Release::read(args)?;
    let is_new = |id: &&Id| group.pending().get(*id).map_or(force, |pending| !pending.is_released());
    let bytes = ids.iter().filter(is_new).count() * Pending::BYTES_MAX;
    let _reserved = cx.admit_group_change(key, name, bytes)?;
    let found = cx.change_present_collection(key, |stream: &mut Stream| {
        stream.change_group(name, |group, log| {
            ids.retain(|id| {
                let before = match group.pending().get(id) {
                    Some(pending) => pending.deliveries,
                    None if force && log.contains(*id) => 0,
                    None => return false,
                };
                let after = match deliveries {
                    Deliveries::Subtract(count) => before.saturating_sub(count),
                    Deliveries::Set(count) => count,
                };
                group.release(*id, after);
                true
            });
        })
    })?;
    found.flatten().ok_or_else(no_group)?;
    cx.changed(ids.len());
    if let Some(mut propagation) = cx.propagation(cx.store().index()) {
        propagation.released(args, &ids);
    }
    reply.count(ids.len());
    Ok(())
}
