//! Commands that move an element between lists, or pop from the first of several.

use hypercache_data::value::list::{End, List};
use hypercache_resp::{Args, Cursor, ReplyWriter};

use crate::context::{EventClass, QueueEvent};
use crate::families::{list, several_keys};
use crate::spec::{Access, Flags, Group, Keys, Spec, Usage, bind};
use crate::{Context, Outcome, ReplyError, error};

/// The command table entries.
pub const COMMANDS: &[Spec] = &[
    Spec::write("LMOVE", 5, Group::List, lmove).keys(Keys::TWO).with(Flags::DENYOOM).access(Access::MOVE)
        .usage(Usage::Pop).doc(
        "6.2.0",
        "Returns an element after popping it from one list and pushing it to another. Deletes the list if the last \
         element was moved.",
        "source destination <LEFT | RIGHT> <LEFT | RIGHT>",
        "O(1)",
    ),
    Spec::write("LMPOP", -4, Group::List, lmpop).keys(Keys::Numkeys { at: 1 }).access(Access::POP)
        .usage(Usage::Pop).doc(
        "7.0.0",
        "Returns multiple elements from a list after removing them. Deletes the list if the last element was popped.",
        "numkeys key [key ...] <LEFT | RIGHT> [COUNT count]",
        "O(N+M) where N is the number of keys and M the number of elements returned",
    ),
    Spec::write("RPOPLPUSH", 3, Group::List, bind!(move_element, End::Right, End::Left)).keys(Keys::TWO)
        .with(Flags::DENYOOM).access(Access::MOVE).usage(Usage::Pop).doc(
        "1.2.0",
        "Returns the last element of a list after removing and pushing it to another list. Deletes the list if the \
         last element was popped.",
        "source destination",
        "O(1)",
    ),
];

pub(crate) fn end(cursor: &mut Cursor<'_>) -> Result<End, ReplyError> {
    cursor.one_of([("LEFT", End::Left), ("RIGHT", End::Right)]).ok_or(error::SYNTAX)
}

fn lmove(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let mut cursor = Cursor::at(args, 3);
    let (from, to) = (end(&mut cursor)?, end(&mut cursor)?);
    move_element(cx, args, reply, from, to)
}

pub(super) fn move_element(
    cx: &mut Context<'_>,
    args: Args<'_>,
    reply: &mut ReplyWriter,
    from: End,
    to: End,
) -> Outcome {
    let (source, destination, limits) = (&args[1], &args[2], cx.limits());
    let memory = cx.memory();
    let element = cx.peek_collection(source)?.and_then(|list: &List| list.peek(from));
    let Some(element) = element.map(|element| element.bytes()) else {
        cx.note_queue::<List>(source, QueueEvent::Popped(0));
        reply.null();
        return Ok(());
    };
    // A temporary copy, and the one in the destination.
    let _reserved = memory.scratch(2 * element.len())?;
    memory.reply_of(reply, element.len())?;
    let element = element.to_vec();
    let push = |list: &mut List| {
        list.expect(std::iter::once(element.as_slice()), &limits);
        list.push(to, &element, &limits);
    };
    if source == destination {
        cx.change_present_collection(source, |list: &mut List| {
            list.pop(from);
            push(list);
            list.settle(&limits);
        })?;
        cx.notify(EventClass::List, list::pushed(to), destination);
    } else {
        cx.change_collection(destination, push)?;
        cx.notify(EventClass::List, list::pushed(to), destination);
        cx.change_present_collection(source, |list: &mut List| {
            list.pop(from);
            list.settle(&limits);
        })?;
        cx.note_queue::<List>(source, QueueEvent::Popped(1));
        cx.note_queue::<List>(destination, QueueEvent::Received);
    }
    cx.notify(EventClass::List, list::popped(from), source);
    cx.changed(1);
    reply.bulk(&element);
    Ok(())
}

fn lmpop(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let (keys, mut cursor) = several_keys::counted(args, 1)?;
    let end = end(&mut cursor)?;
    let count = several_keys::count(&mut cursor)?;
    cx.note_queues::<List>(keys.iter(), QueueEvent::Popped(0));
    if !pop_first(cx, keys, end, count, reply)? {
        reply.null_array();
    }
    Ok(())
}

/// Pops up to `count` elements from the first of these keys that exists. Returns whether one does.
pub(super) fn pop_first(
    cx: &mut Context<'_>,
    keys: Args<'_>,
    end: End,
    count: usize,
    reply: &mut ReplyWriter,
) -> Result<bool, ReplyError> {
    for key in keys.iter() {
        let Some(len) = cx.peek_collection(key)?.map(List::len) else { continue };
        reply.array(2);
        reply.bulk(key);
        reply.array(count.min(len));
        list::take(cx, key, end, count, reply)?;
        return Ok(true);
    }
    Ok(false)
}

#[cfg(test)]
mod tests;
