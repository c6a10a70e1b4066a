//! Commands that access list elements by index, value or range.

use hypercache_data::value::element::{Element, write_element};
use hypercache_data::value::list::{End, List};
use hypercache_resp::{Args, Cursor, ReplyWriter, keyword};

use crate::args::{element_range, integer, integer_in};
use crate::context::{EventClass, QueueEvent};
use crate::spec::{Access, Flags, Group, Spec, Usage};
use crate::{Context, Outcome, ReplyError, error};

/// The command table entries.
pub const COMMANDS: &[Spec] = &[
    Spec::read("LINDEX", 3, Group::List, lindex).on_replicas().doc(
        "1.0.0",
        "Returns an element from a list by its index.",
        "key index",
        "O(N) where N is the number of chunks, and of elements in one chunk, traversed to reach the \
         element; O(1) at either end",
    ),
    Spec::write("LINSERT", 5, Group::List, linsert).with(Flags::DENYOOM).access(Access::INSERT).doc(
        "2.2.0",
        "Inserts an element before or after another element in a list.",
        "key <BEFORE | AFTER> pivot element",
        "O(N) where N is the number of elements before the pivot",
    ),
    Spec::read("LPOS", -3, Group::List, lpos).on_replicas().doc(
        "6.0.6",
        "Returns the index of matching elements in a list.",
        "key element [RANK rank] [COUNT num-matches] [MAXLEN len]",
        "O(N) where N is the number of elements that are compared",
    ),
    Spec::read("LRANGE", 4, Group::List, lrange).on_replicas().doc(
        "1.0.0",
        "Returns a range of elements from a list.",
        "key start stop",
        "O(S+N) where S is the distance of the first element from the nearer end and N the number of elements",
    ),
    Spec::write("LREM", 4, Group::List, lrem).access(Access::DELETE).usage(Usage::Remove).doc(
        "1.0.0",
        "Removes elements from a list. Deletes the list if the last element was removed.",
        "key count element",
        "O(N) where N is the length of the list",
    ),
    Spec::write("LSET", 4, Group::List, lset).with(Flags::DENYOOM).access(Access::UPDATE).doc(
        "1.0.0",
        "Sets the value of an element in a list by its index.",
        "key index element",
        "O(N) where N is the number of chunks, and of elements in one chunk, traversed to reach the \
         element; O(1) at either end",
    ),
    Spec::write("LTRIM", 4, Group::List, ltrim).access(Access::DELETE).usage(Usage::Trim).doc(
        "1.0.0",
        "Removes elements from both ends of a list. Deletes the list if all elements were trimmed.",
        "key start stop",
        "O(N) where N is the number of chunks to be removed",
    ),
];

const INDEX_OUT_OF_RANGE: ReplyError = ReplyError::err("index out of range");
const RANK_ZERO: ReplyError = ReplyError::err(
    "RANK can't be zero: use 1 to start from the first match, 2 from the second ... or use negative to start from \
     the end of the list",
);
const RANK_LEAST: ReplyError =
    ReplyError::err("value is out of range, value must between -9223372036854775807 and 9223372036854775807");
const COUNT_NEGATIVE: ReplyError = ReplyError::err("COUNT can't be negative");
const MAXLEN_NEGATIVE: ReplyError = ReplyError::err("MAXLEN can't be negative");

/// Resolves an index, which counts from the end if it is negative. `None` if it is out of range.
fn at_index(index: i64, len: usize) -> Option<usize> {
    let distance = usize::try_from(index.unsigned_abs()).ok()?;
    if index < 0 { len.checked_sub(distance) } else { Some(distance).filter(|number| *number < len) }
}

fn lindex(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let Some(list) = cx.read_collection::<List>(&args[1])? else {
        reply.null();
        return Ok(());
    };
    let number = at_index(integer(&args[2])?, list.len());
    reply.optional(number.and_then(|number| list.get(number)), write_element);
    Ok(())
}

fn lset(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let len = cx.peek_collection(&args[1])?.map(List::len).ok_or(error::NO_SUCH_KEY)?;
    let number = at_index(integer(&args[2])?, len).ok_or(INDEX_OUT_OF_RANGE)?;
    let (limits, element) = (cx.limits(), &args[3]);
    cx.change_present_collection(&args[1], |list: &mut List| {
        list.expect(std::iter::once(element), &limits);
        list.set(number, element, &limits);
        list.settle(&limits);
    })?;
    cx.changed(1);
    cx.notify(EventClass::List, "lset", &args[1]);
    reply.ok();
    Ok(())
}

fn linsert(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let after = keyword(&args[2], [("AFTER", true), ("BEFORE", false)]).ok_or(error::SYNTAX)?;
    let (limits, pivot, element) = (cx.limits(), Element::new(&args[3]), &args[4]);
    let Some(list) = cx.peek_collection::<List>(&args[1])? else {
        reply.integer(0);
        return Ok(());
    };
    let Some(number) = list.iter().position(|other| other == pivot) else {
        reply.integer(-1);
        return Ok(());
    };
    let number = number + usize::from(after);
    let len = cx.change_present_collection(&args[1], |list: &mut List| {
        list.expect(std::iter::once(element), &limits);
        if number == list.len() {
            list.push(End::Right, element, &limits);
        } else {
            list.insert(number, element, &limits);
        }
        list.len()
    })?;
    cx.changed(1);
    cx.note_queue::<List>(&args[1], QueueEvent::Added(1));
    cx.notify(EventClass::List, "linsert", &args[1]);
    reply.count(len.unwrap_or(0));
    Ok(())
}

