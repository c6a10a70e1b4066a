//! `XADD`.

use hypercache_data::value::limits::Limits;
use hypercache_data::value::stream::Stream;
use hypercache_data::value::stream::id::Id;
use hypercache_data::value::stream::idempotency::{Retention, request_of};
use hypercache_data::value::stream::log::BLOCK_BYTES_MAX;
use hypercache_resp::{Args, ReplyWriter};

use crate::context::{EventClass, QueueEvent};
use crate::families::hash::pairs;
use crate::families::stream::idempotent;
use crate::families::stream::options::AddOptions;
use crate::families::stream::trim::Trimming;
use crate::families::stream_id::NewId;
use crate::families::stream_reply;
use crate::{Context, Outcome, ReplyError};

const NOT_ABOVE_ZERO: ReplyError = ReplyError::err("The ID specified in XADD must be greater than 0-0");
const EXHAUSTED: ReplyError =
    ReplyError::err("The stream has exhausted the last possible ID, unable to add more items");
const NOT_ABOVE_LAST: ReplyError =
    ReplyError::err("The ID specified in XADD is equal or smaller than the target stream top item");
const TOO_LARGE: ReplyError = ReplyError::err("Elements are too large to be stored");

/// A validated entry, and the changes that come with it.
struct Addition<'a> {
    id: Id,
    fields: Args<'a>,
    /// For a new stream.
    retention: Option<Retention>,
    /// The producer and its request ID.
    origin: Option<(&'a [u8], &'a [u8])>,
    trimming: Option<Trimming>,
}

pub(super) fn xadd(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let (key, limits, now) = (&args[1], cx.limits(), cx.now());
    let options = AddOptions::read(args, &limits)?;
    let fields = args.from(options.fields_at);
    if fields.is_empty() || !fields.len().is_multiple_of(2) {
        return Err(ReplyError::arity("xadd"));
    }
    if options.id == NewId::NewValue(Id::ZERO) {
        return Err(NOT_ABOVE_ZERO);
    }
    let computed = options.idempotent.filter(|it| it.request.is_none()).map(|_| request_of(pairs(fields)));
    let computed = computed.unwrap_or_default();
    let origin = options.idempotent.map(|it| (it.producer, it.request.unwrap_or(&computed)));
    let stream: Option<&Stream> = cx.peek_collection(key)?;
    let last = stream.map(|stream| stream.log().last_id());
    if let Some(id) =
        origin.and_then(|(producer, request)| stream?.idempotency().find(producer, request, now))
    {
        cx.change_present_collection(key, |stream: &mut Stream| stream.idempotency_mut().count_duplicate())?;
        cx.changed(1);
        if let Some(mut propagation) = cx.propagation(cx.store().index()) {
            propagation.for_nodes(0, args.iter());
        }
        stream_reply::write_id(reply, id);
        return Ok(());
    }
    if last.is_none() && options.only_present {
        reply.null();
        return Ok(());
    }
    let id = new_id(options.id, last.unwrap_or(Id::ZERO), now)?;
    if fields.bytes() > BLOCK_BYTES_MAX {
        return Err(TOO_LARGE);
    }
    let retention = if last.is_none() { idempotent::configured_retention(cx) } else { None };
    let trimming = options.trim.map(|trim| Trimming::new(cx, trim, options.references));
    let mut addition = Addition { id, fields, retention, origin, trimming };
    cx.change_collection(key, |stream| addition.apply(stream, &limits, now))?;
    cx.changed(1);
    if retention.is_some() || addition.trimming.as_ref().is_some_and(Trimming::depends_on_blocks) {
        addition.record(cx, key);
    }
    cx.notify(EventClass::Stream, "xadd", key);
    if let Some(mut propagation) = cx.propagation(cx.store().index()) {
        propagation.added(key, id, fields);
        if let Some((producer, request)) = origin {
            propagation.for_nodes(0, [b"XIDMPRECORD", key, producer, request, &id.text()]);
        }
    }
    cx.note_queue::<Stream>(key, QueueEvent::Added(1));
    if let Some(trimming) = &addition.trimming {
        cx.note_queue::<Stream>(key, QueueEvent::Trimmed(trimming.count));
        trimming.publish(cx, key);
    }
    stream_reply::write_id(reply, id);
    Ok(())
}

impl Addition<'_> {
    fn apply(&mut self, stream: &mut Stream, limits: &Limits, now: u64) {
        stream.log_mut().append(self.id, pairs(self.fields), limits);
        stream.expire_records(now);
        if let Some(retention) = self.retention {
            stream.idempotency_mut().set_retention(retention);
        }
        if let Some(origin) = self.origin {
            idempotent::remember(stream, origin, self.id, now);
        }
        if let Some(trimming) = &mut self.trimming {
            trimming.apply(stream);
        }
    }

    /// Records the steps of `apply` as commands that do not depend on the configuration.
    fn record(&self, cx: &mut Context<'_>, key: &[u8]) {
        let (store, id) = (cx.store().index(), self.id.text());
        cx.record_instead(store, [b"XADD", key, &id].into_iter().chain(self.fields.iter()));
        if let Some(retention) = self.retention {
            idempotent::record_retention(cx, key, retention);
        }
        if let Some((producer, request)) = self.origin {
            cx.record_instead(store, [b"XIDMPRECORD", key, producer, request, &id]);
        }
        if let Some(trimming) = &self.trimming {
            trimming.record(cx, key);
        }
    }
}

/// The ID of an entry that is added after `last`.
fn new_id(wanted: NewId, last: Id, now: u64) -> Result<Id, ReplyError> {
    let next = last.next().ok_or(EXHAUSTED)?;
    let id = match wanted {
        NewId::Auto if now > last.ms => Id { ms: now, seq: 0 },
        NewId::Auto => next,
        // After the highest sequence number, `next` lies in the following millisecond.
        NewId::Within(ms) if ms == last.ms && next.ms == ms => next,
        NewId::Within(ms) => Id { ms, seq: 0 },
        NewId::NewValue(id) => id,
    };
    if id > last { Ok(id) } else { Err(NOT_ABOVE_LAST) }
}
