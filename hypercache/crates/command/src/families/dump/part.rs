//! `RESTORE` with one part of a large value (`rdb::part`).

use hypercache_data::rdb::part::Part;
use hypercache_data::rdb::{footprint, payload};
use hypercache_data::value::view::ValueRef;

use crate::context::EventClass;
use crate::families::dump::{BAD_FORMAT, Options, refusal};
use crate::{Context, Outcome, ReplyError};

const INTERRUPTED: ReplyError =
    ReplyError::err("the key was changed, deleted or evicted while it was restored in parts");

/// The TTL and the access statistics take effect with the last part, so that the key cannot expire earlier.
pub(super) fn restore(
    cx: &mut Context<'_>,
    key: &[u8],
    payload: &[u8],
    ttl: u64,
    options: &Options,
) -> Outcome {
    let part = Part::read(payload).map_err(refusal)?;
    let limits = cx.limits();
    let _reserved = cx.memory().data(key, part.bytes())?;
    if part.is_first() {
        cx.recreate(cx.store().index(), key, part.create(&limits).ok_or(BAD_FORMAT)?, None);
    } else {
        match cx.peek(key).map(|entry| entry.value()).transpose()? {
            value if !part.continues(value) => return Err(INTERRUPTED),
            // All fields of the hash have expired.
            None => return Ok(()),
            Some(_) if part.decodes() => decode(cx, key)?,
            Some(ValueRef::Str(_)) => cx.patch_string(key, None, |string| part.extend_string(string))?,
            Some(_) => cx.extend_value(key, |value| part.extend(value, &limits)),
        }
    }
    cx.notify(EventClass::Generic, "restore", key);
    if !part.is_last() {
        return Ok(());
    }
    if ttl > 0 {
        let base = if options.absolute { 0 } else { cx.now() };
        cx.set_deadline(key, Some(base.saturating_add(ttl).min(i64::MAX.unsigned_abs())));
    }
    match (cx.frequency(key), options.frequency, options.idle_seconds) {
        (Some(_), Some(frequency), _) => cx.raise_frequency(key, frequency),
        (None, _, Some(seconds)) => cx.set_idle(key, seconds),
        _ => {}
    }
    Ok(())
}

/// Replaces a string that holds a `DUMP` payload with the value in it.
fn decode(cx: &mut Context<'_>, key: &[u8]) -> Outcome {
    let encoded = cx.seen(key).ok_or(INTERRUPTED)?.value()?.as_str().ok_or(INTERRUPTED)?.bytes();
    let _reserved = cx.memory().data(key, footprint::of_payload(&encoded))?;
    let value = payload::value_of(&encoded, &cx.limits()).map_err(refusal)?;
    cx.recreate(cx.store().index(), key, value, None);
    Ok(())
}
