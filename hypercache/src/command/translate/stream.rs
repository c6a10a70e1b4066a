//! The stream commands and options of Redis 8.2 and later.

use crate::command::Context;
use crate::command::Outcome;
use crate::command::ReplyError;
use crate::command::args::Cursor;
use crate::command::args::integer;
use crate::command::error;
use crate::command::spec::Keys;
use crate::command::translate::Action;
use crate::command::translate::Translation;
use crate::command::translate::command;
use crate::command::translate::counted;
use crate::command::translate::emulated;
use crate::rdb::Loss;
use crate::resp::Args;
use crate::resp::OwnedArgs;
use crate::resp::ReplyWriter;
use crate::value::stream::Stream;
use crate::value::stream::id::Id;
use crate::value::stream::id::Parts;
use crate::value::stream::id::Seq;

/// What deleting an entry does about the consumer groups.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum References {
    /// `KEEPREF`: the entry stays pending.
    #[default]
    Keep,
    /// `DELREF`: the entry is no longer pending in any group.
    Delete,
    /// `ACKED`: the entry is deleted only if every group has read and acknowledged it.
    Acknowledged,
}

impl References {
    const WORDS: [(&str, Self); 3] =
        [("KEEPREF", Self::Keep), ("DELREF", Self::Delete), ("ACKED", Self::Acknowledged)];

    fn parse(cursor: &mut Cursor<'_>) -> Option<Self> {
        Self::WORDS.into_iter().find(|(word, _)| cursor.word(word)).map(|(_, references)| references)
    }
}

/// The options of `XADD` and `XTRIM`.
#[derive(Default)]
struct Options<'a> {
    references: References,
    /// `MAXLEN` or `MINID`, and the threshold.
    trim: Option<(&'static str, &'a [u8])>,
    is_approximate: bool,
    is_idempotent: bool,
    needs_stream: bool,
}

impl<'a> Options<'a> {
    /// Reads up to the first argument that is not an option.
    fn parse(cursor: &mut Cursor<'a>) -> Result<Self, ReplyError> {
        let mut options = Self::default();
        loop {
            if let Some(references) = References::parse(cursor) {
                options.references = references;
            } else if let Some(word) = ["MAXLEN", "MINID"].into_iter().find(|word| cursor.word(word)) {
                options.is_approximate = !cursor.word("=") && cursor.word("~");
                options.trim = Some((word, cursor.required()?));
            } else if cursor.word("LIMIT") {
                // The source makes the threshold exact, and ignores the limit when it replays the command.
                cursor.integer()?;
            } else if cursor.word("NOMKSTREAM") {
                options.needs_stream = true;
            } else if cursor.word("IDMPAUTO") {
                options.is_idempotent = true;
                cursor.required()?;
            } else if cursor.word("IDMP") {
                options.is_idempotent = true;
                let (_producer, _request) = (cursor.required()?, cursor.required()?);
            } else {
                return Ok(options);
            }
        }
    }

    fn trim(&self, key: &[u8]) -> Option<Action> {
        let (strategy, threshold) = self.trim?;
        let precision: &[u8] = if self.is_approximate { b"~" } else { b"=" };
        let mut args = OwnedArgs::new([b"XTRIM", key, strategy.as_bytes(), precision, threshold]);
        match self.references {
            References::Keep => return Some(Action::Command(args)),
            References::Delete => args.push(b"DELREF"),
            References::Acknowledged => args.push(b"ACKED"),
        }
        Some(Action::Emulated { handler: trim_with_references, keys: Keys::ONE, args })
    }
}

pub(super) fn xadd(args: Args<'_>) -> Translation {
    let mut cursor = Cursor::at(args, 1);
    let (key, options) = (cursor.required()?, Options::parse(&mut cursor)?);
    let id = cursor.required()?;
    // The source replaces `*` with the ID that it has assigned, unless it has rejected the entry as a duplicate.
    if options.is_idempotent && id == b"*" {
        return Ok(Vec::new());
    }
    let needs_stream = options.needs_stream.then_some(&b"NOMKSTREAM"[..]);
    let mut actions = vec![command([b"XADD", key].into_iter().chain(needs_stream).chain([id]).chain(cursor))];
    actions.extend(options.trim(key));
    actions.extend(options.is_idempotent.then_some(Action::Loss(Loss::Idempotency)));
    Ok(actions)
}

pub(super) fn xtrim(args: Args<'_>) -> Translation {
    let mut cursor = Cursor::at(args, 1);
    let (key, options) = (cursor.required()?, Options::parse(&mut cursor)?);
    cursor.end()?;
    Ok(vec![options.trim(key).ok_or(error::SYNTAX)?])
}

pub(super) fn xnack(args: Args<'_>) -> Translation {
    let mut actions = emulated(release, Keys::ONE, args, 7)?;
    actions.push(Action::Loss(Loss::ReleasedEntries));
    Ok(actions)
}

fn parse_id(text: &[u8]) -> Result<Id, ReplyError> {
    match Parts::read(text) {
        Some(Parts { ms, seq: Seq::Given(seq) }) => Ok(Id { ms, seq }),
        Some(Parts { ms, seq: Seq::Missing }) => Ok(Id { ms, seq: 0 }),
        _ => Err(ReplyError::err("invalid stream ID")),
    }
}

