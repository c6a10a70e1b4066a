//! Stream commands that a source propagates in forms that clients cannot use, or whose result depends on the source.

use hypercache_data::value::stream::Stream;
use hypercache_data::value::stream::idempotency::request_of;
use hypercache_data::value::stream::references::References;
use hypercache_resp::{Args, Cursor, Protocol, ReplyWriter};

use crate::args::integer;
use crate::families::stream_claim::{Deleted, xclaim_with};
use crate::spec::Keys;
use crate::table::table;
use crate::translate::{Action, Dialect, Translation, command, step};
use crate::{Context, Outcome, ReplyError, error};

/// The options of `XADD` and `XTRIM`.
#[derive(Default)]
struct Options<'a> {
    references: References,
    /// `MAXLEN` or `MINID`, and the threshold.
    trim: Option<(&'static str, &'a [u8])>,
    is_approximate: bool,
    /// The producer ID of `IDMP` or `IDMPAUTO`.
    producer: Option<&'a [u8]>,
    /// The request ID of `IDMP`.
    request: Option<&'a [u8]>,
    needs_stream: bool,
}

impl<'a> Options<'a> {
    /// Reads up to the first argument that is not an option.
    fn parse(cursor: &mut Cursor<'a>) -> Result<Self, ReplyError> {
        let mut options = Self::default();
        loop {
            if let Some(word) = ["KEEPREF", "DELREF", "ACKED"].into_iter().find(|word| cursor.word(word)) {
                options.references = References::parse(word.as_bytes()).unwrap_or_default();
            } else if let Some(word) = ["MAXLEN", "MINID"].into_iter().find(|word| cursor.word(word)) {
                options.is_approximate = !cursor.word("=") && cursor.word("~");
                options.trim = Some((word, cursor.required()?));
            } else if cursor.word("LIMIT") {
                // The source makes the threshold exact, and ignores the limit when it replays the command.
                cursor.integer()?;
            } else if cursor.word("NOMKSTREAM") {
                options.needs_stream = true;
            } else if cursor.word("IDMPAUTO") {
                options.producer = Some(cursor.required()?);
            } else if cursor.word("IDMP") {
                (options.producer, options.request) = (Some(cursor.required()?), Some(cursor.required()?));
            } else {
                return Ok(options);
            }
        }
    }

    fn trim(&self, key: &[u8]) -> Option<Action> {
        let (strategy, threshold) = self.trim?;
        let precision: &[u8] = if self.is_approximate { b"~" } else { b"=" };
        let references = (self.references != References::Keep).then(|| self.references.word());
        Some(command(
            [b"XTRIM", key, strategy.as_bytes(), precision, threshold].into_iter().chain(references),
        ))
    }
}

pub(super) fn xadd(args: Args<'_>) -> Translation {
    let mut cursor = Cursor::at(args, 1);
    let (key, options) = (cursor.required()?, Options::parse(&mut cursor)?);
    let id = cursor.required()?;
    // The source replaces `*` with the ID that it has assigned, unless it has rejected the entry as a
    // duplicate.
    if options.producer.is_some() && id == b"*" {
        return Ok(vec![Action::Emulated(count_duplicate, Keys::ONE)]);
    }
    let fields = args.from(args.len() - cursor.remaining());
    let needs_stream = options.needs_stream.then_some(&b"NOMKSTREAM"[..]);
    let mut actions = vec![command([b"XADD", key].into_iter().chain(needs_stream).chain([id]).chain(cursor))];
    if let Some(producer) = options.producer {
        let compute = || request_of(fields.iter().zip(fields.iter().skip(1)).step_by(2)).to_vec();
        let request = options.request.map_or_else(compute, <[u8]>::to_vec);
        actions.push(command([b"XIDMPRECORD", key, producer, &request, id]));
    }
    actions.extend(options.trim(key));
    Ok(actions)
}

pub(super) fn xtrim(args: Args<'_>) -> Translation {
    let mut cursor = Cursor::at(args, 1);
    let (key, options) = (cursor.required()?, Options::parse(&mut cursor)?);
    cursor.end()?;
    Ok(vec![options.trim(key).ok_or(error::SYNTAX)?])
}

/// Translates `XCLAIM` and `XGROUP`.
pub(super) fn group_command(name: &[u8], args: Args<'_>, dialect: Dialect) -> Action {
    let spec = table().resolve(args).spec;
    match (name, dialect) {
        _ if dialect == Dialect::Redis8 || !spec.takes(args.len()) => Action::Original,
        (b"XCLAIM", Dialect::Redis6 | Dialect::Unstated) => Action::Emulated(claim_deleted, spec.keys),
        (b"XGROUP", _) if entries_read(args).is_some() => Action::Emulated(set_entries_read, spec.keys),
        _ => Action::Original,
    }
}

fn claim_deleted(cx: &mut Context<'_>, args: Args<'_>, dialect: Dialect) -> Outcome {
    let deleted = if dialect == Dialect::Redis6 { Deleted::Claim } else { Deleted::ClaimIfChanged };
    xclaim_with(cx, args, &mut ReplyWriter::new(Protocol::Resp3), deleted)
}

/// The `ENTRIESREAD` of `XGROUP CREATE` or `XGROUP SETID`.
fn entries_read(args: Args<'_>) -> Option<i64> {
    let at = (5..args.len()).rfind(|at| args[*at].eq_ignore_ascii_case(b"ENTRIESREAD"))?;
    integer(args.get(at + 1)?).ok()
}

/// Only Redis 8 limits `ENTRIESREAD` to the number of entries that the stream has ever had. To exceed that limit with
/// commands of the table, the number is raised for a moment.
fn set_entries_read(cx: &mut Context<'_>, args: Args<'_>, _: Dialect) -> Outcome {
    let (key, read) = (&args[2], entries_read(args).ok_or(error::SYNTAX)?);
    if args[1].eq_ignore_ascii_case(b"CREATE") {
        step(cx, args.iter())?;
    }
    let log = cx.peek_collection::<Stream>(key)?.ok_or(error::NO_SUCH_KEY)?.log();
    let (added, last) = (log.added, log.last_id());
    let set_id = [&b"XGROUP"[..], b"SETID", key, &args[3], &args[4], b"ENTRIESREAD"];
    let count = read.to_string();
    let set_id = set_id.into_iter().chain([count.as_bytes()]);
    if read <= added {
        return step(cx, set_id);
    }
    let last = format!("{}-{}", last.ms, last.seq);
    step(cx, [b"XSETID", key, last.as_bytes(), b"ENTRIESADDED", count.as_bytes()])?;
    let outcome = step(cx, set_id);
    step(cx, [b"XSETID", key, last.as_bytes(), b"ENTRIESADDED", added.to_string().as_bytes()]).and(outcome)
}

fn count_duplicate(cx: &mut Context<'_>, args: Args<'_>, _: Dialect) -> Outcome {
    let counted = cx.change_present_collection(&args[1], |stream: &mut Stream| {
        stream.idempotency_mut().count_duplicate()
    })?;
    cx.changed(counted.is_some().into());
    Ok(())
}
