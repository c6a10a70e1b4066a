//! `XADD` and `XTRIM`, which a source propagates in forms that clients cannot use.

use crate::command::Context;
use crate::command::Outcome;
use crate::command::ReplyError;
use crate::command::args::Cursor;
use crate::command::error;
use crate::command::spec::Keys;
use crate::command::translate::Action;
use crate::command::translate::Translation;
use crate::command::translate::command;
use crate::resp::Args;
use crate::resp::ReplyWriter;
use crate::value::stream::Stream;
use crate::value::stream::idempotency::request_of;
use crate::value::stream::references::References;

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
        return Ok(vec![Action::Emulated {
            handler: count_duplicate,
            keys: Keys::ONE,
            args: args.to_owned(),
        }]);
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

fn count_duplicate(cx: &mut Context<'_>, args: Args<'_>, _: &mut ReplyWriter) -> Outcome {
    cx.require_redis_8()?;
    let counted = cx.change_present_collection(&args[1], |stream: &mut Stream| {
        stream.idempotency_mut().count_duplicate()
    })?;
    cx.changed(counted.is_some().into());
    Ok(())
}