fn lrange(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let (start, stop) = (integer(&args[2])?, integer(&args[3])?);
    cx.note_range_read(&args[1], QueueEvent::Browsed);
    let list = cx.read_collection::<List>(&args[1])?;
    let Some((list, range)) = list.and_then(|list| Some((list, element_range(start, stop, list.len())?)))
    else {
        reply.array(0);
        return Ok(());
    };
    reply.array(range.len());
    list.iter_from(range.start).take(range.len()).for_each(|element| write_element(reply, element));
    Ok(())
}

fn ltrim(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let (start, stop, limits) = (integer(&args[2])?, integer(&args[3])?, cx.limits());
    let len = cx.peek_collection(&args[1])?.map_or(0, List::len);
    let range = element_range(start, stop, len);
    let dropped = len - range.as_ref().map_or(0, |range| range.len());
    // A batch consumer drops a number of elements from one end. A cap retains a number of them.
    let is_batch = (start > 0 && stop == -1) || (start == 0 && stop < -1);
    cx.note_queue::<List>(
        &args[1],
        if is_batch { QueueEvent::Popped(dropped) } else { QueueEvent::Trimmed(dropped) },
    );
    let Some(range) = range else {
        if len > 0 {
            cx.remove(&args[1]);
            cx.notify(EventClass::List, "ltrim", &args[1]);
            cx.notify(EventClass::Generic, "del", &args[1]);
        }
        reply.ok();
        return Ok(());
    };
    cx.change_present_collection(&args[1], |list: &mut List| {
        list.cut(End::Right, len - range.end);
        list.cut(End::Left, range.start);
        list.settle(&limits);
    })?;
    cx.changed(dropped);
    // As in Redis, the event is emitted even if nothing was removed.
    cx.notify(EventClass::List, "ltrim", &args[1]);
    reply.ok();
    Ok(())
}

fn lrem(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let (count, element, limits) = (integer(&args[2])?, &args[3], cx.limits());
    let end = if count < 0 { End::Right } else { End::Left };
    let limit = match usize::try_from(count.unsigned_abs()) {
        Ok(0) | Err(_) => usize::MAX,
        Ok(limit) => limit,
    };
    let removed = cx.change_present_collection(&args[1], |list: &mut List| {
        let removed = list.remove_equal(element, limit, end, &limits);
        list.settle(&limits);
        removed
    })?;
    let removed = removed.unwrap_or(0);
    cx.changed(removed);
    if removed > 0 {
        cx.note_queue::<List>(&args[1], QueueEvent::Removed(removed));
        cx.notify(EventClass::List, "lrem", &args[1]);
    }
    reply.count(removed);
    Ok(())
}

/// The options of `LPOS`.
struct SearchOptions {
    /// Which match to start from, counted from the end if negative.
    rank: i64,
    /// The maximum number of matches. `None` returns a single match instead of an array.
    count: Option<usize>,
    /// The maximum number of elements to compare.
    compared_max: usize,
}

impl SearchOptions {
    fn parse(args: Args<'_>) -> Result<Self, ReplyError> {
        let mut options = Self { rank: 1, count: None, compared_max: usize::MAX };
        let mut cursor = Cursor::at(args, 3);
        while cursor.remaining() > 0 {
            if cursor.word("RANK") {
                options.rank = match cursor.integer()? {
                    i64::MIN => return Err(RANK_LEAST),
                    0 => return Err(RANK_ZERO),
                    rank => rank,
                };
            } else if cursor.word("COUNT") {
                let count = integer_in(cursor.required()?, 0_usize..).ok_or(COUNT_NEGATIVE)?;
                options.count = Some(if count == 0 { usize::MAX } else { count });
            } else if cursor.word("MAXLEN") {
                let len = integer_in(cursor.required()?, 0_usize..).ok_or(MAXLEN_NEGATIVE)?;
                options.compared_max = if len == 0 { usize::MAX } else { len };
            } else {
                return Err(error::SYNTAX);
            }
        }
        Ok(options)
    }

    /// The indexes of the matching elements.
    fn find(&self, list: &List, element: &[u8]) -> Vec<usize> {
        let element = Element::new(element);
        let skipped = usize::try_from(self.rank.unsigned_abs() - 1).unwrap_or(usize::MAX);
        let count = self.count.unwrap_or(1);
        let equal = |(number, other): (usize, Element<'_>)| (other == element).then_some(number);
        if self.rank > 0 {
            let compared = list.iter().enumerate().take(self.compared_max);
            return compared.filter_map(equal).skip(skipped).take(count).collect();
        }
        let compared = list.iter().rev().enumerate().take(self.compared_max);
        let found = compared.filter_map(equal).skip(skipped).take(count);
        found.map(|back| list.len() - 1 - back).collect()
    }
}

/// The bytes that one `LPOS` match takes in the list of matches and in the reply, while both grow.
const POSITION_BYTES: usize = 32;

fn lpos(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let options = SearchOptions::parse(args)?;
    let memory = cx.memory();
    let list: Option<&List> = cx.read_collection(&args[1])?;
    let most = list.map_or(0, List::len).min(options.count.unwrap_or(1));
    let _reserved = memory.scratch_within(most * POSITION_BYTES, || {
        let element = Element::new(&args[2]);
        list.map_or(0, |list| list.iter().filter(|other| *other == element).take(most).count())
            * POSITION_BYTES
    })?;
    let found = list.map(|list| options.find(list, &args[2])).unwrap_or_default();
    match (options.count, found.first()) {
        (Some(_), _) => {
            reply.array(found.len());
            found.into_iter().for_each(|number| reply.count(number));
        }
        (None, Some(number)) => reply.count(*number),
        (None, None) => reply.null(),
    }
    Ok(())
}

#[cfg(test)]
mod tests;
