//! Duplicate detection: the options of `XADD`, `XCFGSET` and `XIDMPRECORD`.

use hypercache_base::budget::Purpose;
use hypercache_data::value::stream::Stream;
use hypercache_data::value::stream::id::Id;
use hypercache_data::value::stream::idempotency::{Idempotency, Retention};
use hypercache_resp::{Args, Cursor, ReplyWriter};

use crate::families::stream_id;
use crate::{Context, Outcome, ReplyError, error};

const REPEATED: ReplyError = ReplyError::err("syntax error, IDMP/IDMPAUTO specified multiple times");
const CONFLICT: ReplyError =
    ReplyError::err("IID already exists for this producer with a different stream ID");

/// `IDMP producer request` or `IDMPAUTO producer`.
#[derive(Debug, Clone, Copy)]
pub(super) struct Idempotent<'a> {
    pub(super) producer: &'a [u8],
    /// The request ID. `None` if the ID is computed from the fields.
    pub(super) request: Option<&'a [u8]>,
}

impl<'a> Idempotent<'a> {
    /// Reads the option at `at` into `found`, and returns the index after it. `None` if another word is
    /// there.
    pub(super) fn read(
        args: Args<'a>,
        at: usize,
        found: &mut Option<Self>,
    ) -> Result<Option<usize>, ReplyError> {
        let (name, producer, request) = match (&args[at], args.get(at + 1), args.get(at + 2)) {
            (word, Some(producer), _) if word.eq_ignore_ascii_case(b"IDMPAUTO") => {
                ("IDMPAUTO", producer, None)
            }
            (word, Some(producer), request @ Some(_)) if word.eq_ignore_ascii_case(b"IDMP") => {
                ("IDMP", producer, request)
            }
            _ => return Ok(None),
        };
        if found.replace(Self { producer, request }).is_some() {
            return Err(REPEATED);
        }
        let empty = match (producer, request) {
            ([], _) => "producer",
            (_, Some([])) => "idempotent",
            _ => return Ok(Some(at + 2 + usize::from(request.is_some()))),
        };
        Err(ReplyError::text(format!("syntax error, {name} requires a non-empty {empty} ID")))
    }
}

/// The configured retention for a stream that the command creates, unless it is the default. The caller
/// passes it to `record_retention`, because the configuration can differ in a replay.
pub(in crate::families) fn configured_retention(cx: &Context<'_>) -> Option<Retention> {
    let retention = Retention::of(&cx.limits());
    (retention != Retention::DEFAULT && !cx.replays()).then_some(retention)
}

/// Adds an `XCFGSET` to the commands that are recorded instead of the running one.
pub(in crate::families) fn record_retention(cx: &mut Context<'_>, key: &[u8], retention: Retention) {
    let (seconds, records) = (retention.seconds.to_string(), retention.records.to_string());
    let command =
        [b"XCFGSET", key, b"IDMP-DURATION", seconds.as_bytes(), b"IDMP-MAXSIZE", records.as_bytes()];
    cx.record_instead(cx.store().index(), command);
}

/// Adds a record, and frees expired ones.
pub(super) fn remember(stream: &mut Stream, (producer, request): (&[u8], &[u8]), id: Id, now: u64) {
    stream.expire_records(now);
    stream.idempotency_mut().record(producer, request, id);
}

pub(super) fn xcfgset(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let key = &args[1];
    let before = cx.peek_collection::<Stream>(key)?.ok_or(error::NO_SUCH_KEY)?.idempotency().retention();
    if args.len() == 2 {
        return Err(ReplyError::err("At least one parameter must be specified"));
    }
    let (mut cursor, mut seconds, mut records) = (Cursor::at(args, 2), None, None);
    while cursor.remaining() > 1 {
        let (name, setting, max, unit) = if cursor.word("IDMP-DURATION") {
            ("IDMP-DURATION", &mut seconds, Retention::MAX.seconds, "seconds")
        } else if cursor.word("IDMP-MAXSIZE") {
            ("IDMP-MAXSIZE", &mut records, Retention::MAX.records, "entries")
        } else {
            return Err(error::SYNTAX);
        };
        if setting.is_some() {
            return Err(ReplyError::text(format!("{name} specified multiple times")));
        }
        *setting = usize::try_from(cursor.integer()?).ok().filter(|value| (1..=max).contains(value));
        if setting.is_none() {
            return Err(ReplyError::text(format!("{name} must be between 1 and {max} {unit}")));
        }
    }
    cursor.end()?;
    let after =
        Retention { seconds: seconds.unwrap_or(before.seconds), records: records.unwrap_or(before.records) };
    if after != before {
        drop(cx.admit_growth(Purpose::Bookkeeping, key, size_of::<Idempotency>())?);
        cx.change_present_collection(key, |stream: &mut Stream| {
            stream.idempotency_mut().set_retention(after)
        })?;
        cx.changed(1);
    }
    reply.ok();
    Ok(())
}

pub(super) fn xidmprecord(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let (key, producer, request, id) = (&args[1], &args[2], &args[3], stream_id::strict(&args[4])?);
    if producer.is_empty() {
        return Err(ReplyError::err("producer ID must be non-empty"));
    }
    if request.is_empty() {
        return Err(ReplyError::err("idempotent ID must be non-empty"));
    }
    // Skip the checks for a replayed or replicated command. The source server may have expired a record that is still
    // valid here, and it retains the records of deleted entries.
    let (now, is_checked) = (cx.now(), !cx.replays() && !cx.is_from_primary);
    let stream: &Stream = cx.peek_collection(key)?.ok_or(error::NO_SUCH_KEY)?;
    if is_checked && !stream.log().contains(id) {
        return Err(ReplyError::err("No such message in stream"));
    }
    match stream.idempotency().find(producer, request, now) {
        Some(found) if found == id => {}
        Some(_) if is_checked => return Err(CONFLICT),
        _ => {
            cx.change_present_collection(key, |stream| remember(stream, (producer, request), id, now))?;
            cx.changed(1);
        }
    }
    reply.ok();
    Ok(())
}