fn parse_ids<'a>(args: Args<'a>, cursor: &mut Cursor<'a>) -> Result<Vec<Id>, ReplyError> {
    counted(args, cursor, 1)?.iter().map(parse_id).collect()
}

fn change(cx: &mut Context<'_>, key: &[u8], change: impl FnOnce(&mut Stream)) -> Outcome {
    let changed = cx.change_present_collection(key, change)?;
    cx.changed(changed.is_some().into());
    Ok(())
}

/// The highest ID that every group has read.
fn read_by_all(stream: &Stream) -> Id {
    stream.groups().map(|(_, group)| group.last_id()).min().unwrap_or(Id::MAX)
}

fn is_pending(stream: &Stream, id: Id) -> bool {
    stream.groups().any(|(_, group)| group.pending().contains_key(&id))
}

fn delete(stream: &mut Stream, id: Id, references: References) {
    match references {
        References::Acknowledged if id > read_by_all(stream) || is_pending(stream, id) => return,
        References::Keep | References::Acknowledged => {}
        References::Delete => {
            let holders = stream.groups().filter(|(_, group)| group.pending().contains_key(&id));
            for name in holders.map(|(name, _)| name.to_vec()).collect::<Vec<_>>() {
                stream.change_group(&name, |group, _| group.acknowledge(id));
            }
        }
    }
    stream.log_mut().remove(id);
}

fn trim_with_references(cx: &mut Context<'_>, args: Args<'_>, _: &mut ReplyWriter) -> Outcome {
    let Options { references, trim, .. } = Options::parse(&mut Cursor::at(args, 2))?;
    let (length_max, first_kept) = match trim.ok_or(error::SYNTAX)? {
        ("MAXLEN", length) => (usize::try_from(integer(length)?).map_err(|_| error::SYNTAX)?, None),
        (_, id) => (0, Some(parse_id(id)?)),
    };
    change(cx, &args[1], |stream| {
        let only_acknowledged = references == References::Acknowledged;
        let last = if only_acknowledged { read_by_all(stream) } else { Id::MAX };
        let ids = stream.log().range(Id::ZERO..=last).map(|entry| entry.id);
        let ids: Vec<Id> = ids
            .take_while(|id| first_kept.is_none_or(|first| *id < first))
            .filter(|id| !(only_acknowledged && is_pending(stream, *id)))
            .take(stream.log().len().saturating_sub(length_max))
            .collect();
        // Trimmed entries do not count as deleted.
        let greatest_deleted = stream.log().greatest_deleted_id();
        ids.into_iter().for_each(|id| delete(stream, id, references));
        stream.log_mut().set_greatest_deleted_id(greatest_deleted);
    })
}

/// Reads `[KEEPREF | DELREF | ACKED] IDS count id ...`, in either order.
fn parse_deletion(args: Args<'_>, from: usize) -> Result<(References, Vec<Id>), ReplyError> {
    let (mut cursor, mut references, mut ids) = (Cursor::at(args, from), References::Keep, Vec::new());
    while cursor.remaining() > 0 {
        if cursor.word("IDS") {
            ids = parse_ids(args, &mut cursor)?;
        } else {
            references = References::parse(&mut cursor).ok_or(error::SYNTAX)?;
        }
    }
    Ok((references, ids))
}

pub(super) fn xdelex(cx: &mut Context<'_>, args: Args<'_>, _: &mut ReplyWriter) -> Outcome {
    let (references, ids) = parse_deletion(args, 2)?;
    change(cx, &args[1], |stream| ids.into_iter().for_each(|id| delete(stream, id, references)))
}

pub(super) fn xackdel(cx: &mut Context<'_>, args: Args<'_>, _: &mut ReplyWriter) -> Outcome {
    let (references, ids) = parse_deletion(args, 3)?;
    change(cx, &args[1], |stream| {
        for id in ids {
            if stream.change_group(&args[2], |group, _| group.acknowledge(id)) == Some(true) {
                delete(stream, id, references);
            }
        }
    })
}

/// `XNACK key group <SILENT | FAIL | FATAL> IDS count id ... [RETRYCOUNT count] [FORCE]`
fn release(cx: &mut Context<'_>, args: Args<'_>, _: &mut ReplyWriter) -> Outcome {
    let mut cursor = Cursor::at(args, 3);
    let mode = ["SILENT", "FAIL", "FATAL"].into_iter().find(|word| cursor.word(word)).ok_or(error::SYNTAX)?;
    let (mut ids, mut force) = (Vec::new(), false);
    let mut fixed = (mode == "FATAL").then_some(i64::MAX.unsigned_abs());
    while cursor.remaining() > 0 {
        if cursor.word("IDS") {
            ids = parse_ids(args, &mut cursor)?;
        } else if cursor.word("RETRYCOUNT") {
            fixed = Some(u64::try_from(cursor.integer()?).map_err(|_| error::SYNTAX)?);
        } else if cursor.word("FORCE") {
            force = true;
        } else {
            return Err(error::SYNTAX);
        }
    }
    change(cx, &args[1], |stream| {
        stream.change_group(&args[2], |group, log| {
            for id in ids {
                let before = group.pending().get(&id).map(|pending| pending.deliveries);
                if let Some(before) = before.or_else(|| (force && log.contains(id)).then_some(0)) {
                    group.release(id, fixed.unwrap_or(before.saturating_sub((mode == "SILENT").into())));
                }
            }
        });
    })
}
