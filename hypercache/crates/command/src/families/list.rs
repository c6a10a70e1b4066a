//! Commands that push and pop at the ends of a list.

use hypercache_data::value::element::write_element;
use hypercache_data::value::list::{End, List};
use hypercache_resp::{Args, ReplyWriter};

use crate::context::{EventClass, QueueEvent};
use crate::families::several_keys;
use crate::spec::{Access, Flags, Group, Handler, Spec, Usage, bind};
use crate::{Context, Outcome, ReplyError};

const PER_ELEMENT: &str = "O(1) for each element added";

/// The command table entries.
pub const COMMANDS: &[Spec] = &[
    Spec::read("LLEN", 2, Group::List, llen)
        .with(Flags::FAST)
        .access(Access::METADATA)
        .on_replicas()
        .usage(Usage::Check)
        .doc("1.0.0", "Returns the length of a list.", "key", "O(1)"),
    popper("LPOP", bind!(pop, End::Left)).doc(
        "1.0.0",
        "Returns and removes the first elements of a list. Deletes the list if the last element was popped.",
        "key [count]",
        "O(N) where N is the number of elements returned",
    ),
    pusher("LPUSH", -3, bind!(push, End::Left)).doc(
        "1.0.0",
        "Prepends one or more elements to a list. Creates the key if it doesn't exist.",
        "key element [element ...]",
        PER_ELEMENT,
    ),
    pusher("LPUSHX", -3, bind!(push_present, End::Left)).doc(
        "2.2.0",
        "Prepends one or more elements to a list only when the list exists.",
        "key element [element ...]",
        PER_ELEMENT,
    ),
    popper("RPOP", bind!(pop, End::Right)).doc(
        "1.0.0",
        "Returns and removes the last elements of a list. Deletes the list if the last element was popped.",
        "key [count]",
        "O(N) where N is the number of elements returned",
    ),
    pusher("RPUSH", -3, bind!(push, End::Right)).doc(
        "1.0.0",
        "Appends one or more elements to a list. Creates the key if it doesn't exist.",
        "key element [element ...]",
        PER_ELEMENT,
    ),
    pusher("RPUSHX", -3, bind!(push_present, End::Right)).doc(
        "2.2.0",
        "Appends one or more elements to a list only when the list exists.",
        "key element [element ...]",
        PER_ELEMENT,
    ),
];

const fn popper(name: &'static str, handler: Handler) -> Spec {
    Spec::write(name, -2, Group::List, handler).with(Flags::FAST).access(Access::POP).usage(Usage::Pop)
}

const fn pusher(name: &'static str, arity: i16, handler: Handler) -> Spec {
    Spec::write(name, arity, Group::List, handler)
        .with(Flags::DENYOOM.and(Flags::FAST))
        .access(Access::INSERT)
        .usage(Usage::Push)
}

fn llen(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    reply.count(cx.read_collection(&args[1])?.map_or(0, List::len));
    Ok(())
}

fn push_present(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter, end: End) -> Outcome {
    if cx.peek_collection::<List>(&args[1])?.is_some() {
        return push(cx, args, reply, end);
    }
    reply.integer(0);
    Ok(())
}

fn push(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter, end: End) -> Outcome {
    let (limits, elements) = (cx.limits(), args.from(2));
    let len = cx.change_collection(&args[1], |list: &mut List| {
        list.expect(elements.iter(), &limits);
        elements.iter().for_each(|element| list.push(end, element, &limits));
        list.len()
    })?;
    cx.changed(elements.len());
    cx.note_queue::<List>(&args[1], QueueEvent::Added(elements.len()));
    cx.notify(EventClass::List, pushed(end), &args[1]);
    reply.count(len);
    Ok(())
}

/// The keyspace event of a push at this end.
pub(super) const fn pushed(end: End) -> &'static str {
    match end {
        End::Left => "lpush",
        End::Right => "rpush",
    }
}

/// The keyspace event of a pop at this end.
pub(super) const fn popped(end: End) -> &'static str {
    match end {
        End::Left => "lpop",
        End::Right => "rpop",
    }
}

fn pop(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter, end: End) -> Outcome {
    let count = match args.get(2) {
        _ if args.len() > 3 => return Err(ReplyError::arity(popped(end))),
        Some(count) => Some(several_keys::taken(count)?),
        None => None,
    };
    let len = cx.peek_collection(&args[1])?.map(List::len);
    match (len, count) {
        (None, None) => reply.null(),
        (None, Some(_)) => reply.null_array(),
        (Some(len), Some(count)) => reply.array(count.min(len)),
        (Some(_), None) => {}
    }
    take(cx, &args[1], end, count.unwrap_or(1), reply)
}

/// Pops up to `count` elements and writes them without an array header.
pub(super) fn take(
    cx: &mut Context<'_>,
    key: &[u8],
    end: End,
    count: usize,
    reply: &mut ReplyWriter,
) -> Outcome {
    if count == 0 {
        return Ok(());
    }
    let (limits, memory) = (cx.limits(), cx.memory());
    let taken = cx.change_present_collection(key, |list: &mut List| {
        memory.reply(reply, |reply| {
            let write = |element| write_element(reply, element);
            match end {
                _ if count == 1 => list.peek(end).into_iter().for_each(write),
                End::Left => list.iter().take(count).for_each(write),
                End::Right => list.iter().rev().take(count).for_each(write),
            }
        })?;
        let taken = count.min(list.len());
        for _ in 0..taken {
            list.pop(end);
        }
        list.settle(&limits);
        Ok::<_, ReplyError>(taken)
    })?;
    let taken = taken.unwrap_or(Ok(0))?;
    cx.changed(taken);
    cx.note_queue::<List>(key, QueueEvent::Popped(taken));
    if taken > 0 {
        cx.notify(EventClass::List, popped(end), key);
    }
    Ok(())
}

#[cfg(test)]
mod model;
#[cfg(test)]
mod tests;
