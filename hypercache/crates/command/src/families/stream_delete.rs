//! `XDELEX` and `XACKDEL`: deletion of stream entries with regard to the consumer groups.

use hypercache_data::value::stream::Stream;
use hypercache_data::value::stream::id::Id;
use hypercache_data::value::stream::references::References;
use hypercache_resp::{Args, ReplyWriter};

use crate::context::EventClass;
use crate::families::stream_id;
use crate::families::stream_id::Ids;
use crate::spec::{Access, Flags, Group, Spec};
use crate::{Context, Outcome, ReplyError, error, propagate};

/// The table entries.
pub const COMMANDS: &[Spec] = &[
    Spec::write("XACKDEL", -6, Group::Stream, xackdel)
        .with(Flags::FAST)
        .access(Access::of(&["RW", "update", "delete"]))
        .propagate(propagate::nothing)
        .doc(
            "8.2.0",
            "Acknowledges messages in a consumer group and deletes them from the stream.",
            "key group [KEEPREF | DELREF | ACKED] IDS numids id [id ...]",
            TIME,
        ),
    Spec::write("XDELEX", -5, Group::Stream, xdelex)
        .with(Flags::FAST)
        .access(Access::DELETE)
        .propagate(propagate::nothing)
        .doc(
            "8.2.0",
            "Deletes messages from a stream, with a choice of what happens to pending ones.",
            "key [KEEPREF | DELREF | ACKED] IDS numids id [id ...]",
            TIME,
        ),
];

const TIME: &str =
    "O(log(N)) for each ID where N is the number of entries; with DELREF or ACKED, also for each group";

const BAD_COUNT: ReplyError = ReplyError::err("Number of IDs must be a positive integer");
const TOO_FEW: ReplyError = ReplyError::err("The `numids` parameter must match the number of arguments");

/// The reply for an ID that is not in the stream or, for `XACKDEL`, is not pending in the group.
const MISSING: i64 = -1;
/// The reply for an ID whose entry is now deleted.
const DELETED: i64 = 1;
/// The reply for an ID whose entry stays because a group still references it.
const REFERENCED: i64 = 2;
/// The most bytes of the reply for one ID.
const REPLY_BYTES: usize = 5;

/// A deletion in progress.
struct Deletion<'a> {
    /// The group of `XACKDEL`.
    group: Option<&'a [u8]>,
    references: References,
    /// The IDs that are no longer pending in some group.
    acknowledged: Ids,
    deleted: Ids,
}

fn xackdel(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    delete(cx, &args[1], Some(&args[2]), args.from(3), reply)
}

fn xdelex(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    delete(cx, &args[1], None, args.from(2), reply)
}

/// Reads the policy and the IDs, in either order.
fn read_options(mut rest: Args<'_>) -> Result<(References, Args<'_>), ReplyError> {
    let (mut references, mut ids) = (None, None);
    while let Some(word) = rest.get(0) {
        rest = rest.from(1);
        if word.eq_ignore_ascii_case(b"IDS") && !rest.is_empty() {
            ids = Some(stream_id::take_counted(&mut rest, BAD_COUNT, TOO_FEW)?);
        } else if references.replace(References::parse(word).ok_or(error::SYNTAX)?).is_some() {
            return Err(error::SYNTAX);
        }
    }
    Ok((references.unwrap_or_default(), ids.ok_or(error::SYNTAX)?))
}

fn delete(
    cx: &mut Context<'_>,
    key: &[u8],
    group: Option<&[u8]>,
    options: Args<'_>,
    reply: &mut ReplyWriter,
) -> Outcome {
    let stream: Option<&Stream> =
        if group.is_some() { cx.read_collection(key)? } else { cx.peek_collection(key)? };
    let (references, ids) = read_options(options)?;
    if stream.is_none_or(|stream| group.is_some_and(|name| stream.group(name).is_none())) {
        reply.array(ids.len());
        ids.iter().for_each(|_| reply.integer(MISSING));
        return Ok(());
    }
    let ids = stream_id::all(ids)?;
    cx.memory().reply_of(reply, ids.len() * REPLY_BYTES)?;
    let _reserved = group.map(|group| cx.admit_group_change(key, group, 0)).transpose()?;
    let mut deletion = Deletion { group, references, acknowledged: Ids::new(), deleted: Ids::new() };
    cx.change_present_collection(key, |stream| {
        reply.array(ids.len());
        ids.iter().for_each(|id| reply.integer(deletion.apply(stream, *id)));
    })?;
    cx.changed(deletion.acknowledged.len().max(deletion.deleted.len()));
    if !deletion.deleted.is_empty() {
        cx.notify(EventClass::Stream, "xdel", key);
    }
    if let Some(mut propagation) = cx.propagation(cx.store().index()) {
        propagation.acknowledged(
            key,
            group.filter(|_| references != References::Delete),
            &deletion.acknowledged,
        );
        propagation.deleted(key, &deletion.deleted);
    }
    Ok(())
}

impl Deletion<'_> {
    fn apply(&mut self, stream: &mut Stream, id: Id) -> i64 {
        if let Some(name) = self.group
            && stream.change_group(name, |group, _| group.acknowledge(id)) != Some(true)
        {
            return MISSING;
        }
        let was_pending = self.references == References::Delete && stream.remove_references(id) > 0;
        if was_pending || self.group.is_some() {
            self.acknowledged.push(id);
        }
        if self.references == References::Acknowledged && stream.is_referenced(id) {
            return REFERENCED;
        }
        if stream.log_mut().remove(id) {
            self.deleted.push(id);
        } else if self.group.is_none() {
            return MISSING;
        }
        DELETED
    }
}
